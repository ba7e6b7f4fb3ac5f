package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Scrub is the state of scrubbing: the pass that is running or, between
// passes, the last one. Times are in ms, 0 for never.
type Scrub struct {
	Running     bool   `json:"-"`
	Passes      int64  `json:"passes"`    // completed since the store was opened
	Started     int64  `json:"started"`   // of this pass
	Completed   int64  `json:"completed"` // the last pass that came to its end, whenever that was
	Bytes       int64  `json:"bytes"`     // read in this pass
	Records     int64  `json:"records"`   // verified in this pass
	Findings    int64  `json:"findings"`  // in this pass
	LastFinding string `json:"lastFinding,omitempty"`
}

// scrubFileName holds a Scrub for other processes, such as "store info".
// Nothing depends on it.
const scrubFileName = "scrub.json"

// scrubbing guards the Scrub of a store.
type scrubbing struct {
	pass sync.Mutex // one pass at a time

	mu    sync.Mutex
	state Scrub
}

func (c *scrubbing) now() Scrub {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *scrubbing) change(f func(*Scrub)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.state)
}

// runScrub makes passes until ctx ends.
func (s *Store) runScrub(ctx context.Context) {
	for {
		if _, err := s.Scrub(ctx); err != nil && ctx.Err() == nil {
			s.opts.Logger.Error("scrub did not come to its end", "err", err)
		}
		if !base.Sleep(ctx, s.opts.ScrubInterval) {
			return
		}
	}
}

// Scrub reads what does not change any more and verifies it: the records of
// all log files but the newest, the units that queues have for them, and the
// index files but the newest, against the records and in themselves. Each thing
// that is wrong is reported through Events.Damage, the logger and Stats, and
// changes nothing, except that a broker has a corrupt consume queue rebuilt. It reads at most
// Options.ScrubRate bytes a second (0: as fast as it goes) and holds no lock
// that others wait for. One pass runs at a time. The error says why the pass
// ended early; findings are not errors. A replica also restores the corrupt
// records that it finds; see Replication.RestoreFrom.
//
// With ScrubRate set the store makes such passes by itself.
func (s *Store) Scrub(ctx context.Context) (Scrub, error) {
	if s.closed.Load() {
		return Scrub{}, ErrClosed
	}
	s.scrubbing.pass.Lock()
	defer s.scrubbing.pass.Unlock()
	s.scrubbing.change(func(c *Scrub) {
		*c = Scrub{Running: true, Started: s.opts.Now(), Passes: c.Passes, Completed: c.Completed}
	})
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p := scrubPass{s: s, ctx: ctx, stop: stop, queues: make(map[base.Queue]*consumequeue.Cursor), began: time.Now()}
	err := p.run()
	s.scrubbing.change(func(c *Scrub) {
		c.Running, c.Bytes = false, p.read
		if err == nil {
			c.Passes++
			c.Completed = s.opts.Now()
		}
	})
	state := s.scrubbing.now()
	if err == nil {
		s.opts.Logger.Info("scrubbed", "bytes", state.Bytes, "records", state.Records, "findings", state.Findings)
		err = s.saveScrub(state)
	}
	return state, err
}

// saveScrub writes the state to scrubFileName.
func (s *Store) saveScrub(state Scrub) error {
	if s.opts.ReadOnly || s.failure() != nil {
		return nil
	}
	data, err := json.Marshal(state)
	if err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(s.fs, filepath.Join(s.dir, scrubFileName), append(data, '\n')); err != nil {
		return fmt.Errorf("note the outcome of the scrub: %w", err)
	}
	return nil
}

// loadScrub reads the outcome of the last pass before this opening.
// A file that cannot be read counts as none.
func (s *Store) loadScrub() {
	data, err := vfs.ReadFile(s.fs, filepath.Join(s.dir, scrubFileName), 1<<16)
	var state Scrub
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return
	case err == nil:
		err = json.Unmarshal(data, &state)
	}
	if err != nil {
		s.opts.Logger.Warn("outcome of the last scrub", "err", err)
		return
	}
	state.Passes = 0
	s.scrubbing.change(func(c *Scrub) { *c = state })
}

// scrubPass is one pass. The checker reads log and index; the units come from the
// open queues, because the newest of them are not in their files yet.
type scrubPass struct {
	s      *Store
	ctx    context.Context // of the call that the pass serves; ends when the store closes
	stop   context.CancelFunc
	began  time.Time
	read   int64 // bytes
	unpaid int64 // of them, not yet made up for by a pause
	saved  int64 // findings that scrubFileName holds
	queues map[base.Queue]*consumequeue.Cursor
}

const (
	// scrubStep is how much is read between two looks at the clock.
	scrubStep = 64 << 10
	// maxScrubReports bounds what one pass reports one by one; it continues
	// counting.
	maxScrubReports = 1000
	// maxScrubQueues bounds the queues whose units are kept at hand.
	maxScrubQueues = 1024
)

func (p *scrubPass) run() error {
	s, verify := p.s, p.s.readCheck()
	verify.PropertyCRC = true
	checker := check.NewScrubber(p.ctx, pacedFS{vfs.Patient(s.fs, p.ctx.Done()), p.pace}, verify)
	if s.index != nil {
		complete := s.index.Degraded() == nil
		for files := s.index.Files(); len(files) > 1 && p.err() == nil; files = files[1:] {
			p.report(checker.IndexFile(files[0].Path, files[0].Geometry, complete))
			p.saveFindings()
		}
	}
	// The files are listed anew for each: retention removes some, others fill up.
	for at := s.log.Min(); p.err() == nil; {
		files := s.log.Files()
		i := slices.IndexFunc(files, func(f commitlog.FileInfo) bool { return f.End > at })
		if i < 0 || i == len(files)-1 || files[i].End > min(s.dispatcher.To(), s.log.Confirmed()) {
			break
		}
		at = files[i].End
		damage := checker.LogFile(files[i].Path, int64(files[i].Start), int64(at), s.log.Protected(), p.record)
		for _, err := range damage {
			p.report(err)
		}
		if len(damage) > 0 {
			s.restorer.RestoreRange(p.ctx, files[i].Start, at)
		}
		p.saveFindings()
	}
	return p.err()
}

// err says why the pass may not continue, or nil.
func (p *scrubPass) err() error {
	if p.s.closed.Load() {
		p.stop()
		return ErrClosed
	}
	return p.ctx.Err()
}

// pace notes that n bytes are read and sleeps to keep to the rate.
func (p *scrubPass) pace(n int64) {
	p.read += n
	if p.unpaid += n; p.unpaid < scrubStep {
		return
	}
	p.unpaid = 0
	p.s.scrubbing.change(func(c *Scrub) { c.Bytes = p.read })
	if rate := p.s.opts.ScrubRate; p.err() == nil && rate > 0 {
		base.Sleep(p.ctx, time.Duration(float64(p.read)/float64(rate)*float64(time.Second))-time.Since(p.began))
	}
}

// pacedFS calls pace before each read.
type pacedFS struct {
	vfs.FS
	pace func(n int64)
}

func (p pacedFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := p.FS.Open(name, mode)
	return pacedFile{f, p.pace}, err
}

type pacedFile struct {
	vfs.File
	pace func(n int64)
}

func (f pacedFile) ReadAt(b []byte, off int64) (int, error) {
	f.pace(int64(len(b)))
	return f.File.ReadAt(b, off)
}

// report passes corruption on. err may be nil.
func (p *scrubPass) report(err error) {
	if err == nil || p.err() != nil { // a pass that ends early sees files in part
		return
	}
	err = fmt.Errorf("scrub: %w", err)
	p.s.scrubbing.change(func(c *Scrub) { c.Findings, c.LastFinding = c.Findings+1, err.Error() })
	if p.s.scrubbing.now().Findings > maxScrubReports {
		return
	}
	p.s.opts.Logger.Error("scrub found corruption", "err", err)
	if p.s.opts.Events.Damage != nil {
		p.s.opts.Events.Damage(err)
	}
}

// saveFindings saves the state if it has new findings: the end of the pass may be
// hours away.
func (p *scrubPass) saveFindings() {
	if state := p.s.scrubbing.now(); state.Findings > p.saved && p.err() == nil {
		p.saved = state.Findings
		if err := p.s.saveScrub(state); err != nil {
			p.s.opts.Logger.Warn("scrub", "err", err)
		}
	}
}

// record counts a valid record and verifies its unit.
func (p *scrubPass) record(v *message.View) {
	p.s.scrubbing.change(func(c *Scrub) { c.Records++ })
	key, off := base.Queue{Topic: v.Topic(), ID: v.QueueID}, v.QueueOffset
	// A removed topic has no queue, or a new one with fewer messages. The units
	// of a light queue point at records of other topics.
	q := p.s.queues.Get(key.Topic, key.ID)
	if q == nil || off < q.Min() || off >= q.Max() || !v.SysFlag.Queued() || message.IsLight(key.Topic) {
		return
	}
	r := p.queues[key]
	if r == nil || r.Queue != q || r.Next != off {
		if len(p.queues) >= maxScrubQueues {
			clear(p.queues)
		}
		r = &consumequeue.Cursor{Queue: q, Next: off}
		p.queues[key] = r
	}
	u, ok, err := r.Read()
	switch {
	case err != nil:
	case !ok || !p.fits(u, v):
		err = base.Corruptf(queueDir, int64(off)*consumequeue.UnitSize, "the unit is %+v, the record at %d has %d bytes", u.Unit, v.PhysicalOffset, v.Size)
	case hasWrongTags(q, u, v):
		_ = q.Discard(u) // the finding is reported in any case
		err = wrongTagsError(u, v)
	}
	isPassing := errors.Is(err, ErrNotFound) || errors.Is(err, consumequeue.ErrIncomplete) // it has expired, or is being rebuilt
	if err != nil && !isPassing && !base.IsShortage(err) {
		p.report(fmt.Errorf("consume queue %s/%d at offset %d: %w", key.Topic, key.ID, off, err))
	}
	p.pace(consumequeue.UnitSize)
}

// fits reports whether u is the unit of the record, or of another one with the
// same place: the offsets of a queue that was removed begin again.
func (p *scrubPass) fits(u consumequeue.Place, v *message.View) bool {
	if u.Physical == v.PhysicalOffset {
		return u.Size == v.Size
	}
	h, err := p.s.log.ReadHeader(u.Physical)
	if err != nil {
		return base.IsShortage(err) // a file that cannot be opened for now is not corrupted
	}
	hasSamePlace := h.QueueOffset == v.QueueOffset && h.QueueID == v.QueueID
	return u.Valid() && hasSamePlace && h.Size == u.Size
}
