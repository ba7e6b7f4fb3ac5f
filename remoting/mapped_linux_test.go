package remoting

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// Requests of a mappedRig. Each but codeEcho gets the mapped body.
const (
	codeMapped       int32 = 7101
	codeMappedInline int32 = 7102
	codeMappedLater  int32 = 7103
	codeMappedFails  int32 = 7104 // its handler returns an error too
	codeMappedClosed int32 = 7105 // its handler closes the connection
)

// A mappedRig is a server whose responses are every other piece of a mapped file.
type mappedRig struct {
	testServer
	t        *testing.T
	path     string
	file     []byte
	want     []byte
	memory   *base.Budget
	released chan struct{}
}

func (r *mappedRig) Release() { r.released <- struct{}{} }

// startMapped starts a rig with a body of so many pieces. settled runs when a response is final, and
// before any of it is written.
func startMapped(t *testing.T, network vnet.Network, opts Options, pieces, size int, settled func(r *mappedRig)) *mappedRig {
	r := &mappedRig{t: t, path: filepath.Join(t.TempDir(), "file"), memory: base.NewBudget(1 << 40), released: make(chan struct{}, 1<<10)}
	content := make([]byte, 2*pieces*size)
	rand.NewChaCha8([32]byte{}).Read(content)
	err := os.WriteFile(r.path, content, 0o600)
	f, openErr := os.OpenFile(r.path, os.O_RDWR, 0)
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	defer f.Close()
	if r.file, err = syscall.Mmap(int(f.Fd()), 0, len(content), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED); err != nil {
		t.Fatal(err)
	}
	for i := range pieces {
		r.want = append(r.want, content[2*i*size:][:size]...)
	}
	opts.Mux, opts.Memory = r.mux(), r.memory
	opts.Mux.Handle(func(_ context.Context, c *Conn, req *Command) (*Command, error) {
		body, resp := new(base.Mapped), NewResponse(CodeSuccess, "")
		for i := range pieces {
			body.Add(r.file[2*i*size:][:size])
		}
		body.Keep(r)
		resp.SetMapped(body)
		resp.SetLoan(r.memory.Owe(int64(body.Len())))
		switch req.Code {
		case codeMappedLater:
			return Later, c.Reply(req, resp)
		case codeMappedFails:
			return resp, errors.New("broken")
		case codeMappedClosed:
			c.Close()
		}
		return resp, nil
	}, codeMapped, codeMappedInline, codeMappedLater, codeMappedFails, codeMappedClosed)
	opts.Inline = func(req *Command) bool { return req.Code == codeMappedInline }
	opts.OnConnect = func(c *Conn) {
		if nc, ok := c.raw.(*net.TCPConn); ok {
			nc.SetWriteBuffer(128 << 10)
		}
	}
	if settled != nil {
		opts.Observe = func(*Conn, *Command, int32, time.Duration) { settled(r) }
	}
	if r.Server, err = NewServer(ServerOptions{Options: opts}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // after the end of the server
		if lent, queued := r.memory.Stats().Lent, r.Stats().QueuedBytes; lent != 0 || queued != 0 || len(r.released) > 0 {
			t.Errorf("in the end %d bytes are lent and %d queued; %d releases too many", lent, queued, len(r.released))
		}
		syscall.Munmap(r.file)
	})
	r.port = serve(t, network, r.Server)
	return r
}

func (r *mappedRig) wantRelease() {
	r.t.Helper()
	receive(r.t, r.released, "release of the pin")
}

func (r *mappedRig) wantBody(got *Command, opaque int32) {
	r.t.Helper()
	if got.Code != CodeSuccess || got.Opaque != opaque || !bytes.Equal(got.Body, r.want) {
		r.t.Fatalf("%v with %d bytes, want opaque %d and the %d bytes of the file", got, len(got.Body), opaque, len(r.want))
	}
}

func (r *mappedRig) shorten(size int64) {
	if err := os.Truncate(r.path, size); err != nil {
		r.t.Error(err)
	}
}

func TestMappedBodyIsNotCopiedBeforeItsWrite(t *testing.T) {
	r := startMapped(t, vnet.OS(), Options{}, 4, 1000, func(r *mappedRig) { r.file[0]++ })
	p := dialRaw(t, r.port)
	p.send(request(codeMapped, 1, ""))
	r.want[0]++
	r.wantBody(p.read(), 1)
	r.wantRelease()
}

func TestMappedBodyOnAnyConnection(t *testing.T) {
	for name, c := range map[string]struct {
		network vnet.Network
		secure  bool
	}{"socket": {vnet.OS(), false}, "TLS": {vnet.OS(), true}, "in memory": {memnet.New().Host(), false}} {
		t.Run(name, func(t *testing.T) {
			r := startMapped(t, c.network, Options{TLS: testTLS(t)}, 1500, 20, nil) // more pieces than one writev takes
			p := dialRaw(t, r.port)
			if c.secure {
				config := clientTLS(t)
				config.ServerName = "127.0.0.1"
				p.nc = tls.Client(p.nc, config)
			}
			for _, code := range []int32{codeMapped, codeMappedInline, codeMappedLater} {
				p.send(request(code, code, ""))
				r.wantBody(p.read(), code)
				r.wantRelease()
			}
		})
	}
}

func TestSlowPeerPinsNoMappedBody(t *testing.T) {
	r := startMapped(t, vnet.OS(), Options{}, 8, 256<<10, nil)
	p := dialRaw(t, r.port)
	for opaque := range int32(2) { // the second response finds the first one waiting
		p.send(request(codeMapped, opaque, ""))
		r.wantRelease()
	}
	r.waitFor(t, "both responses", func(s Stats) bool { return s.InFlight == 0 })
	clear(r.file)
	size := int64(len(r.want))
	if lent, queued := r.memory.Stats().Lent, r.Stats().QueuedBytes; lent < 2*size || queued <= size {
		t.Errorf("two bodies of %d bytes wait, but %d are lent and %d count as queued", size, lent, queued)
	}
	p.send(request(codeEcho, 2, "last"))
	r.wantBody(p.read(), 0)
	r.wantBody(p.read(), 1)
	if got := p.read(); string(got.Body) != "last" {
		t.Errorf("after the mapped bodies: %v", got)
	}
}

func TestMappedBodiesAmongOtherResponses(t *testing.T) {
	r := startMapped(t, vnet.OS(), Options{}, 5, 9000, nil)
	p := dialRaw(t, r.port)
	codes := []int32{codeMapped, codeEcho, codeMappedInline, codeMapped}
	const n = 200
	for opaque := range int32(n) {
		p.send(request(codes[opaque%4], opaque, "echo"))
	}
	seen := make(map[int32]bool)
	for range n {
		got := p.read()
		if seen[got.Opaque] = true; codes[got.Opaque%4] != codeEcho {
			r.wantBody(got, got.Opaque)
			r.wantRelease()
		} else if string(got.Body) != "echo" {
			t.Fatalf("%v has the body %.20q", got, got.Body)
		}
	}
	if len(seen) != n {
		t.Errorf("%d of %d requests have a response", len(seen), n)
	}
}

func TestMappedBodyThatIsNotSentIsReleased(t *testing.T) {
	r := startMapped(t, vnet.OS(), Options{Limits: Limits{MaxQueuedTotal: 64 << 10}}, 1, 128<<10, nil)
	p := dialRaw(t, r.port)
	p.send(mustFrame(&Command{Code: codeMapped, Version: CurrentVersion, Flag: FlagOneway}))
	r.wantRelease()
	for code, want := range map[int32]int32{codeMapped: CodeSystemBusy, codeMappedFails: CodeSystemError} {
		p.send(request(code, code, ""))
		if got := p.read(); got.Code != want || got.Opaque != code || len(got.Body) > 0 {
			t.Errorf("request %d: %v", code, got)
		}
		r.wantRelease()
	}
	p.send(request(codeMappedClosed, 1, ""))
	p.closed()
	r.wantRelease()
}

func TestMappedBodyLosesItsPages(t *testing.T) {
	for name, left := range map[string]int64{"all, during the write": 0, "the last, during the write": 128 << 10} {
		t.Run(name, func(t *testing.T) {
			r := startMapped(t, vnet.OS(), Options{}, 2, 64<<10, func(r *mappedRig) { r.shorten(left) })
			p := dialRaw(t, r.port)
			p.send(request(codeMapped, 1, ""))
			p.closed()
			r.wantRelease()
		})
	}
	t.Run("before a copy", func(t *testing.T) {
		r := startMapped(t, vnet.OS(), Options{}, 2, 64<<10, nil)
		r.shorten(0)
		p := dialRaw(t, r.port)
		for opaque := range int32(2) { // the connection stays open
			p.send(request(codeMappedLater, opaque, ""))
			if got := p.read(); got.Code != CodeSystemError || got.Opaque != opaque {
				t.Errorf("got %v", got)
			}
			r.wantRelease()
		}
	})
}
