package grpcapi

import (
	"cmp"
	"context"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/remoting"
)

const (
	defaultPollingTime = 5 * time.Second
	// answerTime is what polling leaves of a deadline: half of the clients' request timeout.
	answerTime = 1500 * time.Millisecond
)

// A receive is a ReceiveMessageRequest until its response. It is the gateway.Carrier of its job.
type receive struct {
	call
	server *Server
	req    *pb.ReceiveMessageRequest
	job    gateway.Receive
}

// serveReceives is the ServeRun of ReceiveMessage. It begins the receives that the gateway can begin at once,
// and passes the others to workers.
func (s *Server) serveReceives(run []*grpctransport.Call) {
	var callers runCallers
	isLocal := s.gateway.HasLocalMaster()
	for _, stream := range run {
		req := new(pb.ReceiveMessageRequest)
		if !isLocal || gateOf(stream) != nil || proto.Unmarshal(stream.Request(), req) != nil {
			stream.Go(s.serveReceive) // it meets an error of the decoder again
			continue
		}
		c, err := callers.identify(s, stream)
		r := s.newReceive(c, req)
		if err != nil || r.job.BeginsAtOnce() {
			r.begin(err)
		} else {
			stream.Go(s.serveReceive)
		}
	}
}

func (s *Server) serveReceive(c *grpctransport.Call) {
	req := new(pb.ReceiveMessageRequest)
	loan, err := decode(c, c.Request(), req)
	loan.Return() // it has no lists
	if err != nil {
		s.refuseCall(c, err)
		return
	}
	service{s}.ReceiveMessage(c, req)
}

// ReceiveMessage waits for messages and answers with a status, the messages and the time.
func (s service) ReceiveMessage(stream *grpctransport.Call, req *pb.ReceiveMessageRequest) {
	c, err := s.identify(stream)
	s.newReceive(c, req).begin(err)
}

// newReceive returns a receive without a job if its sender has not been identified.
func (s *Server) newReceive(c call, req *pb.ReceiveMessageRequest) *receive {
	r := &receive{call: c, server: s, req: req}
	if c.Client == nil {
		return r
	}
	queue, push := req.MessageQueue, c.receivesForAListener(req)
	r.job.Init(c.stream, c.Client, &gateway.ReceiveRequest{
		Group: req.Group.GetName(), Topic: queue.GetTopic().GetName(), Broker: queue.GetBroker().GetName(), QueueID: queue.GetId(),
		ExpressionType: expressionType(req.FilterExpression), Expression: req.FilterExpression.GetExpression(),
		Max: req.BatchSize, Push: push, Invisible: req.InvisibleDuration.AsDuration(), AttemptID: req.GetAttemptId(),
		Borrower: c.stream.Conn().Borrower(), TakesLite: true, MayBlock: c.stream.MayBlock(),
		TopicsInTurn: !push, // a push consumer has a receive for each topic at all times
		Withholds:    c.Rights.Screen(queue.GetTopic().GetName()),
	})
	return r
}

// receivesForAListener reports whether a receive is a push consumer's. Go's lite push consumer names an
// invisible time instead of AutoRenew, and never extends it. Its settings may have gone to another server, but
// no other receive of that library has an attempt id and no filter.
func (c call) receivesForAListener(req *pb.ReceiveMessageRequest) bool {
	return req.AutoRenew || (req.AttemptId != nil && req.FilterExpression == nil && c.Client.Language() == remoting.LanguageGo)
}

// spinsWhenThrottled reports whether the client would repeat the receive 20 ms after TOO_MANY_REQUESTS. Apache's push
// consumers do that, and wait for a second after any other error. Only in Go's is it the other way round.
func (r *receive) spinsWhenThrottled() bool {
	return r.req.AutoRenew && languageOf(r.stream.Header("x-mq-language")) != remoting.LanguageGo
}

// begin checks a receive and starts its job. err is that of identifying its sender.
func (r *receive) begin(err error) {
	r.server.calls.Add(1)
	var end time.Time
	if err == nil {
		end, err = r.check()
	}
	if err != nil {
		r.Respond(nil, err)
		return
	}
	r.job.Start(r, end)
}

// check returns the end of the polling time.
func (r *receive) check() (end time.Time, err error) {
	s := r.server
	defer s.gateway.RecoverInto(&err)
	if _, _, err := r.consumes(r.req.Group, r.req.MessageQueue.GetTopic()); err != nil {
		return end, err
	}
	wait, err := pollingTime(r.stream, r.req.LongPollingTimeout.AsDuration(), s.shared.Limits.MinDeadline)
	if err != nil {
		return end, err
	}
	end = time.Now().Add(wait)
	return end, r.job.Prepare()
}

// OnAbort implements gateway.Carrier.
func (r *receive) OnAbort(f func()) { r.stream.OnAbort(f) }

// Go implements gateway.Carrier.
func (r *receive) Go(f func()) { r.server.transport.Go(f) }

// pollingTime returns how long to wait for messages; asked is 0 if the client leaves
// that to its deadline. A deadline that is nearer than asked and minDeadline is rejected.
func pollingTime(ctx context.Context, asked, minDeadline time.Duration) (time.Duration, error) {
	if asked < 0 {
		return 0, gateway.Reject(gateway.IllegalPollingTime, "the polling time %v is negative", asked)
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		return min(cmp.Or(asked, defaultPollingTime), gateway.MaxPollingTime), nil
	}
	left := time.Until(deadline)
	if left <= 0 || left < min(asked, minDeadline) {
		return 0, gateway.Reject(gateway.IllegalPollingTime, "the deadline of the call is in %v, too soon for polling", left.Round(time.Millisecond))
	}
	return min(cmp.Or(asked, left), max(left-answerTime, left/2), gateway.MaxPollingTime), nil
}

func expressionType(f *pb.FilterExpression) string {
	if f.GetType() == pb.FilterType_SQL {
		return remoting.ExpressionSQL92
	}
	return remoting.ExpressionTag
}
