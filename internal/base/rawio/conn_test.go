package rawio

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

func wrappedPair(t *testing.T) (a, b net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if a, err = net.Dial("tcp", l.Addr().String()); err == nil {
		b, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return Wrap(a), Wrap(b)
}

// The larger writes exceed what a socket takes at once.
func TestBytesArriveInOrderAndEnd(t *testing.T) {
	a, b := wrappedPair(t)
	want := make([]byte, 1<<25-1)
	rand.NewChaCha8([32]byte{}).Read(want)
	go func() {
		defer a.Close()
		for size := 1; size <= len(want); size *= 2 {
			if n, err := a.Write(want[size-1:][:size]); n != size || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, size, err)
			}
		}
	}()
	if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %d of %d bytes, equal: %v; %v", len(got), len(want), bytes.Equal(got, want), err)
	}
}

func TestDeadlineAndCloseEndAWait(t *testing.T) {
	for want, end := range map[error]func(net.Conn) error{
		os.ErrDeadlineExceeded: func(c net.Conn) error { return c.SetDeadline(time.Now()) },
		net.ErrClosed:          net.Conn.Close,
	} {
		c, _ := wrappedPair(t)
		ended := make(chan error)
		for _, call := range []func([]byte) (int, error){c.Read, c.Write} {
			go func() {
				_, err := call(make([]byte, 1<<26))
				ended <- err
			}()
		}
		if err := end(c); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := <-ended; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	}
}
