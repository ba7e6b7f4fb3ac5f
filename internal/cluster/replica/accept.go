package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// maxConnections bounds the connections to the replication port. More are closed at once.
const maxConnections = 1024

// Serve answers connections to the replication port and does the node's other background
// work, until Close.
func (n *Node) Serve(l net.Listener) {
	if n.dialect == controlled {
		n.background.run(n.watchDisk)
	} else if n.Role().Returning {
		n.background.run(n.finishReturn)
	}
	places := make(chan struct{}, maxConnections)
	n.background.run(func(ctx context.Context) {
		<-ctx.Done()
		_ = l.Close() // ends Accept
	})
	n.background.run(func(ctx context.Context) {
		for ctx.Err() == nil {
			socket, err := l.Accept()
			if err != nil { // out of file descriptors, for example
				base.Sleep(ctx, 100*time.Millisecond)
				continue
			}
			t := n.term.Load()
			serve := func(ctx context.Context) {
				places <- struct{}{}
				n.serveConn(ctx, t, socket)
				<-places
			}
			if t.tasks == nil || len(places) == cap(places) || !t.tasks.run(serve) {
				_ = socket.Close() // a slave tries again
			}
		}
	})
}

func (n *Node) serveConn(ctx context.Context, t *term, socket net.Conn) {
	c := newConn(ctx, socket, 512, n.env.Config().MaxSilence)
	defer c.close()
	if _, err := c.in.Peek(1); err != nil {
		return // a health check
	}
	remote, _ := netip.ParseAddrPort(socket.RemoteAddr().String()) // the zero address is not admitted
	s := &sender{
		conn: c, dialect: n.dialect, log: n.env.Log, config: n.env.Config(), quorum: t.quorum, epochs: n.epochs.get(),
		slave: &slave{addr: remote.String(), stop: c.close},
	}
	if err := n.admit(ctx, t, s, remote.Addr()); err != nil {
		if ctx.Err() == nil && !errors.Is(err, io.EOF) && n.refusals.add(remote.Addr().String(), err) {
			n.env.Logger.Warn("connection to the replication port refused", "from", remote, "err", err)
		}
		return
	}
	n.env.Logger.Info("sending the log to a replica", "addr", remote, "physicalOffset", s.slave.start)
	if err := untilFirst(ctx, c.close, s.run, n.group.keepCurrent); ctx.Err() == nil {
		n.env.Logger.Warn("replica disconnected", "addr", remote, "err", err)
	}
}

// admit checks the origin and the log of a slave, and sets where its transfer starts.
func (n *Node) admit(ctx context.Context, t *term, s *sender, from netip.Addr) error {
	if check := n.env.CheckAddress; check != nil && !s.config.allows(from) {
		if err := check(from); err != nil {
			return err
		}
	}
	members, ok := n.group.at(ctx, from, n.upstream.master())
	if !ok {
		return fmt.Errorf("no broker of cluster %s is registered at this address; haAllowedAddresses admits others", s.config.Cluster)
	}
	theirs, err := s.greet()
	if err != nil {
		return err
	}
	first, end := n.env.Log.Range()
	s.slave.acked, s.slave.start = theirs, max(theirs, first)
	switch {
	case n.dialect == controlled && s.slave.id == t.ID:
		return fmt.Errorf("it has this broker's id %d; remove brokerIdentity from a copied directory", t.ID)
	case theirs < 0 || theirs > end:
		return fmt.Errorf("%w: it reports position %d, and this log ends at %d", errAhead, theirs, end)
	case theirs == 0 && s.slave.fromLastFile:
		s.slave.start = end - end%offset(n.env.Log.FileSize())
	case theirs > first:
		return checkSlave(ctx, n.env.Log, theirs, members)
	case theirs > 0 && theirs < first:
		n.env.Logger.Warn("a slave ends before the first log file and is sent the log from there; a Java slave needs an empty store for that",
			"addr", s.slave.addr, "slaveEnd", theirs, "physicalOffset", first)
	}
	return nil
}
