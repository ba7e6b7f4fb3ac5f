package replica

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// confirmInterval is how soon an idle slave learns of a new confirm offset.
	confirmInterval = 50 * time.Millisecond
	// sendBuffer is how much of the log goes out with one write when the slave is behind.
	sendBuffer = 256 << 10
)

// A sender sends the log over one connection and reads the acknowledgements.
type sender struct {
	conn    *conn
	dialect dialect
	log     Log
	config  *Config
	epochs  epochs // fixed, because a new epoch closes the connection
	quorum  *Quorum
	slave   *slave

	mu       sync.Mutex // held while frames are written
	heads    []byte
	parts    net.Buffers
	lastTime time.Time
	lastHead header
}

// greet answers a slave up to its first report, which it returns.
func (s *sender) greet() (end offset, err error) {
	in := s.conn.in
	if s.dialect == classic {
		arrived, _ := in.Peek(in.Buffered())
		if _, ok := parseHello(arrived); ok {
			return 0, errOtherDialect
		}
		return classic.readReport(in)
	}
	if !helloFollows(in) {
		return 0, errOtherDialect
	}
	for answered := false; helloFollows(in); answered = true { // Java repeats it if the answer is slow
		if s.slave.hello, err = readHello(in); err == nil && !answered {
			err = s.conn.write(appendWelcome(nil, endOf(s.log), s.epochs))
		}
		if err != nil {
			return 0, err
		}
	}
	return controlled.readReport(in)
}

func (s *sender) run(ctx context.Context) error {
	s.slave.sent.Store(int64(s.slave.start))
	s.quorum.add(s.slave)
	defer s.quorum.remove(s.slave)
	if err := s.write(nil); err != nil {
		return err
	}
	return untilFirst(ctx, s.conn.close, s.sendLog, s.sendHeartbeats, s.readReports, s.keepReviewing)
}

func (s *sender) sendLog(ctx context.Context) (err error) {
	size := min(max(s.config.BatchSize, 1<<10), maxFrame)
	buf := make([]byte, max(sendBuffer/size, 1)*size)
	var frames [][]byte
	for {
		at := offset(s.slave.sent.Load())
		if err := s.log.Wait(ctx, at); err != nil {
			return err
		}
		if endOf(s.log)-at < offset(size) {
			runtime.Gosched() // puts that are ready to run then share the frame and its report
		}
		if frames, err = s.readFrames(frames[:0], at, buf, size); len(frames) == 0 && err != nil {
			return err // otherwise the next round meets the error
		}
		if err := s.write(frames...); err != nil {
			return err
		}
	}
}

// readFrames reads the log from at on, as far as buf has room, and appends it to frames
// in pieces of about size bytes. No piece reaches into the next epoch.
func (s *sender) readFrames(frames [][]byte, at offset, buf []byte, size int) ([][]byte, error) {
	for ; len(buf) > 0; buf = buf[size:] {
		data, err := s.log.Read(at, buf[:size:size])
		if err != nil {
			return frames, fmt.Errorf("read the log at %d: %w", at, err)
		}
		last := len(data) == 0 || len(data) > size // a large record has a buffer of its own
		for len(data) > 0 {
			_, epochEnd := s.epochs.at(at)
			n := min(offset(len(data)), maxFrame, epochEnd-at)
			frames, at, data = append(frames, data[:n]), at+n, data[n:]
		}
		if last {
			break
		}
	}
	return frames, nil
}

// write sends the next bytes of the log with one system call. An empty frame is a heartbeat.
func (s *sender) write(frames ...[]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastTime, s.heads, s.parts = time.Now(), s.heads[:0], s.parts[:0]
	for _, data := range frames {
		h := header{at: offset(s.slave.sent.Load()), size: int32(len(data))}
		if s.dialect == controlled {
			h.epoch, _ = s.epochs.at(h.at)
			h.confirm = s.quorum.confirmed()
		}
		s.slave.sent.Add(int64(len(data))) // first, because the report may come before the write returns
		s.slave.rate.add(s.lastTime, len(data))
		from := len(s.heads)
		s.heads, s.lastHead = s.dialect.appendHeader(s.heads, h), h
		s.parts = append(s.parts, s.heads[from:], data)
	}
	parts := s.parts // WriteTo consumes its receiver
	_, err := parts.WriteTo(s.conn.socket)
	return err
}

func (s *sender) sendHeartbeats(ctx context.Context) error {
	for base.Sleep(ctx, confirmInterval) {
		s.mu.Lock()
		due := time.Since(s.lastTime) >= s.config.Heartbeat || s.dialect == controlled && s.lastHead.confirm != s.quorum.confirmed()
		s.mu.Unlock()
		if due {
			if err := s.write(nil); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// keepReviewing lets the quorum notice a late slave. It does not take s.mu, which stays
// locked for as long as the slave reads nothing.
func (s *sender) keepReviewing(ctx context.Context) error {
	for base.Sleep(ctx, confirmInterval) {
		s.quorum.review()
	}
	return ctx.Err()
}

// readReports counts acknowledgements. Only bytes that this connection carried can be acknowledged.
func (s *sender) readReports(context.Context) error {
	for last := s.slave.acked; ; {
		end, err := s.dialect.readReport(s.conn.in)
		if err != nil {
			return err
		}
		if end == last {
			continue
		}
		if from, to := max(last, s.slave.start), offset(s.slave.sent.Load()); end < from || end > to {
			return fmt.Errorf("it acknowledges position %d, but was sent %d to %d", end, from, to)
		}
		last = end
		s.quorum.acknowledge(s.slave, end)
	}
}
