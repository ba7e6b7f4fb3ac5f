package replica

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/settings"
)

// A recordLog reads as the store does: whole records, and a new buffer for a large one.
type recordLog struct {
	Log
	bytes []byte
	ends  []offset // of the records
	bad   offset   // reading fails from here on
}

var errBadSector = errors.New("bad sector")

func (l *recordLog) Range() (first, end offset)       { return 0, offset(len(l.bytes)) }
func (*recordLog) Wait(context.Context, offset) error { return nil }

func (l *recordLog) Read(at offset, buf []byte) ([]byte, error) {
	if at >= l.bad {
		return nil, errBadSector
	}
	to := at
	for _, end := range l.ends {
		if end > at && (to == at || end-at <= offset(cap(buf))) {
			to = end
		}
	}
	return append(buf[:0], l.bytes[at:to]...), nil
}

// Frames that share a write keep their size and epoch, and an error loses none before it.
func TestSenderGathersFrames(t *testing.T) {
	const frameSize = 4 << 10
	source := rand.NewChaCha8([32]byte{})
	rng, log := rand.New(source), new(recordLog)
	for i := range 2000 {
		record := make([]byte, 100+rng.IntN(900))
		if i%700 == 699 {
			record = make([]byte, 3*frameSize)
		}
		source.Read(record)
		log.bytes = append(log.bytes, record...)
		log.ends = append(log.ends, offset(len(log.bytes)))
	}
	log.bad = log.ends[1900]
	list := epochs{{1, 0}, {2, log.ends[100]}, {5, log.ends[101]}}
	ours, theirs := net.Pipe()
	cfg := &Config{Settings: settings.HATransferBatchSize.With(new(settings.Values), frameSize)}
	s := &sender{conn: &conn{socket: ours}, protocol: controlled, log: log, config: cfg, epochs: list, quorum: &Quorum{log: log}, slave: new(slave)}
	failed := make(chan error, 1)
	go func() {
		failed <- s.sendLog(t.Context())
		ours.Close()
	}()

	var got []byte
	in := bufio.NewReader(theirs)
	for h, err := controlled.readHeader(in); err == nil; h, err = controlled.readHeader(in) {
		epoch, epochEnd := list.at(h.at)
		if h.at != offset(len(got)) || h.epoch != epoch || h.at+offset(h.size) > epochEnd || h.size > frameSize && h.size != 3*frameSize {
			t.Errorf("frame %+v after %d bytes", h, len(got))
		}
		got = append(got, make([]byte, h.size)...)
		if _, err := io.ReadFull(in, got[len(got)-int(h.size):]); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-failed; !errors.Is(err, errBadSector) || offset(len(got)) < log.bad || !bytes.HasPrefix(log.bytes, got) {
		t.Errorf("%d bytes of %d arrived, equal: %v; then: %v", len(got), log.bad, bytes.HasPrefix(log.bytes, got), err)
	}
}

func (*recordLog) Confirm(offset)     {}
func (l *recordLog) Readable() offset { return endOf(l) }

// A slave whose disk hangs reads nothing, but its heartbeats keep the connection open.
func TestSlaveThatStopsReadingLeavesTheSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const patience = 10 * time.Second
		log := &recordLog{bytes: make([]byte, 100), ends: []offset{100}, bad: unlimited}
		v := settings.HAMaxLag.With(new(settings.Values), 3*confirmInterval)
		v = settings.HAHeartbeat.With(settings.HAMaxSilence.With(v, patience), patience)
		cfg := &Config{Settings: v, Replicas: 1}
		q := newControlledQuorum(log, func() *Config { return cfg }, 1, nil)
		ours, theirs := net.Pipe()
		s := &sender{
			conn: newConn(t.Context(), ours, 512, patience), protocol: controlled, log: log, config: cfg, epochs: epochs{{1, 0}},
			quorum: q, slave: &slave{handshake: handshake{id: 2}, keepsUp: true},
		}
		ended := make(chan error)
		go func() { ended <- s.run(t.Context()) }()
		defer func() { theirs.Close(); <-ended }()
		if _, err := io.ReadFull(theirs, make([]byte, len(controlled.appendHeader(nil, header{}))+1)); err != nil {
			t.Fatal(err)
		}
		keepsUp := func() bool {
			q.mu.Lock()
			defer q.mu.Unlock()
			return s.slave.keepsUp
		}
		for began := time.Now(); keepsUp(); time.Sleep(confirmInterval) {
			if _, err := theirs.Write(controlled.appendAck(nil, 0)); err != nil || time.Since(began) > patience {
				t.Fatalf("the slave still counts as keeping up; its heartbeat: %v", err)
			}
		}
	})
}
