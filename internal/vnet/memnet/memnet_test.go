package memnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A pair is two hosts, and a connection from the first to the port of the second.
type pair struct {
	*testing.T
	net          *Net
	a, b         *Host
	server       *Process
	port         net.Listener
	ours, theirs net.Conn
}

func withPair(t *testing.T, test func(p *pair)) {
	synctest.Test(t, func(t *testing.T) {
		n := New()
		p := &pair{T: t, net: n, a: n.Host("10.0.0.1"), b: n.Host("10.0.0.2")}
		p.server = p.b.Start()
		var err error
		p.port, err = p.server.Listen(":80")
		p.want(err, nil)
		p.ours, err = p.a.Dial(t.Context(), "tcp", "10.0.0.2:80")
		p.want(err, nil)
		p.theirs, err = p.port.Accept()
		p.want(err, nil)
		test(p)
	})
}

func (p *pair) want(got, want error) {
	p.Helper()
	if !errors.Is(got, want) {
		p.Fatalf("got %v, want %v", got, want)
	}
}

func (p *pair) write(c net.Conn, text string) {
	p.Helper()
	_, err := io.WriteString(c, text)
	p.want(err, nil)
}

// read expects a text or an error after exactly that time.
func (p *pair) read(c net.Conn, text string, err error, after time.Duration) {
	p.Helper()
	began, buf := time.Now(), make([]byte, max(len(text), 1))
	n, got := io.ReadFull(c, buf)
	p.want(got, err)
	if string(buf[:n]) != text || time.Since(began) != after {
		p.Fatalf("read %q after %v, want %q after %v", buf[:n], time.Since(began), text, after)
	}
}

func (p *pair) dial(addr string, want error) {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), 5*time.Second)
	defer cancel()
	_, err := p.a.Dial(ctx, "tcp", addr)
	p.want(err, want)
}

func TestFaults(t *testing.T) {
	for name, test := range map[string]func(p *pair){
		"a close follows the data": func(p *pair) {
			p.net.Delay(p.a, p.b, time.Second)
			p.write(p.ours, "ab")
			p.want(p.ours.Close(), nil)
			p.read(p.theirs, "ab", nil, time.Second)
			p.read(p.theirs, "", io.EOF, 0)
			p.read(p.ours, "", net.ErrClosed, 0)
		},
		"a close with unread bytes resets": func(p *pair) {
			p.write(p.ours, "a")
			p.server.Kill()
			p.read(p.ours, "", syscall.ECONNRESET, 0)
			p.dial("10.0.0.2:80", syscall.ECONNREFUSED)
			_, err := p.server.Listen(":81")
			p.want(err, net.ErrClosed)
		},
		"one direction is dropped": func(p *pair) {
			time.AfterFunc(time.Second, p.net.Drop(p.a, p.b))
			p.write(p.ours, "a")
			p.write(p.theirs, "b")
			p.read(p.ours, "b", nil, 0)
			p.read(p.theirs, "a", nil, (200+400+800)*time.Millisecond)
		},
		"a partition outlasts retransmission": func(p *pair) {
			heal := p.net.Partition(p.a, p.b)
			p.dial("10.0.0.2:80", context.DeadlineExceeded)
			p.write(p.ours, "a")
			_, err := p.ours.Read(make([]byte, 1))
			p.want(err, syscall.ETIMEDOUT)
			heal()
			p.dial("10.0.0.2:80", nil)
			p.write(p.theirs, "b")
			p.read(p.theirs, "", syscall.ECONNRESET, 0)
		},
		"a reset reaches both ends": func(p *pair) {
			p.net.Reset(p.b, p.a)
			p.read(p.ours, "", syscall.ECONNRESET, 0)
			p.read(p.theirs, "", syscall.ECONNRESET, 0)
			p.dial("10.0.0.2:80", nil)
		},
		"a rejection leaves the receiver half open": func(p *pair) {
			p.net.Reject(p.a, p.b)
			p.write(p.ours, "a")
			p.read(p.ours, "", syscall.ECONNRESET, 0)
			p.dial("10.0.0.2:80", syscall.ECONNREFUSED)
			p.read(p.theirs, "", syscall.ECONNRESET, keepAliveInterval)
		},
		"a power cut is noticed by a keep-alive probe": func(p *pair) {
			p.b.PowerOff()
			p.dial("10.0.0.2:80", context.DeadlineExceeded)
			p.b.Start()
			p.read(p.ours, "", syscall.ECONNRESET, keepAliveInterval-5*time.Second)
		},
		"a power cut is noticed by a write": func(p *pair) {
			p.b.PowerOff()
			p.b.Start()
			p.write(p.ours, "a")
			p.read(p.ours, "", syscall.ECONNRESET, 0)
		},
		"a slow reader blocks the writer": func(p *pair) {
			heal := p.b.ReadSlowly(time.Second)
			go io.Copy(io.Discard, p.theirs)
			p.want(p.ours.SetWriteDeadline(time.Now().Add(2500*time.Millisecond)), nil)
			n, err := p.ours.Write(make([]byte, 2*Window))
			p.want(err, os.ErrDeadlineExceeded)
			if n != Window+2*slowRead {
				p.Errorf("wrote %d bytes", n)
			}
			heal()
			p.want(p.ours.Close(), nil)
			time.Sleep(time.Second)
		},
		"a deadline moves while a read waits": func(p *pair) {
			p.want(p.ours.SetReadDeadline(time.Now().Add(2*time.Second)), nil)
			time.AfterFunc(time.Second, func() { p.ours.SetReadDeadline(time.Now().Add(time.Hour)) })
			time.AfterFunc(3*time.Second, func() { p.ours.SetReadDeadline(time.Now().Add(time.Second)) })
			p.read(p.ours, "", os.ErrDeadlineExceeded, 4*time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) { withPair(t, test) })
	}
}

func TestAddresses(t *testing.T) {
	withPair(t, func(p *pair) {
		_, err := p.b.Listen("10.0.0.2:80")
		p.want(err, syscall.EADDRINUSE)
		_, err = p.b.Listen("10.0.0.1:81")
		p.want(err, syscall.EADDRNOTAVAIL)
		p.dial("localhost:80", syscall.ECONNREFUSED)
		p.dial("10.0.0.9:80", context.DeadlineExceeded)
		_, err = p.a.LookUp(t.Context(), "b.example")
		if dns, ok := errors.AsType[*net.DNSError](err); !ok || !dns.IsNotFound {
			p.Errorf("an unknown name: %v", err)
		}
		p.net.SetName("b.example", "10.0.0.1", "10.0.0.2")
		c, err := p.net.Host("10.0.0.3", "10.1.0.3").DialFrom(t.Context(), netip.MustParseAddr("10.1.0.3"), "B.example:80")
		p.want(err, nil)
		if from, to := c.LocalAddr().(*net.TCPAddr).IP.String(), c.RemoteAddr().String(); from != "10.1.0.3" || to != "10.0.0.2:80" {
			p.Errorf("connected from %s to %s", from, to)
		}
	})
}

// Writes that exceed the window arrive whole and unmixed, whatever the delays are.
func TestConcurrentWritesKeepTheirOrder(t *testing.T) {
	withPair(t, func(p *pair) {
		random := rand.New(rand.NewPCG(1, 1))
		p.net.Latency = func(_, _ *Host) time.Duration { return time.Duration(random.IntN(3)) * time.Millisecond }
		const writers, size = 4, Window*3/2 + 1
		for w := range byte(writers) {
			go p.ours.Write(bytes.Repeat([]byte{w}, size))
		}
		got := make([]byte, size)
		for range writers {
			_, err := io.ReadFull(p.theirs, got)
			p.want(err, nil)
			if n := bytes.Count(got, got[:1]); n != size {
				p.Fatalf("a write of %d bytes is interrupted after %d", size, n)
			}
		}
	})
}

func TestBlockedPortTakesNoNewConnection(t *testing.T) {
	withPair(t, func(p *pair) {
		heal := p.b.Block(80)
		p.dial("10.0.0.2:80", syscall.EHOSTUNREACH)
		p.dial("10.0.0.2:81", syscall.ECONNREFUSED)
		p.write(p.ours, "open")
		p.read(p.theirs, "open", nil, 0)
		heal()
		p.dial("10.0.0.2:80", nil)
	})
}
