// Package differ compares what Gantry and Apache's brokers make of the requests of careless
// clients. It is behind the build tag interop. The tests that start the servers for it are
// in package cluster:
//
//	go test -tags interop -v ./interop/cluster -run Differential -differential
//
// It takes the requests of the recordings in testdata/wire. A scene gives each kind of
// request a known state to work on, and says afterwards what the response told and what has
// changed at the broker. A variation changes one thing in a request. Compare tries every
// variation alone, so the need for each entry of the list of differences does not depend on
// luck, and then combinations that it draws from a seed. Trespass sends such requests as a
// user who has no right to what they name. CompareBytes compares the responses whose form
// depends on the client's version.
package differ
