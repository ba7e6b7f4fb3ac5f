// Package gateway stands between the edges for gRPC and HTTP and the brokers (upstream: the
// processors of the proxy). It sends, receives, acknowledges, extends and fails messages at
// whichever broker has their queue, and repeats a request while a master is being replaced.
//
//	grpcapi ─┐            ┌─► Local: package ops, at the broker of this process
//	         ├─► Gateway ─┤
//	httpapi ─┘            └─► package proxy, to the other brokers
//
// It takes and returns Go values, and knows neither Protobuf nor HTTP. KindOf tells the Kind of
// each of its errors, and an edge has one table from kinds to its codes. An edge identifies the
// sender of a request, and asks the Caller for its rights, before it calls an operation.
//
// A gateway keeps nothing on disk, and no request depends on an earlier one: a receipt handle
// carries all that is needed to use it, and brokers find a transaction by its id. So clients
// continue after a restart, or at another server.
//
// The package has four words of its own:
//
//   - A Client is a client id of one user. The gateway makes it a member of its groups at the
//     brokers, and tells from its requests whether it is still there (presence.go).
//   - A watch is what the gateway knows about a group's messages at one broker. A Receive that has
//     found none is parked in its watches, without a goroutine (watch.go).
//   - A lease has the messages that one pop took from one queue, until their consumer settles them.
//     Leases keep a push consumer's messages invisible, and free those of a response that was
//     lost; lease.go explains how.
//   - A run is the sends or the acks of one read, which the broker of this process serves
//     together, on the goroutine that has read them (SendRun, AckRun).
package gateway
