package grpcapi

import (
	"context"
	"errors"
	"fmt"
	"path"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

// service has the methods of the gRPC service.
type service struct{ *Server }

// methods returns the calls that are served, by path.
func (s *Server) methods() map[string]*grpctransport.Method {
	svc := service{s}
	return map[string]*grpctransport.Method{
		pb.MessagingService_SendMessage_FullMethodName:    {Serve: s.serveSend, ServeRun: s.serveSends},
		pb.MessagingService_AckMessage_FullMethodName:     {Serve: s.serveAck, ServeRun: s.serveAcks},
		pb.MessagingService_ReceiveMessage_FullMethodName: {Serve: s.serveReceive, ServeRun: s.serveReceives},
		pb.MessagingService_Telemetry_FullMethodName:      {Serve: svc.Telemetry, Duplex: true},

		pb.MessagingService_QueryRoute_FullMethodName:                      unary(s, svc.QueryRoute),
		pb.MessagingService_QueryAssignment_FullMethodName:                 unary(s, svc.QueryAssignment),
		pb.MessagingService_Heartbeat_FullMethodName:                       unary(s, svc.Heartbeat),
		pb.MessagingService_NotifyClientTermination_FullMethodName:         unary(s, svc.NotifyClientTermination),
		pb.MessagingService_ChangeInvisibleDuration_FullMethodName:         unary(s, svc.ChangeInvisibleDuration),
		pb.MessagingService_ForwardMessageToDeadLetterQueue_FullMethodName: unary(s, svc.ForwardMessageToDeadLetterQueue),
		pb.MessagingService_EndTransaction_FullMethodName:                  unary(s, svc.EndTransaction),
		pb.MessagingService_RecallMessage_FullMethodName:                   unary(s, svc.RecallMessage),
		pb.MessagingService_SyncLiteSubscription_FullMethodName:            unary(s, svc.SyncLiteSubscription),
	}
}

// unary returns the method that responds to each request with the result of f.
func unary[Req any, P interface {
	*Req
	proto.Message
}, Resp proto.Message](s *Server, f func(context.Context, P) Resp) *grpctransport.Method {
	return &grpctransport.Method{Serve: func(c *grpctransport.Call) {
		req := P(new(Req))
		s.serveUnary(c, req, func() { respond(c, f(c, req)) })
	}}
}

// serveUnary decodes the request of a call into req, and calls serve, which responds.
func (s *Server) serveUnary(c *grpctransport.Call, req proto.Message, serve func()) {
	loan, err := decode(c, c.Request(), req)
	defer loan.Return()
	if err != nil {
		s.refuseCall(c, err)
		return
	}
	serve()
}

// respond finishes a call with one message.
func respond(c *grpctransport.Call, resp proto.Message) {
	buf := base.GetBuffer()
	var err error
	buf.B, err = appendMessage(buf.B, resp)
	c.Finish(grpctransport.Piece{Data: buf.B, Release: buf.Release}, err)
}

// appendMessage appends m with its prefix, or nothing after an error.
func appendMessage(dst []byte, m proto.Message) ([]byte, error) {
	out, err := proto.MarshalOptions{}.MarshalAppend(grpctransport.BeginMessage(dst), m)
	if err != nil {
		return dst, grpctransport.Errorf(codes.Internal, "the response cannot be encoded: %v", err)
	}
	grpctransport.EndMessage(out, len(dst))
	return out, nil
}

// refuseCall finishes a call whose request is not served; see grpctransport.Options.Refuse.
func (s *Server) refuseCall(c *grpctransport.Call, err error) {
	isOverload := errors.Is(err, base.ErrNoMemory) || errors.Is(err, grpctransport.ErrBusy)
	switch {
	case isOverload && c.Path() == pb.MessagingService_Telemetry_FullMethodName:
		c.Finish(grpctransport.Piece{}, grpctransport.Errorf(codes.ResourceExhausted, "%v", err))
	case isOverload: // every response has its status in field 1, so this one stands for all
		s.gateway.Observe(c.Path(), gateway.TooManyRequests, c.Began())
		respond(c, &pb.HeartbeatResponse{Status: &pb.Status{Code: pb.Code_TOO_MANY_REQUESTS, Message: gateway.TextOf(err)}})
	default:
		s.noteUnreadable(c, err)
		c.Finish(grpctransport.Piece{}, err)
	}
}

// noteUnreadable records a call that has no request which could be served.
func (s *Server) noteUnreadable(c *grpctransport.Call, err error) {
	by := call{stream: c}
	by.From, _ = s.addressOf(c) // without one, the connection names the client
	switch {
	case errors.Is(err, grpctransport.ErrAborted), errors.Is(err, base.ErrNoMemory):
	case grpctransport.CodeOf(err) != codes.Unimplemented:
		s.gateway.NoteMalformed(by.describe(nil), &malformed.Error{Field: "request", Err: err})
	case isOfProtocol(c.Path()): // other paths would let a client invent kinds
		s.gateway.NoteMalformed(by.describe(nil), &malformed.Error{Field: "method", Err: err})
	}
}

// isOfProtocol reports whether the protocol has a method, which need not be served.
func isOfProtocol(fullMethod string) bool {
	service := pb.File_apache_rocketmq_v2_service_proto.Services().Get(0)
	dir, name := path.Split(fullMethod)
	return dir == "/"+string(service.FullName())+"/" && service.Methods().ByName(protoreflect.Name(name)) != nil
}

// maxItems bounds the items of all lists and maps in a request. An item of two bytes
// takes over a hundred once it is decoded, which happens before authentication.
const maxItems, itemSize = 256 * gateway.MaxEntries, 128

// decode decodes a request. If its lists take more memory than its bytes, it waits for a loan, which
// the caller returns.
func decode(c *grpctransport.Call, data []byte, into proto.Message) (loan *base.Loan, err error) {
	if len(data) > base.LargeRequest {
		items := countItems(data, into.ProtoReflect().Descriptor())
		if items > maxItems {
			return nil, undecodable(fmt.Errorf("the lists of the request have %d items, at most %d", items, maxItems))
		}
		if items*itemSize > len(data) {
			if loan, err = c.Borrow(int64(items * itemSize)); err != nil {
				return nil, err
			}
		}
	}
	return loan, undecodable(proto.Unmarshal(data, into))
}

// undecodable gives the error of a decoder the status that gRPC's libraries would.
func undecodable(err error) error {
	if err == nil {
		return nil
	}
	return grpctransport.Errorf(codes.Internal, "the request cannot be decoded: %v", err)
}

// countItems counts the items of lists and maps in an encoded message, up to the first
// malformed field. No message of the service contains itself, so the depth is small.
func countItems(data []byte, of protoreflect.MessageDescriptor) (n int) {
	for {
		number, typ, size := protowire.ConsumeField(data)
		if size < 0 {
			return n
		}
		if field := of.Fields().ByNumber(number); field != nil && typ == protowire.BytesType {
			if field.Cardinality() == protoreflect.Repeated {
				n++
			}
			if field.Message() != nil {
				_, _, tagSize := protowire.ConsumeTag(data)
				value, _ := protowire.ConsumeBytes(data[tagSize:])
				n += countItems(value, field.Message())
			}
		}
		data = data[size:]
	}
}
