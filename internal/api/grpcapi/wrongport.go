package grpcapi

import (
	"bufio"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// RocketMQ's proxy also stands in for name server and brokers of remoting clients, so such
// clients may be pointed at this port. Each of their requests is rejected with where to go.

const (
	// A remoting frame begins with its length, which is below 16 MiB. HTTP/2 begins with a letter.
	remotingFirstByte = 0
	// maxRefusedFrame is enough for a client's first requests, which ask for routes.
	maxRefusedFrame = 16 << 10
)

// serveStranger gets a connection that does not begin with HTTP/2, and its bytes.
func (s *Server) serveStranger(nc net.Conn, r io.Reader) {
	buffered := bufio.NewReader(r)
	if first, err := buffered.Peek(1); err == nil && first[0] == remotingFirstByte {
		s.warnOfRemotingClient(nc.RemoteAddr())
		refuseRemoting(buffered, nc, s.remotingAdvice())
	}
}

// refuseRemoting answers requests with advice until the connection fails or a frame is unusable.
func refuseRemoting(r io.Reader, w io.Writer, advice string) {
	const lengthSize = 4
	for {
		frame := make([]byte, lengthSize)
		if _, err := io.ReadFull(r, frame); err != nil || binary.BigEndian.Uint32(frame) > maxRefusedFrame {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		if _, err := io.ReadFull(r, frame[lengthSize:]); err != nil {
			return
		}
		req, _, err := remoting.DecodeFrame(frame)
		if err != nil {
			return
		}
		if req.IsOneway() || req.IsResponse() {
			continue
		}
		resp := remoting.NewResponse(remoting.CodeRequestCodeNotSupported, advice)
		resp.Opaque, resp.Flag = req.Opaque, remoting.FlagResponse
		frame, _ = remoting.AppendFrame(frame[:0], resp) // it is not too large
		if _, err := w.Write(frame); err != nil {
			return
		}
	}
}

// remotingAdvice names the name servers unless access control is on, since the peer is not known.
func (s *Server) remotingAdvice() string {
	advice := "This is the gRPC port of Gantry (RocketMQ), which does not serve remoting clients. Give this client the name servers as namesrvAddr"
	if s.opts.NameServers != nil && s.opts.Access == nil {
		if addrs := s.opts.NameServers(); len(addrs) > 0 {
			return advice + ": " + strings.Join(addrs, ";")
		}
	}
	return advice + "; their port is 9876 by default."
}

// warnOfRemotingClient tells the operator too: Java's clients show only that they have no route.
func (s *Server) warnOfRemotingClient(remote net.Addr) {
	s.wrongPort.Note(s.log, slog.LevelWarn, "", "remoting client rejected: this port speaks gRPC; give the client the name servers", "remote", remote)
}
