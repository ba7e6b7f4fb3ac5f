// Package grpctransport serves gRPC calls over HTTP/2 (RFC 9113), on the framer and the HPACK of
// golang.org/x/net/http2. It knows no service and no protobuf: messages are bytes, each after a prefix.
//
//	0            1          5
//	+------------+----------+---------+
//	| compressed | length   | message |
//	+------------+----------+---------+
//
// # Goroutines
//
// One goroutine reads each connection. The small requests that one read has brought for a method are
// a run, which [Method.ServeRun] gets on that goroutine and in the read buffer. Any other call gets a
// worker. A call needs no goroutine while it waits: any goroutine may finish it later.
//
// Nobody waits for a peer. Responses are queued, and leave in one write when the reader has used up
// its buffer or their sender lets go of the connection. What the socket does not take at once is left
// to a worker.
//
// # Memory
//
// A request or response above base.LargeRequest has a loan of [Options.Memory], and flow control holds
// the peer back until there is one. All other bytes are counted; see memory.go. The requests of a burst
// arrive one after another; see pacing.go.
// docs/internals/bounds.md lists what happens at each bound.
//
// # The fate of a response
//
// A handler can ask what has become of a response. It is lost if its end was never written. On a direct
// connection it has arrived when the peer has acknowledged the ping that ended the write, before the call's
// deadline. It is doubtful if the peer has reset the call, closed the connection, or sent no ack for 40 s.
//
// A proxy would acknowledge the ping in place of the client, so it gets none. A call is behind a proxy if
// it has x-forwarded-*, x-real-ip, forwarded or via, or if its peer keeps no table for HPACK, as nginx
// does. There a response has arrived when it was written, and 5 s have passed or the proxy has closed the
// connection. It is doubtful if the proxy has reset the call, or has not read for 40 s.
//
// Node.js runs the application on the thread that serves the connection, and does so before it replies to
// the ping. For a call whose user-agent has grpc-node, the ping therefore comes before the trailers, and
// those wait for its ack. Without the ack, the call is reset at its deadline or after 40 s, and the
// response is unread. After the trailers, the rules for a proxy apply. This costs a round trip, so other
// clients get the trailers at once.
//
// # Time
//
// A sweep applies timeouts and deadlines once a second, but the context of a call ends exactly at its
// deadline. A stop sends two GOAWAY frames. The second names the last call, and follows the ack of a ping,
// or 5 s. A connection is closed after its last response.
//
// grpc-go is the oracle of the tests. differential_test.go has each case in which the two differ, with its
// reason.
//
// # Locks
//
// Conn.mu guards a connection and its calls. It is held across no I/O and no function of the caller,
// except [Piece.Release]. Server.mu is never held together with it. The functions that [Call.OnAbort]
// and [Call.Track] get run under neither, and never within a method of another call.
package grpctransport
