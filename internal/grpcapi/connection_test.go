package grpcapi

import (
	"net"
	"slices"
	"testing"
)

// endless is a connection that always has more bytes.
type endless struct{ net.Conn }

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestUnfinishedRequestsAreBounded(t *testing.T) {
	var cs connections
	a, b := net.Pipe()
	flooding, working := cs.add(endless{a}), cs.add(endless{b})
	buf := make([]byte, 1<<20)
	for range maxUnclaimed / len(buf) {
		equal(t, "open connections", len(cs.all()), 2)
		must(flooding.Read(buf))
		must(working.Read(buf))
		working.claim()
	}
	equal(t, "only the working one is left", slices.Equal(cs.all(), []*connection{working}), true)
	equal(t, "unclaimed bytes", cs.unclaimed.Load(), 0)
}
