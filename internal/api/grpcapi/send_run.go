package grpcapi

import (
	"sync"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
)

// A sendRun serves the sends of one read through a gateway.SendRun, on the goroutine that reads. A send
// that the gateway does not take into the run goes to a worker, where SendMessage serves it.
type sendRun struct {
	server  *Server
	run     gateway.SendRun
	callers runCallers
	decoder sendDecoder
	members []call // the stream of a member is nil once it has its response
	wake    func() // leaves the goroutine that ends the waits of all runs

	// The response, which is the same memory each time.
	response pb.SendMessageResponse
	entry    pb.SendResultEntry
}

var sendRuns sync.Pool

func newSendRun() *sendRun {
	if r, ok := sendRuns.Get().(*sendRun); ok {
		return r
	}
	r := new(sendRun)
	r.response.Entries = []*pb.SendResultEntry{&r.entry}
	goOn := r.goOn
	r.wake = func() { r.server.transport.Go(goOn) }
	return r
}

// serveSends is the ServeRun of SendMessage.
func (s *Server) serveSends(run []*grpctransport.Call) {
	r := newSendRun()
	if gateOf(run[0]) != nil || !r.run.Begin(s.gateway, run[0].Conn().RemoteAddr()) {
		sendRuns.Put(r)
		for _, c := range run {
			c.Go(s.serveSend)
		}
		return
	}
	s.calls.Add(1)
	r.server = s
	for _, c := range run {
		r.add(c)
	}
	r.decoder.reset()
	r.store()
}

// add makes a send a member of the run, rejects it, or passes it to a worker.
func (r *sendRun) add(stream *grpctransport.Call) {
	s := r.server
	req, err := r.decoder.decode(stream.Request())
	if err != nil {
		s.refuseCall(stream, undecodable(err))
		return
	}
	var room [1]gateway.Message
	var messages []gateway.Message
	c, err := r.callers.identify(s, stream)
	if err == nil {
		messages, err = s.checkSend(c, req.Messages, room[:0])
	}
	if err != nil {
		respond(stream, &pb.SendMessageResponse{Status: s.conclude(c, req, err)})
		return
	}
	if len(messages) > 1 {
		stream.Go(s.serveSend)
		return
	}
	chosen, isMember := r.run.Add(c.Caller, &messages[0])
	if !isMember {
		stream.Go(func(*grpctransport.Call) { s.serveSendTo(stream, chosen) })
		return
	}
	r.members = append(r.members, c)
}

// store stores the members, and responds to those that wait for nothing.
func (r *sendRun) store() {
	if len(r.members) == 0 {
		r.end()
		return
	}
	r.run.Store()
	for i := range r.members {
		if r.run.Waits(i) {
			r.members[i].stream.Keep() // it is sent again if the master is deposed meanwhile
		}
	}
	r.goOn()
}

// goOn responds to the members that no longer wait, and begins the next wait of the others.
func (r *sendRun) goOn() {
	r.respondToFinished()
	if !r.run.Await(r.wake) {
		r.end()
	}
}

func (r *sendRun) respondToFinished() {
	var conn *grpctransport.Conn
	for i := range r.members {
		m := &r.members[i]
		if m.stream == nil || r.run.Waits(i) {
			continue
		}
		if conn == nil {
			conn = m.stream.Conn()
			conn.Cork()
		}
		r.respond(i)
		m.stream = nil
	}
	if conn != nil {
		conn.Uncork()
	}
}

func (r *sendRun) respond(i int) {
	s, m := r.server, &r.members[i]
	sent, err := r.run.Result(i)
	if gateway.IsFailOver(err) {
		m.stream.Go(s.serveSend)
		return
	}
	topic, id := r.run.Member(i)
	r.entry = pb.SendResultEntry{}
	describeSent(&r.entry, id, &sent, err)
	var req proto.Message = (*pb.SendMessageRequest)(nil)
	if err = gateway.WithCause(summarize(r.response.Entries), err); err != nil {
		req = &pb.SendMessageRequest{Messages: []*pb.Message{{Topic: &pb.Resource{Name: topic}}}} // all that is recorded of it
	}
	r.response.Status = s.conclude(*m, req, err)
	respond(m.stream, &r.response)
	m.stream.Recycle()
}

func (r *sendRun) end() {
	r.run.End()
	r.server.calls.Add(-1)
	clear(r.members)
	r.server, r.callers, r.members = nil, runCallers{}, r.members[:0]
	sendRuns.Put(r)
}
