// Package virtual is the simulator's world: machines, disks, clocks and a network in one process
// and in virtual time. It works only in a binary with the overlay of package seeded, which the
// command in ../run builds.
package virtual

import (
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/sim"
	"github.com/gantrymq/gantry/internal/testkit/sim/seeded"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// outside is the process of the clients, of the nemesis and of the kernels. It never stops.
const outside seeded.Process = 0

const shareDir = "/share"

// A World is a sim.VirtualWorld. No goroutine is preempted in it, so it needs no lock.
type World struct {
	// Log and Wire, unless nil, get the servers' logs and the segments of the network.
	Log, Wire io.Writer

	net       *memnet.Net
	clients   *memnet.Host
	share     *memfs.FS
	machines  map[string]*machine // by address
	processes seeded.Process
	passed    time.Duration
	trace     uint64

	listings   map[string]*objectstest.Listings // by directory; nil while the share has no buckets
	listingLag time.Duration
}

var _ sim.VirtualWorld = (*World)(nil)

// New returns a world without machines. Call it inside a bubble.
func New() *World {
	w := &World{net: memnet.New(), share: memfs.New(), machines: map[string]*machine{}}
	w.clients = w.net.Host("10.0.1.1")
	w.net.Latency, w.net.Tap = w.latency, w.tap
	w.net.AfterFunc = func(d time.Duration, f func()) *time.Timer {
		defer outside.Join().Join()
		return time.AfterFunc(d, f)
	}
	must(w.share.MkdirAll(shareDir))
	return w
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// latency is that of a data centre. Now and then a segment is much later than others.
func (w *World) latency(_, _ *memnet.Host) time.Duration {
	if rand.IntN(200) == 0 {
		return rand.N(20 * time.Millisecond)
	}
	return 50*time.Microsecond + rand.N(500*time.Microsecond)
}

func (w *World) tap(from, to netip.AddrPort, data []byte) {
	const prime = 1099511628211 // of FNV
	for _, word := range [...]uint64{uint64(time.Now().UnixNano()), uint64(from.Port())<<48 | uint64(to.Port())<<32 | uint64(crc32.ChecksumIEEE(data))} {
		w.trace = bits.RotateLeft64(w.trace^word, 29) * prime
	}
	if w.Wire != nil {
		fmt.Fprintf(w.Wire, "%s %s>%s %q\n", time.Now().Format("15:04:05.000000000"), from, to, data)
	}
}

// Trace returns a hash of every byte that has crossed the network, with its time and its ports.
func (w *World) Trace() uint64 { return w.trace }

// NewMachine implements sim.World.
func (w *World) NewMachine(name string) (sim.Machine, string) {
	ip := fmt.Sprint("10.0.1.", 2+len(w.machines))
	m := &machine{world: w, name: name, host: w.net.Host(ip)}
	m.EmptyDisk()
	w.machines[ip] = m
	return m, ip
}

// Network implements sim.World.
func (w *World) Network() vnet.Network { return w.clients }

// Share implements sim.World.
func (w *World) Share() (vfs.FS, string) { return w.share, shareDir }

// PassTime implements sim.VirtualWorld.
func (w *World) PassTime(d time.Duration) {
	w.passed += d
	outside.SetClock(w.passed)
	for _, m := range w.machines {
		m.SetClock(m.ahead)
	}
}
