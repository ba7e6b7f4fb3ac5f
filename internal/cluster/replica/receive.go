package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	receiveBuffer = 512 << 10
	// maxUnreported is after how many bytes a slave reports although more are waiting.
	maxUnreported = 1 << 20
)

// A receiver appends what one connection brings to the log.
type receiver struct {
	conn    *conn
	dialect dialect
	log     Log
	config  *Config
	file    *epochFile
	state   *upstream

	epochs epochs // of the sender
	next   offset // where the next frame must begin
	border offset // where a record of the sender is known to end, or 0

	// vouched, unless nil, is set when the sender's confirm offset reaches shown.
	vouched *atomic.Bool
	shown   offset

	mu       sync.Mutex // held while a report is written
	reported offset
	frame    []byte
}

// connect opens the stream of another broker. The caller closes the receiver's conn.
func (n *Node) connect(ctx context.Context, haAddr string, h hello) (*receiver, error) {
	dialing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	socket, err := n.env.Dial(dialing, "tcp", haAddr)
	if err != nil {
		return nil, err
	}
	r := &receiver{dialect: n.dialect, log: n.env.Log, config: n.env.Config(), file: &n.epochs, state: &n.upstream}
	r.conn = newConn(ctx, socket, receiveBuffer, r.config.MaxSilence)
	if n.dialect == controlled {
		if err = r.conn.write(appendHello(nil, h)); err == nil {
			r.epochs, err = readWelcome(r.conn.in)
		}
		if err != nil {
			r.conn.close()
			return nil, fmt.Errorf("handshake with %s, whose log may tell more: %w", haAddr, err)
		}
	}
	return r, nil
}

// request asks for the log behind the own end, or from start if the own log is empty.
func (r *receiver) request(ctx context.Context, from *profile, theirs remoteLog, start offset) error {
	if theirs.end > start && (from.master || !theirs.java) { // the log of a Java slave may end inside a record
		r.border = theirs.end
	}
	if !isEmpty(r.log) {
		r.next = endOf(r.log)
		return r.acknowledge(ctx)
	}
	r.next = start
	if start == 0 && theirs.end > 0 && theirs.java && r.dialect == classic {
		// Java answers position 0 with its last file only. The first byte of a log is
		// the top byte of a size, which is 0.
		if err := r.log.Append(0, []byte{0}); err != nil {
			return err
		}
		r.next = 1
	}
	return r.report(r.next)
}

// receive appends frames until the stream has reached a position.
func (r *receiver) receive(ctx context.Context, until offset) error {
	for acknowledged := r.next; r.next < until; {
		h, err := r.dialect.readHeader(r.conn.in)
		if err != nil {
			return err
		}
		if err := r.store(h); err != nil {
			return err
		}
		if r.border > 0 && r.next >= r.border {
			// The log would wait for the rest of such a record, perhaps for ever.
			if end := endOf(r.log); end < r.border {
				return fmt.Errorf("the source's record at %d has a damaged size: it reaches beyond the end of that log at %d", end, r.border)
			}
			r.border = 0
		}
		if r.next > acknowledged && (r.conn.in.Buffered() == 0 || r.next-acknowledged >= maxUnreported) {
			if err := r.acknowledge(ctx); err != nil {
				return err
			}
			acknowledged = r.next
		}
	}
	return nil
}

// store reads the bytes of a frame into the log.
func (r *receiver) store(h header) error {
	if h.at != r.next {
		return fmt.Errorf("a frame begins at %d instead of %d", h.at, r.next)
	}
	for r.next-h.at < offset(h.size) {
		data, err := r.nextBytes(&h)
		if err != nil {
			return err
		}
		if err := r.log.Append(r.next, data); err != nil {
			return fmt.Errorf("append at %d: %w", r.next, err)
		}
		r.next += offset(len(data))
	}
	r.state.received.add(time.Now(), int(h.size))
	if r.dialect == classic {
		return nil
	}
	end := endOf(r.log)
	r.state.confirm.Store(int64(min(h.confirm, end)))
	r.log.Confirm(min(h.confirm, end))
	if r.vouched != nil && h.confirm >= r.shown {
		r.vouched.Store(true)
	}
	// Java names an epoch one frame early, so the file gets it when the log has reached it.
	r.epochs = r.epochs.with(h.epoch)
	if reached := r.epochs.upTo(end); reached.last() != r.file.get().last() || h.size == 0 {
		return r.file.set(reached)
	}
	return nil
}

// nextBytes returns the bytes of a frame from r.next on, as many as the buffer holds.
// Frames that have arrived together become one, because a long append costs less.
func (r *receiver) nextBytes(h *header) ([]byte, error) {
	left := int(h.size) - int(r.next-h.at)
	if r.next > h.at || left > receiveBuffer {
		return take(r.conn.in, min(left, receiveBuffer))
	}
	if _, err := r.conn.in.Peek(left); err != nil {
		return nil, err
	}
	b, _ := r.conn.in.Peek(r.conn.in.Buffered()) // cannot fail
	_, err := r.conn.in.Discard(r.dialect.join(h, b))
	return b[:h.size], err
}

// acknowledge reports the end of the last whole record.
func (r *receiver) acknowledge(ctx context.Context) error {
	if r.log.SyncFlush() {
		if err := r.log.Flush(ctx); err != nil {
			return err
		}
	}
	return r.report(min(endOf(r.log), r.next))
}

// report sends end, or the last report again if that was larger.
func (r *receiver) report(end offset) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reported = max(r.reported, end)
	r.frame = r.dialect.appendReport(r.frame[:0], r.reported)
	r.state.lastReport.Store(time.Now().UnixMilli())
	return r.conn.write(r.frame)
}

func (r *receiver) sendHeartbeats(ctx context.Context) error {
	for base.Sleep(ctx, r.config.Heartbeat) {
		if err := r.report(0); err != nil {
			return err
		}
	}
	return ctx.Err()
}
