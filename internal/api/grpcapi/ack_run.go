package grpcapi

import (
	"slices"
	"sync"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
)

// An ackRun serves the acks of one read through a gateway.AckRun. An ack that the gateway does not take
// into the run goes to a worker, where AckMessage serves it.
type ackRun struct {
	server  *Server
	run     gateway.AckRun
	callers runCallers
	decoder ackDecoder
	members []runAck
	entries []ackResult // those of all members
}

type runAck struct {
	call
	first, end int // of its entries
}

var ackRuns = sync.Pool{New: func() any { return new(ackRun) }}

// serveAcks is the ServeRun of AckMessage.
func (s *Server) serveAcks(run []*grpctransport.Call) {
	r := ackRuns.Get().(*ackRun)
	r.server = s
	switch {
	case gateOf(run[0]) != nil || !r.run.Begin(s.gateway):
		r.release()
		for _, c := range run {
			c.Go(s.serveAck)
		}
	case r.run.Waits():
		grpctransport.GoRun(run, r.serve)
	default:
		r.serve(run)
	}
}

func (r *ackRun) serve(run []*grpctransport.Call) {
	s, conn := r.server, run[0].Conn()
	s.calls.Add(1)
	defer s.calls.Add(-1)
	for _, c := range run {
		r.add(c)
	}
	outcomes := r.run.Acknowledge()
	conn.Cork()
	defer conn.Uncork()
	for i := range r.members {
		m := &r.members[i]
		r.respond(m, outcomes[m.first:m.end])
	}
	r.release()
}

// add makes an ack a member of the run, rejects it, or passes it to a worker.
func (r *ackRun) add(stream *grpctransport.Call) {
	s := r.server
	req, err := r.decoder.decode(stream.Request())
	if err != nil {
		s.refuseCall(stream, undecodable(err))
		return
	}
	var group, topic string
	c, err := r.callers.identify(s, stream)
	if err == nil {
		group, topic, err = c.checkAck(req)
	}
	if err != nil {
		respondToAck(stream, s.conclude(c, req, err), nil)
		return
	}
	first := len(r.entries)
	for _, e := range req.Entries {
		if !r.run.Add(group, topic, e.ReceiptHandle) {
			r.run.Drop(first)
			stream.Go(s.serveAck)
			return
		}
	}
	for _, e := range req.Entries {
		r.entries = append(r.entries, ackResult{id: e.MessageId, handle: e.ReceiptHandle})
	}
	r.members = append(r.members, runAck{c, first, len(r.entries)})
}

func (r *ackRun) respond(m *runAck, outcomes []error) {
	s, stream := r.server, m.stream
	if slices.ContainsFunc(outcomes, gateway.IsFailOver) {
		stream.Go(s.serveAckAgain)
		return
	}
	results := r.entries[m.first:m.end]
	respondToAck(stream, s.conclude(m.call, (*pb.AckMessageRequest)(nil), describeAcks(results, outcomes)), results)
	stream.Recycle()
}

// release drops all that points into the requests.
func (r *ackRun) release() {
	r.decoder.reset()
	clear(r.members)
	clear(r.entries)
	r.run.End()
	r.server, r.callers = nil, runCallers{}
	r.members, r.entries = r.members[:0], r.entries[:0]
	ackRuns.Put(r)
}
