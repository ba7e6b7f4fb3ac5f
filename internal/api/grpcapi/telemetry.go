package grpcapi

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

const (
	// Commands that wait for a stream take at most maxQueuedSize bytes, counting
	// commandCost for each besides its encoded size.
	maxQueuedSize, commandCost = 32 << 20, 1 << 10
	// closeGrace is how long the stream of a client stays open after its termination.
	closeGrace = 30 * time.Second
)

// A telemetry is the stream on which a client sends its settings and takes commands. It is a gateway.Channel.
type telemetry struct {
	server  *Server
	client  *gateway.Client
	call    call          // as it was when the stream began
	flush   chan struct{} // asks to send what is queued
	refresh chan struct{} // asks to send the settings if they have changed
	repeats atomic.Bool   // the next refresh sends them even if they have not

	mu         sync.Mutex // guards the next three fields
	hasEnded   bool
	queued     []grpctransport.Piece
	queuedSize int

	// The goroutine of run owns these.
	own, sent *pb.Settings
}

// A session is the gateway.Session of a gRPC client.
type session struct {
	startup startup
	asked   sync.Map // channels for the answers to commands, by nonce; an answer may come on any stream
}

func sessionOf(c *gateway.Client) *session { return c.Session().(*session) }

// telemetryOf returns the newest telemetry stream of a client, or nil.
func telemetryOf(c *gateway.Client) *telemetry {
	t, _ := c.Channel().(*telemetry)
	return t
}

// Telemetry serves a stream until the client ends it, however long it is idle.
func (s service) Telemetry(stream *grpctransport.Call) {
	st := s.handle(stream, nil, func(c call) error {
		t := &telemetry{server: s.Server, client: c.Client, call: c, flush: make(chan struct{}, 1), refresh: make(chan struct{}, 1)}
		if !c.Client.Attach(t) {
			return gateway.Reject(gateway.TooManyRequests, "a client has at most %d telemetry streams", gateway.MaxChannels)
		}
		defer t.detach()
		return t.run(stream)
	})
	// Clients ignore a status without settings and wait on, so this is a gRPC error.
	code := codes.InvalidArgument
	switch {
	case s.gateway.IsStopping():
		stream.Finish(grpctransport.Piece{}, grpctransport.Errorf(codes.Unavailable, "the server is stopping"))
		return
	case st.Code == pb.Code_OK:
		stream.Finish(grpctransport.Piece{}, nil)
		return
	case st.Code == pb.Code_UNAUTHORIZED:
		code = codes.Unauthenticated
	case st.Code == pb.Code_FORBIDDEN:
		code = codes.PermissionDenied
	case st.Code >= pb.Code_TOO_MANY_REQUESTS:
		code = codes.Unavailable
	}
	var last grpctransport.Piece
	if st.Code != pb.Code_BAD_REQUEST { // RocketMQ sends no status for malformed settings
		last.Data, _ = appendMessage(nil, &pb.TelemetryCommand{Status: st}) // the error says the same
	}
	stream.Finish(last, &grpctransport.Error{Code: code, Text: st.Message})
}

func (t *telemetry) detach() {
	t.mu.Lock()
	t.hasEnded = true
	for _, piece := range t.queued {
		piece.Drop()
	}
	t.mu.Unlock()
	t.client.Detach(t)
}

func (t *telemetry) run(ctx context.Context) (err error) {
	incoming := make(chan *pb.TelemetryCommand)
	go t.read(incoming) // it ends with the stream
	for err == nil {
		select {
		case cmd, open := <-incoming:
			if !open {
				return nil
			}
			t.client.Hear()
			err = t.apply(ctx, cmd)
		case <-t.flush:
			err = t.sendQueued()
		case <-t.refresh:
			if t.repeats.Swap(false) {
				t.sent = nil
			}
			_ = t.sendSettings(ctx) // the next heartbeat tries again
		case <-t.client.Context().Done():
			if t.client.HasTerminated() {
				t.awaitClose(incoming)
			}
			return nil
		}
	}
	return err
}

// awaitClose leaves it to a client that has said that it ends to close its stream. If the server
// ended the stream first, the Node.js client would open another, and its process would never exit.
func (t *telemetry) awaitClose(incoming <-chan *pb.TelemetryCommand) {
	limit := time.After(closeGrace)
	for open := true; open; {
		select {
		case _, open = <-incoming:
		case <-limit:
			return
		case <-t.server.gateway.Stopping().Done():
			return
		}
	}
}

func (t *telemetry) read(incoming chan<- *pb.TelemetryCommand) {
	stream := t.call.stream
	defer close(incoming)
	for {
		cmd := new(pb.TelemetryCommand)
		data, err := stream.Recv()
		var loan *base.Loan
		if err == nil {
			loan, err = decode(stream, data, cmd)
		}
		if err != nil {
			loan.Return()
			if !errors.Is(err, io.EOF) {
				t.server.noteUnreadable(stream, err)
			}
			return
		}
		select {
		case incoming <- cmd:
		case <-stream.Done():
		}
		loan.Return()
	}
}

// check rejects what the stream's user has no right to now.
func (t *telemetry) check(needs ...access.Need) error {
	caller, err := t.call.Rights.Refresh()
	if err != nil {
		return err
	}
	return caller.Check(needs...)
}

func (t *telemetry) sendQueued() error {
	t.mu.Lock()
	queued := t.queued
	t.queued, t.queuedSize = nil, 0
	t.mu.Unlock()
	return t.send(queued...)
}

// send waits until the pieces are on their way, so that little piles up for a client that does not read.
func (t *telemetry) send(pieces ...grpctransport.Piece) (err error) {
	for _, piece := range pieces {
		t.call.stream.Send(piece) // it drops the piece after an error
		err = t.call.stream.AwaitQueued()
	}
	return err
}

// apply takes in settings, or the answer to a command.
func (t *telemetry) apply(ctx context.Context, cmd *pb.TelemetryCommand) error {
	settings := cmd.GetSettings()
	switch {
	case settings == nil:
		t.answered(cmd)
		return nil
	case settings.PubSub == nil:
		return malformed.In("settings", gateway.Reject(gateway.BadRequest, "there is no publishing or subscription data in settings"))
	}
	caller, err := t.call.Rights.Refresh()
	if err != nil {
		return err
	}
	c := t.call
	c.Rights = caller
	declared, err := t.server.declarationOf(c, settings)
	if err != nil {
		return err
	}
	if err := t.server.checkLiteSettings(ctx, t.client, settings); err != nil {
		return err
	}
	t.client.SetVersion(settings.UserAgent.GetVersion())
	if settings.GetClientType() == pb.ClientType_PRODUCER {
		t.client.NoteProducer()
	}
	// The C# client names its language in the header only.
	if language := settings.UserAgent.GetLanguage(); language != pb.Language_LANGUAGE_UNSPECIFIED {
		t.client.SetLanguage(languageOf(language.String()))
	}
	c.Declare(declared)
	t.own, t.sent = settings, nil
	return t.sendSettings(ctx)
}

// sendSettings sends the completed settings unless the client has them.
func (t *telemetry) sendSettings(ctx context.Context) error {
	if t.own == nil {
		return nil
	}
	settings, err := t.server.completeSettings(ctx, t.client, t.own)
	if err != nil || proto.Equal(settings, t.sent) {
		return err
	}
	t.sent = settings
	data, err := appendMessage(nil, &pb.TelemetryCommand{Status: statusOK, Command: &pb.TelemetryCommand_Settings{Settings: settings}})
	if err != nil {
		return err
	}
	return t.send(grpctransport.Piece{Data: data})
}

// Heartbeat keeps a client in its groups. It needs no settings, which most clients
// send only every five minutes, also after a restart of the server.
func (s service) Heartbeat(ctx context.Context, req *pb.HeartbeatRequest) *pb.HeartbeatResponse {
	return &pb.HeartbeatResponse{Status: s.handle(ctx, req, func(c call) error {
		if err := checkClientType(req.ClientType); err != nil {
			return err
		}
		c.noteHeartbeat()
		if t := telemetryOf(c.Client); t != nil {
			base.Signal(t.refresh)
		}
		if req.ClientType == pb.ClientType_PRODUCER {
			c.Client.NoteProducer()
		}
		if isLite(req.ClientType) {
			c.Client.NoteLite()
		}
		push := isPush(req.ClientType)
		if !push && req.ClientType != pb.ClientType_SIMPLE_CONSUMER && req.Group.GetName() == "" || req.ClientType == pb.ClientType_PRODUCER {
			return c.Client.Beat("", false)
		}
		group, err := c.group(req.Group)
		if err != nil {
			return err
		}
		return c.Client.Beat(group, push)
	})}
}

// NotifyClientTermination forgets a client.
func (s service) NotifyClientTermination(ctx context.Context, req *pb.NotifyClientTerminationRequest) *pb.NotifyClientTerminationResponse {
	return &pb.NotifyClientTerminationResponse{Status: s.handle(ctx, req, func(c call) error {
		c.Client.Terminate(ctx)
		return nil
	})}
}
