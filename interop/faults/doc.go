// Package faults tests replicated brokers in the manner of Jepsen: real processes,
// each with a network namespace and a disk of its own, suffer faults while clients
// keep working. It needs Linux, root, unshare, nsenter, ip, tc and nft:
//
//	go test -tags interop -v -timeout 0 ./interop/faults -faults 5m
//
// The test binary starts itself again in new network, mount and process namespaces.
// It changes nothing in those of the host, and no server outlives it.
//
// Workloads, faults and checks are those of the simulator, in internal/testkit/sim. This package is
// its world for what no simulation sees: the binary, its flags and signals, sockets, and mappings.
//
// With -soak 1h, three machines run for an hour, and nothing may grow.
//
// A seed fixes the shape of a cluster and the sequence of its faults, not their timing
// against the servers. With -artifacts the logs of the servers are kept. With -short
// the time of a failover is not measured, so that no result depends on the machine's speed.
package faults
