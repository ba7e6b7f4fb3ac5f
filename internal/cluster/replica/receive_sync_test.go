package replica

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// syncTime is longer than the interval of a slave's heartbeats, so one of those falls into each sync.
const syncTime = 7 * time.Second

// A slowSyncLog is a log under SYNC_FLUSH. A flush takes syncTime, and covers what was appended before it began.
type slowSyncLog struct {
	stalledLog
	written, synced atomic.Int64
	isBroken        atomic.Bool
}

var errSyncFails = errors.New("the sync fails")

func (l *slowSyncLog) Range() (first, end offset) { return 0, offset(l.written.Load()) }
func (*slowSyncLog) SyncFlush() bool              { return true }
func (*slowSyncLog) Confirm(offset)               {}

func (l *slowSyncLog) Append(at offset, p []byte) error {
	l.written.Store(int64(at) + int64(len(p)))
	return nil
}

func (l *slowSyncLog) Flush(ctx context.Context) error {
	end := l.written.Load()
	if !base.Sleep(ctx, syncTime) {
		return ctx.Err()
	}
	if l.isBroken.Load() {
		return errSyncFails
	}
	l.synced.Store(end)
	return nil
}

// A syncRig is the master's end of the connection to a slave with a slowSyncLog. It fails the test
// at any ack for bytes that the slave has not synced.
type syncRig struct {
	t        *testing.T
	protocol protocol
	log      *slowSyncLog
	socket   net.Conn
	sent     offset
	acked    atomic.Int64
	ended    chan error // gets the error with which the slave stops
}

// withSyncRig runs a test for each protocol. The slave begins with some bytes that it has not synced.
func withSyncRig(t *testing.T, unsynced offset, test func(*syncRig)) {
	for name, p := range map[string]protocol{"classic": classic, "controlled": controlled} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				master, slave := net.Pipe()
				r := &syncRig{t: t, protocol: p, log: new(slowSyncLog), socket: master, sent: unsynced, ended: make(chan error, 1)}
				r.log.written.Store(int64(unsynced))
				go r.readAcks()
				go func() { r.ended <- r.follow(t.Context(), slave) }()
				test(r)
			})
		})
	}
}

// follow does what a slave does after it has compared the logs.
func (r *syncRig) follow(ctx context.Context, socket net.Conn) error {
	env := testEnv(nil)
	file := &epochFile{fsys: env.FS, path: "/epochs"}
	s := &receiver{conn: newConn(ctx, socket, receiveBuffer, time.Hour), protocol: r.protocol, log: r.log, config: env.Config(), file: file, state: new(upstream)}
	defer s.conn.close()
	if err := s.request(ctx, &profile{master: true}, remoteLog{}, 0); err != nil {
		return err
	}
	return untilFirst(ctx, s.conn.close, s.sendHeartbeats, func(ctx context.Context) error { return s.receive(ctx, unlimited) })
}

func (r *syncRig) readAcks() {
	in := bufio.NewReader(r.socket)
	for end, err := r.protocol.readAck(in); err == nil; end, err = r.protocol.readAck(in) {
		if synced := r.log.synced.Load(); int64(end) > synced {
			r.t.Errorf("the slave acknowledges offset %d, and has synced up to %d", end, synced)
		}
		r.acked.Store(int64(end))
	}
}

// send sends frames of one size in one write.
func (r *syncRig) send(frames, size int) {
	var stream []byte
	for range frames {
		stream = r.protocol.appendHeader(stream, header{at: r.sent, size: int32(size), epoch: Epoch{Number: 1}})
		stream, r.sent = append(stream, make([]byte, size)...), r.sent+offset(size)
	}
	if _, err := r.socket.Write(stream); err != nil {
		r.t.Fatal(err)
	}
}

func (r *syncRig) wantAcked(want offset) {
	r.t.Helper()
	time.Sleep(3 * syncTime)
	if got := offset(r.acked.Load()); got != want {
		r.t.Errorf("the slave has acknowledged offset %d, want %d", got, want)
	}
}

func TestSlaveAcknowledgesOnlyWhatItHasSynced(t *testing.T) {
	for _, c := range []struct {
		unsynced     offset
		frames, size int
	}{
		{frames: 1, size: 100},
		{unsynced: 50, frames: 1, size: 100},  // the first ack says where the log ends
		{frames: 20, size: 100},               // they share an ack
		{frames: 30, size: maxUnacked/10 + 1}, // an ack is due while more frames wait
		{frames: 1, size: receiveBuffer + 1},  // one frame takes several appends
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			withSyncRig(t, c.unsynced, func(r *syncRig) {
				r.wantAcked(c.unsynced)
				r.send(c.frames, c.size)
				r.send(1, 10) // it arrives during a sync
				r.send(1, 0)  // the master's heartbeat
				r.wantAcked(r.sent)
			})
		})
	}
}

func TestSlaveAcknowledgesNothingAfterAFailedSync(t *testing.T) {
	withSyncRig(t, 0, func(r *syncRig) {
		r.send(1, 100)
		r.wantAcked(100)
		r.log.isBroken.Store(true)
		r.send(1, 100)
		r.wantAcked(100)
		select {
		case err := <-r.ended:
			if !errors.Is(err, errSyncFails) {
				r.t.Errorf("the slave stops with %v", err)
			}
		default:
			r.t.Error("the slave keeps following")
		}
	})
}
