package replica

import (
	"bufio"
	"context"
	"net"
	"time"
)

// conn is a replication connection. It is closed when its context ends, and its reads and
// writes fail once the peer has sent nothing for about maxSilence.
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

// Read is the source of c.in. Setting a deadline costs a timer operation, so Read extends
// the deadline at most 16 times per maxSilence and not for every frame.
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
