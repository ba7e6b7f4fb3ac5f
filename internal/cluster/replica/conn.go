package replica

import (
	"bufio"
	"context"
	"net"
	"time"
)

// conn is a connection of the stream. It closes with its context, and fails when the
// other side is silent for too long.
type conn struct {
	socket     net.Conn
	in         *bufio.Reader
	maxSilence time.Duration
	renewed    time.Time // when the deadline was set; belongs to the reader
	detach     func() bool
}

func newConn(ctx context.Context, socket net.Conn, buffer int, maxSilence time.Duration) *conn {
	c := &conn{socket: socket, maxSilence: maxSilence}
	c.in = bufio.NewReaderSize(c, buffer)
	c.detach = context.AfterFunc(ctx, func() { _ = socket.Close() })
	return c
}

// Read fills c.in. It does not move the deadline for every frame, which would cost a timer operation each.
func (c *conn) Read(p []byte) (int, error) {
	if step := c.maxSilence / 16; time.Since(c.renewed) > step {
		c.renewed = time.Now()
		if err := c.socket.SetDeadline(c.renewed.Add(c.maxSilence + step)); err != nil {
			return 0, err
		}
	}
	return c.socket.Read(p)
}

func (c *conn) write(p []byte) error {
	_, err := c.socket.Write(p)
	return err
}

func (c *conn) close() {
	c.detach()
	_ = c.socket.Close() // it may be closed already
}
