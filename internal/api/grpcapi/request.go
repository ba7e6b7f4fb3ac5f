package grpcapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

// withinBudget returns a service whose requests are read by a requestReader. gRPC itself
// reads a whole request before any code of ours learns its size.
func (s *Server) withinBudget(service grpc.ServiceDesc) *grpc.ServiceDesc {
	service.Methods, service.Streams = slices.Clone(service.Methods), slices.Clone(service.Streams)
	for i, m := range service.Methods {
		service.Methods[i].Handler = func(srv any, ctx context.Context, _ func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			growStack(0)
			r := &requestReader{server: s, ctx: ctx}
			defer r.close()
			resp, err := m.Handler(srv, ctx, r.read, intercept)
			s.noteUnimplemented(ctx, err)
			if errors.Is(err, base.ErrNoMemory) {
				// Every response has its status in field 1, so this one stands for all.
				return &pb.HeartbeatResponse{Status: statusOf(err)}, nil
			}
			return resp, err
		}
	}
	for i, m := range service.Streams {
		service.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			growStack(0)
			r := &requestReader{server: s, ctx: stream.Context()}
			defer r.close()
			err := m.Handler(srv, readThrough{stream, r})
			s.noteUnimplemented(r.ctx, err)
			if errors.Is(err, base.ErrNoMemory) {
				return status.Error(codes.ResourceExhausted, err.Error())
			}
			return err
		}
	}
	return &service
}

// growStack makes room for a handler while the stack has few frames. Otherwise it would be copied
// two or three times from deep within the call, which costs a tenth of the call.
//
//go:noinline
func growStack(i int) byte {
	var room [12 << 10]byte
	return room[i]
}

type readThrough struct {
	grpc.ServerStream
	reader *requestReader
}

func (s readThrough) RecvMsg(m any) error {
	s.reader.returnLoans() // the previous request has been handled
	return s.reader.read(m)
}

// A transportStream has the methods with which gRPC reads a message. They are those of its
// grpc.ServerTransportStream, although that interface does not name them.
type transportStream interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// A requestReader reads the requests of one call. A large one waits for a loan first, while
// flow control holds the client back.
type requestReader struct {
	server *Server
	ctx    context.Context
	header [5]byte // whether the message is compressed, and its length

	mu     sync.Mutex
	loans  []*base.Loan
	closed bool // the handler has returned; a goroutine of it may still be reading
}

func (r *requestReader) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.returnLoans()
}

func (r *requestReader) returnLoans() {
	r.mu.Lock()
	defer r.mu.Unlock()
	returnAll(r.loans)
	r.loans = nil
}

// read decodes the next request into v.
func (r *requestReader) read(v any) error {
	err := r.decode(v)
	if code := status.Code(err); code == codes.Internal || code == codes.ResourceExhausted {
		r.server.noteMalformed(r.ctx, &malformed.Error{Field: "request", Err: err})
	}
	return err
}

func (r *requestReader) decode(v any) error {
	stream := grpc.ServerTransportStreamFromContext(r.ctx).(transportStream)
	if err := stream.ReadMessageHeader(r.header[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(r.header[1:])
	switch {
	case r.header[0] != 0:
		return status.Error(codes.Unimplemented, "compressed requests are not supported")
	case size > maxRequestSize:
		return status.Errorf(codes.ResourceExhausted, "the request has %d bytes, at most %d", size, maxRequestSize)
	case size > base.LargeRequest:
		return r.readLarge(stream, int(size), v.(proto.Message))
	}
	data, err := stream.Read(int(size))
	if err != nil {
		return noEOF(err)
	}
	defer data.Free()
	return undecodable(protoCodec.Unmarshal(data, v))
}

func (r *requestReader) readLarge(stream transportStream, size int, m proto.Message) error {
	conn := connectionOf(r.ctx)
	if err := r.borrow(base.Copies * size); err != nil {
		// Some clients and proxies drop a response that comes before their request has left.
		return cmp.Or(readPieces(stream, size, conn.owner.window()/2, func(piece mem.BufferSlice) { conn.skipped(piece.Len()) }), err)
	}
	data, err := readOnLoan(stream, conn, size)
	if err != nil {
		return err
	}
	items := countItems(data, m.ProtoReflect().Descriptor())
	if items > maxItems {
		return undecodable(fmt.Errorf("the lists of the request have %d items, at most %d", items, maxItems))
	}
	if items*itemSize > size {
		if err := r.borrow(items * itemSize); err != nil {
			return err
		}
	}
	return undecodable(proto.Unmarshal(data, m))
}

// maxPatience bounds the wait of a call with a deadline. It waits longer than others if it may,
// because a request that is refused has to be transferred twice.
const maxPatience = 10 * time.Second

// borrow waits for n bytes, and leaves the call half of its time.
func (r *requestReader) borrow(n int) error {
	conn, patience := connectionOf(r.ctx), base.Patience
	if deadline, ok := r.ctx.Deadline(); ok {
		patience = min(maxPatience, max(time.Until(deadline)/2, 0))
	}
	loan, err := conn.borrow(r.ctx, int64(n), patience)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.ctx.Err() != nil {
		loan.Return()
		conn.skipped(conn.owner.window())
		return status.Error(codes.Canceled, "the call has ended")
	}
	r.loans = append(r.loans, loan)
	return err
}

// readOnLoan reads size bytes, and closes the connection of a client that stalls.
func readOnLoan(stream transportStream, conn *connection, size int) ([]byte, error) {
	defer conn.expect(size)()
	watch := conn.watch()
	defer watch.Stop()
	var data []byte
	err := readPieces(stream, size, base.StallBytes, func(piece mem.BufferSlice) {
		data = slices.Grow(data, size-len(data))
		n := piece.CopyTo(data[len(data):size])
		data = data[:len(data)+n]
		watch.Moved(n)
	})
	return data, err
}

// readPieces passes the next size bytes to use, at most step at a time.
func readPieces(stream transportStream, size, step int, use func(mem.BufferSlice)) error {
	for ; size > 0; size -= step {
		piece, err := stream.Read(min(size, step))
		if err != nil {
			return noEOF(err)
		}
		use(piece)
		piece.Free()
	}
	return nil
}

// noEOF tells an end within a request from one between requests.
func noEOF(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return undecodable(io.ErrUnexpectedEOF)
	}
	return err
}

// undecodable gives the error of a decoder the status that gRPC would.
func undecodable(err error) error {
	if err == nil {
		return nil
	}
	return status.Errorf(codes.Internal, "the request cannot be decoded: %v", err)
}
