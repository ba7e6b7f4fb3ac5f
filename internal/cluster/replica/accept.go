package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/settings"
)

// maxConnections bounds the connections to the replication port. More are closed at once.
const maxConnections = 1024

// Serve starts to accept connections on the replication port, and starts the node's other
// background work. It returns at once; Close stops the work and closes l, which is nil
// for a broker without that port.
func (n *Node) Serve(l net.Listener) {
	if n.protocol == controlled {
		n.background.run(n.watchDisk)
		n.background.run(n.expireUnacknowledged)
	} else if n.Role().Returning {
		n.background.run(n.finishReturn)
	}
	if n.protocol == controlled || n.env.InGroup {
		n.background.run(n.keepSavingReadLimit)
	}
	if l == nil {
		return
	}
	slots := make(chan struct{}, maxConnections)
	n.background.run(func(ctx context.Context) {
		<-ctx.Done()
		_ = l.Close() // ends Accept
	})
	n.background.run(func(ctx context.Context) {
		for ctx.Err() == nil {
			socket, err := l.Accept()
			if err != nil { // out of file descriptors, for example
				if ctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
					n.refusals.Note(n.env.Logger, slog.LevelWarn, "accept", "accept failed on the replication port", "err", err)
				}
				base.Sleep(ctx, 100*time.Millisecond)
				continue
			}
			rs := n.state.Load()
			serve := func(ctx context.Context) {
				slots <- struct{}{}
				n.serveConn(ctx, rs, socket)
				<-slots
			}
			if rs.tasks == nil || n.closesPorts.Load() || len(slots) == cap(slots) || !rs.tasks.run(serve) {
				_ = socket.Close() // a slave tries again
			}
		}
	})
}

// serveConn sends the log over one accepted connection until the connection breaks or the
// role ends. The peer is a slave, or a starting master that catches up from this node.
func (n *Node) serveConn(ctx context.Context, rs *roleState, socket net.Conn) {
	c := newConn(ctx, socket, 512, settings.HAMaxSilence.Of(n.env.Config().Settings))
	defer c.close()
	accepted := time.Now()
	first, err := c.in.Peek(1)
	if err != nil {
		return // closed without a byte, as a load balancer's health check does
	}
	remote, _ := netip.ParseAddrPort(socket.RemoteAddr().String()) // the zero address is not admitted
	s := &sender{
		conn: c, protocol: n.protocol, config: n.env.Config(), quorum: rs.quorum, epochs: n.epochs.get(),
		slave: &slave{addr: remote.String(), accepted: accepted, stop: c.close},
	}
	if first[0] == certs.HandshakeRecord {
		err = certs.ErrNoTLS
	} else {
		err = n.admit(ctx, rs, s, remote.Addr())
	}
	if err != nil {
		if ctx.Err() == nil && !errors.Is(err, io.EOF) {
			n.refused.Add(1)
			n.refusals.Note(n.env.Logger, slog.LevelWarn, remote.Addr().String()+causeOf(err), "connection to the replication port rejected", "from", remote, "err", err)
		}
		return
	}
	n.env.Logger.Info("sending the log to a replica", "addr", remote, "physicalOffset", s.slave.start)
	if err := untilFirst(ctx, c.close, s.run, n.group.keepCurrent); ctx.Err() == nil {
		n.env.Logger.Warn("replica disconnected", "addr", remote, "err", err)
	}
}

// admit decides whether a peer may read the log, and sets the offset at which its
// transfer starts. Under access control the peer must log in, and otherwise its address must be
// that of a known broker; haAllowedAddresses waives both. The peer's log must also be a prefix of
// this one: otherwise the peer would append these bytes to a different history.
func (n *Node) admit(ctx context.Context, rs *roleState, s *sender, from netip.Addr) error {
	hasLoggedIn, err := n.authenticate(s.conn, from)
	if err != nil {
		return err
	}
	// A classic slave compares the logs between its login and its first ack offset.
	if _, err := s.conn.in.Peek(1); err != nil {
		return err
	}
	members, err := n.membersAt(ctx, from)
	if err != nil && !hasLoggedIn {
		return err
	}
	n.group.hosts.note(from)
	s.log = n.logToSend(rs)
	theirs, err := s.greet()
	if err != nil {
		return err
	}
	if err := n.checkSlaveFileSize(ctx, theirs, members); err != nil {
		return err
	}
	first, end := n.env.Log.Range()
	s.slave.acked, s.slave.start = theirs, max(theirs, first)
	// A slave stops at a corrupt record and connects again from there.
	n.env.Log.Restore(ctx, s.slave.start)
	switch {
	case n.protocol == controlled && s.slave.id == rs.ID:
		return fmt.Errorf("the peer has this broker's id %d; remove brokerIdentity from a copied directory", rs.ID)
	case theirs < 0 || theirs > end:
		return fmt.Errorf("%w: its ack offset is %d, and this log ends at %d", errAhead, theirs, end)
	case theirs == 0 && s.slave.fromLastFile:
		s.slave.start = end - end%offset(n.env.Log.FileSize())
		n.env.Log.Restore(ctx, s.slave.start)
	case theirs > first:
		return checkSlave(ctx, n.env.Log, theirs, members)
	case theirs > 0 && theirs < first:
		n.env.Logger.Warn("a slave ends before the first log file and is sent the log from there; a Java slave needs an empty store for that",
			"addr", s.slave.addr, "slaveEnd", theirs, "physicalOffset", first)
	}
	return nil
}
