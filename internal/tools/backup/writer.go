package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

var (
	errOvertaken = errors.New("another writer has added a restore point meanwhile; if that happens again, two brokers use this backup, and each needs its own")
	errLogCut    = errors.New("the end of the log was cut off while it was copied")
)

// busyBlocks is the number of new blocks above which a broker compresses quickly instead of well.
// Zstandard would take more processor time than the sends, and fall behind them.
const busyBlocks = 8

// A writer adds restore points to a backup, one at a time.
type writer struct {
	*Backup
	broker string
	epoch  int32
	id     string // the Writer of its restore points
	// inBroker says that the writer takes its processor time from a broker.
	inBroker bool
	// admit decides whether the writer may add to another one's restore point, and fork from
	// ancestor unless that is nil. Without admit it may add, but never forks.
	admit func(ctx context.Context, log logFiles, ancestor *Point) error
	// onDamage is told where a new record is corrupt. Unless it fails, the record is copied as it is.
	onDamage func(ctx context.Context, at int64) error

	head      *Point // the newest intact restore point; nil if there is none
	newest    int64  // the highest number of a manifest, even of a corrupt one
	headKnown bool
	ownHead   string // the id of the last restore point that this writer has added
	// run is the run to which the writer may add blocks, up to the last one that it has uploaded.
	// It belongs to head, or was begun for head's successor.
	run Run
	// boundary is the position of a record at or before the end of the last block that was uploaded.
	boundary int64
	// ends is the table of the queues' ends for a log that begins at endsAt.
	ends      Table
	endsAt    int64
	continued uint64 // store.Replication.Continued at that time

	uploader archiveUploader
	damaged  []part // of head
	// missing are the positions of blocks that head has lost, and that nobody repairs. The log is uploaded again from the first.
	missing []int64
}

// Added says what a new restore point has added to a backup.
type Added struct {
	Point *Point
	// Before is the restore point before it, or nil.
	Before  *Point
	LogFrom int64 // the log from here on is new
	Objects int64
	Bytes   int64
	// Damage describes the corrupt records among the new ones.
	Damage []string
	// Lacks names the archived messages that the restore point does not have.
	Lacks []string
}

// A draft is a restore point that is not written yet.
type draft struct {
	Point
	log  logFiles
	mark restoredMark // zero unless the store was restored
	// forks says that the log has lost the last record of head.
	forks bool
}

func (w *writer) loadHead(ctx context.Context) error {
	if w.headKnown {
		return nil
	}
	head, newest, err := w.newestReadable(ctx)
	if err != nil && !errors.Is(err, ErrEmpty) {
		return err
	}
	if head == nil || w.head == nil || head.ID != w.head.ID {
		w.run = Run{} // pruning may take its blocks now
	}
	if err := w.uploader.follow(ctx, w.Backup, head); err != nil {
		return err
	}
	w.head, w.newest, w.headKnown = head, newest, true
	return nil
}

// ownsHead reports whether this writer has added the newest restore point, even if the response was lost.
func (w *writer) ownsHead() bool {
	return w.head != nil && (w.head.ID == w.ownHead || w.id != "" && w.head.Writer == w.id)
}

// avoid keeps corrupt parts of head out of the next restore point, which then uploads their content again.
func (w *writer) avoid(damaged []part) {
	w.damaged, w.uploader.damaged = damaged, make(map[string][]offsets)
	if w.head == nil || len(damaged) == 0 {
		return
	}
	head := *w.head
	head.Tables = slices.Clone(head.Tables)
	for i, t := range head.Tables {
		if w.isDamaged(t.Frame) {
			head.Tables[i].SHA256 = "" // so the table counts as changed
		}
	}
	for _, d := range damaged {
		w.uploader.damaged[d.Object] = append(w.uploader.damaged[d.Object], d.offsets)
	}
	w.head, w.uploader.head = &head, &head
}

func (w *writer) isDamaged(f Frame) bool {
	return slices.ContainsFunc(w.damaged, func(d part) bool { return d.Frame == f })
}

// newDraft drafts a restore point of a store. end returns the end of its log and the position of the last record, or -1.
func (w *writer) newDraft(ctx context.Context, s *store.Store, end func() (end, last int64, err error)) (*draft, error) {
	o := s.Options()
	m := &draft{Point: Point{Shape: shapeOf(o), Broker: w.broker, Epoch: w.epoch, Writer: w.id}, log: logFilesOf(o)}
	var last int64
	var err error
	m.Tables, err = snapshotTables(o.FS, s.Dir(), w.head, func() (err error) {
		m.Time = o.Now()
		m.LogEnd, last, err = end()
		return err
	})
	if err != nil {
		return nil, err
	}
	if m.Last, err = m.log.record(last); err != nil {
		return nil, err
	}
	if m.Last.StoreTime > m.Time+clockSlack && m.Last.StoreTime <= o.Now() { // the process was held up, and the clock is right
		m.Time = m.Last.StoreTime
	}
	if m.mark, err = readRestoredMark(o.FS, s.Dir()); err != nil {
		return nil, err
	}
	m.Restored = m.mark.ID
	first, _ := s.Range()
	m.LogStart = int64(first)
	if h := w.head; h != nil && h.Shape.LogFileSize == m.Shape.LogFileSize {
		has, err := m.log.has(h.Last)
		if err != nil {
			return nil, err
		}
		m.forks = !has && !w.ownsHead() && h.Last.Hash != "" && h.Last.Position >= m.LogStart
		base.ReachedIf(m.forks, "backup-forks")
		// A new master may have older log than its predecessor had, which the backup does not need.
		// After a fork it does: the messages there were consumed, and the timers copied, only in the lost log.
		if !m.forks && h.LogStart <= m.LogEnd {
			m.LogStart = max(m.LogStart, h.LogStart)
		}
	}
	if err := w.findEnds(ctx, s, m.LogStart); err != nil {
		return nil, err
	}
	if m.LogStart > m.LogEnd {
		return nil, fmt.Errorf("the log at %d: %w", m.LogEnd, errExpired)
	}
	ends := w.ends
	if old := w.head.table(statefile.QueueEnds.Name); old != nil && old.SHA256 == ends.SHA256 {
		ends = *old
	}
	m.Tables = append(m.Tables, ends)
	return m, nil
}

// findEnds sets w.ends. The table holds as long as the log begins at start: a topic that is
// removed later has a removal within the log, which voids its ends. Only a deleted topic that
// comes back has ends which neither the table nor the log tells.
func (w *writer) findEnds(ctx context.Context, s *store.Store, start int64) error {
	continued := s.Replication().Continued()
	if w.ends.Name != "" && w.endsAt == start && w.continued == continued {
		return nil
	}
	at := message.PhysicalOffset(start)
	removed := s.Replication().Removals() // first, so that a removal in between voids the ends
	found, err := s.Replication().QueueEnds(ctx, at, at)
	if first, _ := s.Range(); first > at { // the queues have forgotten where they were
		return fmt.Errorf("the log at %d: %w", start, errExpired)
	}
	if err != nil {
		return err
	}
	ends := make([]queueends.End, len(found))
	for i, e := range found {
		ends[i] = queueends.End{Topic: e.Topic, QueueID: e.QueueID, Offset: e.Offset, Batch: e.Batch, Removal: removed[e.Topic]}
	}
	w.ends, w.endsAt, w.continued = newTable(statefile.QueueEnds.Name, queueends.Encode(ends)), start, continued
	return nil
}

// add writes a draft as the next restore point, unless valid fails just before the manifest is written.
func (w *writer) add(ctx context.Context, m *draft, valid func() error) (Added, error) {
	shared, err := w.follow(ctx, m)
	if err != nil {
		w.headKnown = false
		return Added{}, err
	}
	for _, at := range w.missing {
		if at >= m.LogStart {
			shared = min(shared, at)
		}
	}
	u := pointUpload{writer: w, draft: m, shared: shared}
	if err = u.blocks(ctx); err == nil {
		err = u.pack(ctx)
	}
	if err == nil {
		err = valid()
	}
	if err == nil && shared < m.LogEnd {
		err = m.checkLast()
	}
	if err == nil {
		err = u.manifest(ctx)
		w.headKnown = err == nil // the manifest may exist all the same
	}
	if errors.Is(err, objects.ErrExists) || errors.Is(err, errLogCut) {
		w.headKnown, w.run, w.boundary = false, Run{}, 0
	}
	if err != nil {
		return Added{}, err
	}
	added := Added{&m.Point, w.head, shared, u.objectCount.Load(), u.byteCount.Load(), u.damage, w.uploader.catalog.lacks()}
	w.head, w.newest, w.ownHead, w.uploader.head = &m.Point, m.Number, m.ID, &m.Point
	if len(m.Runs) == 0 || m.Runs[len(m.Runs)-1].Name != w.run.Name {
		w.run = Run{}
	}
	return added, nil
}

// checkLast fails if the log no longer has the draft's last record, unless that has expired.
func (m *draft) checkLast() error {
	if m.Last.Hash == "" {
		return nil
	}
	switch now, err := m.log.record(m.Last.Position); {
	case errors.Is(err, errExpired):
	case err != nil:
		return err
	case now != m.Last:
		return errLogCut
	}
	return nil
}

// A pointUpload is one attempt to write a draft.
type pointUpload struct {
	*writer
	*draft
	shared                 int64 // head has the log up to here
	damage                 []string
	objectCount, byteCount atomic.Int64
}

func (u *pointUpload) create(ctx context.Context, name string, data []byte) error {
	return counted{u.objects, &u.objectCount, &u.byteCount}.Create(ctx, name, data)
}

// blocks sets the draft's runs: head's as far as its log is shared, and then the writer's own.
func (u *pointUpload) blocks(ctx context.Context) error {
	from, to := u.LogStart, u.tailStart()
	if u.head != nil {
		kept, _ := u.blockAt(u.shared)
		for _, r := range u.head.Runs {
			if r.From, r.To = max(r.From, u.LogStart), min(r.To, kept); r.From == from && r.From < r.To {
				u.Runs, from = append(u.Runs, r), r.To
			}
		}
	}
	if from == to {
		return nil
	}
	if u.run.Name == "" || from < u.run.From || from > u.run.To {
		u.run = Run{u.runName(), from, from}
	}
	if err := u.extendRun(ctx, to); err != nil {
		return err
	}
	if n := len(u.Runs); n > 0 && u.Runs[n-1].Name == u.run.Name {
		u.Runs[n-1].To = to
	} else {
		u.Runs = append(u.Runs, Run{u.run.Name, from, to})
	}
	return nil
}

// extendRun uploads the blocks of the writer's run up to a position. After an error the run has
// grown as far as it has no hole, and the next attempt continues from there.
func (u *pointUpload) extendRun(ctx context.Context, to int64) error {
	var starts []int64
	for at := u.run.To; at < to; _, at = u.blockAt(at) {
		starts = append(starts, at)
	}
	// The blocks are read and checked in their order, and then compressed and sent side by side.
	var reading sync.Mutex
	var readErr error
	var boundaries []int64 // after each block that was read
	boundary := u.boundary
	readNext := func(buf *blockBuffers) (i int, err error) {
		reading.Lock()
		defer reading.Unlock()
		if i = len(boundaries); readErr == nil {
			from, to := u.blockAt(starts[i])
			boundary, readErr = u.read(ctx, buf, from, to, boundary)
			boundaries = append(boundaries, boundary)
		}
		return i, readErr
	}
	appendFrame := u.appendFrame
	if u.inBroker && len(starts) > busyBlocks {
		appendFrame = appendQuickFrame
	}
	done, progress := make([]bool, len(starts)), u.meter("copying the commit log", to-u.run.To, "bytes")
	err := base.Parallel(ctx, u.workers, len(starts), func(_, _ int) error {
		buf := blockPool.Get().(*blockBuffers)
		i, err := readNext(buf)
		if err != nil {
			return err
		}
		p := u.block(u.run, starts[i])
		buf.frame = appendFrame(slices.Grow(buf.frame[:0], int(maxFrameSize(p.To-p.From))), p.Object, buf.content)
		if err := u.create(ctx, p.Object, buf.frame); err != nil {
			return err // a request that has failed may still read the buffer
		}
		blockPool.Put(buf)
		done[i] = true
		progress(p.To - p.From)
		return nil
	})
	for i := 0; i < len(starts) && done[i]; i++ {
		_, u.run.To = u.blockAt(starts[i])
		u.boundary = boundaries[i]
	}
	return err
}

// pack sets the draft's tail, and uploads its new piece with the tables that have changed.
func (u *pointUpload) pack(ctx context.Context) error {
	var pack []byte
	add := func(content []byte) Frame {
		f := Frame{Object: u.packName(), Offset: int64(len(pack))}
		pack = u.appendFrame(pack, f.Object, content)
		f.Size = int64(len(pack)) - f.Offset
		return f
	}
	from := u.tailStart()
	if h := u.head; h != nil && u.shared == h.LogEnd && h.tailStart() == from {
		u.Tail, from = slices.Clone(h.Tail), u.shared
		if i := slices.IndexFunc(u.Tail, func(p Piece) bool { return u.isDamaged(p.Frame) }); i >= 0 {
			u.Tail, from = u.Tail[:i], u.Tail[i].From
		}
	}
	if from < u.LogEnd {
		// Each piece stays at least twice as long as the next, which keeps their number small.
		for n := len(u.Tail); n > 0 && from-u.Tail[n-1].From < 2*(u.LogEnd-from); n-- {
			u.Tail, from = u.Tail[:n-1], u.Tail[n-1].From
		}
		buf := blockPool.Get().(*blockBuffers)
		defer blockPool.Put(buf)
		boundary := from // a piece begins with a record, unless it is the first
		if len(u.Tail) == 0 {
			boundary = u.boundary
		}
		if _, err := u.read(ctx, buf, from, u.LogEnd, boundary); err != nil {
			return err
		}
		u.Tail = append(u.Tail, Piece{from, u.LogEnd, add(buf.content)})
	}
	for i := range u.Tables {
		if t := &u.Tables[i]; t.Object == "" {
			t.Frame, t.content = add(t.content), nil
		}
	}
	if len(pack) == 0 {
		return nil
	}
	return u.create(ctx, u.packName(), pack)
}

// manifest creates the manifest, with which the restore point exists.
func (u *pointUpload) manifest(ctx context.Context) error {
	if err := cmp.Or(u.checkLog(), u.checkTables()); err != nil {
		return fmt.Errorf("the manifest could not be read again: %w", err)
	}
	err := u.create(ctx, manifestName(u.Number), u.encodeManifest(&u.draft.Point))
	if err == nil {
		err = u.checkNumber(ctx)
	}
	if errors.Is(err, objects.ErrExists) {
		return fmt.Errorf("%w: %w", errOvertaken, err)
	}
	return err
}

// checkNumber fails with objects.ErrExists if the new manifest may have taken the number of a restore point
// that was pruned while this writer slept. Pruning would have deleted the predecessor first.
func (u *pointUpload) checkNumber(ctx context.Context) error {
	if u.head != nil {
		before, err := u.Backup.Point(ctx, u.head.Number)
		if err == nil && before.ID == u.head.ID || isDamage(err) { // a corrupt manifest has not been pruned
			return nil
		}
		if err != nil && !errors.Is(err, objects.ErrNotFound) {
			return err
		}
	}
	newest, err := u.newestNumber(ctx)
	if err == nil && newest != u.Number {
		return objects.ErrExists
	}
	if err != nil || u.head == nil {
		return err
	}
	// The restore point is the newest and has no predecessor, so somebody has emptied the location, or has
	// pruned up to this restore point just now. Only in the latter case are its objects there.
	for _, t := range u.Tables {
		if _, err := u.readPart(ctx, t.Frame, t.Length); isDamage(err) {
			return cmp.Or(u.objects.Delete(ctx, manifestName(u.Number)), fmt.Errorf("the backup has been deleted, and begins anew: %w", err))
		} else if err != nil {
			return err
		}
	}
	return nil
}
