package inspect

import (
	"cmp"
	"context"
	"errors"
	"math"
	"runtime"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// ScanOptions say what Scan looks for and what becomes of it.
type ScanOptions struct {
	Filter Filter
	// From is a position of the log: what lies before it is passed over. It is
	// the start of a record, or 0.
	From int64
	// LogOnly reads the log and uses neither queues nor index.
	LogOnly bool

	// Format appends what is to be kept of a message to dst. It is called by
	// several goroutines. v is valid during the call. An error ends the scan.
	Format func(dst []byte, v *message.View) ([]byte, error)
	// Take gets what Format made, in the order of the log. An error ends the
	// scan; ErrEnough ends it without an error.
	Take func(Found) error
	// Damage gets the ranges of the log without valid records, in order. It may be nil.
	Damage func(Damage)
	// Progress gets how many bytes of about total were passed. It may be nil.
	Progress func(done, total int64)
}

// ErrEnough ends a scan without an error.
var ErrEnough = errors.New("enough was found")

// Found is a run of messages: what Format appended for each of them. The slices
// are valid during the call.
type Found struct {
	Data []byte
	Ends []int // of each message in Data
	// Next is a position behind all of them from which a scan continues.
	Next int64
	// Nexts are the positions behind each of them.
	Nexts []int64
}

// ScanResult is how a scan went.
type ScanResult struct {
	Messages int64 // chosen
	Records  int64 // looked at
	Damaged  int64 // ranges that were passed over
	Unopened int64 // bodies that are compressed and could not be opened
	End      int64 // of the log, or where the scan stopped
	// TailReason is why the log ends there: what stands behind is no valid
	// record. Empty: zeros, or the scan did not come so far.
	TailReason string
	// By is what led to the messages: "log", "queues" or "index".
	By string
}

// Scan looks for messages.
func (s *Store) Scan(ctx context.Context, o ScanOptions) (ScanResult, error) {
	if o.Damage == nil {
		o.Damage = func(Damage) {}
	}
	to := int64(math.MaxInt64)
	if s.held {
		// What is written meanwhile is not followed, or it might never end.
		end, err := s.writtenTo(ctx)
		if err != nil {
			return ScanResult{}, err
		}
		to = end
	}
	steps, by, err := s.plan(ctx, &o, to)
	if err != nil {
		return ScanResult{}, err
	}
	res := ScanResult{By: by}
	sc := &scan{s: s, o: &o, res: &res}
	err = sc.run(ctx, steps)
	switch {
	case err == errWrongPointer:
		// Everything before that position has been dealt with.
		res.By = "log"
		err = sc.run(ctx, s.inWindow(&o, []step{{from: sc.followedTo, to: to}}))
	case err == nil && res.Messages == 0 && res.By != "log":
		// What is not there is only certain when the log was read.
		res.By = "log"
		err = sc.run(ctx, s.inWindow(&o, []step{{from: o.From, to: to}}))
	}
	if errors.Is(err, ErrEnough) {
		err = nil
	}
	return res, err
}

// errWrongPointer says that a queue or the index does not fit the log.
var errWrongPointer = errors.New("a unit or index entry does not fit its record")

// step is a part of a scan: a range of the log, or positions of records.
type step struct {
	from, to int64
	records  []pointer // rising; not nil: these only

	// A step that is repeated after errDamagedRun has the history at from, and
	// checks the records up to checkTo while it reads.
	history logwalk.History
	checkTo int64
}

// pointer is what a queue or the index says about a record.
type pointer struct {
	phy  int64
	slot int64 // queue offset; -1: not known
	size int32 // 0: not known
	id   int32 // queue id
}

// pointerCost is what a record is taken to cost that is read alone, in bytes
// that could be read in a row meanwhile.
const pointerCost = 16 << 10

// cost is about how many bytes are read.
func (s *Store) cost(steps []step, end int64) (n int64) {
	for _, st := range steps {
		if st.records != nil {
			n += int64(len(st.records)) * pointerCost
		} else {
			n += max(min(st.to, end)-max(st.from, s.Min()), 0)
		}
	}
	return n
}

// scan is a Scan under way.
type scan struct {
	s   *Store
	o   *ScanOptions
	res *ScanResult

	done, total int64
	followedTo  int64 // behind the last record that a pointer led to
}

// job is a piece of work: a run of records, or positions to read. A worker
// fills in the rest.
type job struct {
	steps    []step          // the rest of the scan, from this job's step on
	at       int64           // position of run
	history  logwalk.History // at that position
	run      []byte          // records back to back
	checked  bool            // their checksums have been verified
	damage   *Damage         // follows them
	pointers []pointer
	resume   int64 // where a scan of the log would continue if a pointer is wrong
	passed   int64 // what it counts for progress

	out      []byte
	ends     []int
	nexts    []int64
	records  int64
	unopened int64
	err      error
	ready    chan struct{}
}

// jobsAhead is how many jobs are under way for each worker.
const jobsAhead = 2

// errDamagedRun is a worker's finding that a run holds an invalid record, so
// that the size fields which the feeder has followed may be wrong.
var errDamagedRun = errors.New("corrupt record")

// checkAhead is how far behind corruption the feeder checks records itself.
const checkAhead = 16 << 20

// run takes the steps one after the other.
func (sc *scan) run(ctx context.Context, steps []step) (err error) {
	if sc.o.Progress != nil {
		sc.done, sc.total = 0, sc.s.cost(steps, sc.s.usedEnd())
	}
	for len(steps) > 0 {
		steps, err = sc.pass(ctx, steps)
	}
	return err
}

// pass has one goroutine read ahead and others look at records, and hands out
// what they find in order. At a corrupt run it returns the steps that remain.
func (sc *scan) pass(ctx context.Context, steps []step) (rest []step, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel() // before group.Wait: it ends the reading ahead
	workers := min(runtime.GOMAXPROCS(0), 8)
	n := workers * (1 + jobsAhead)
	free := make(chan *job, n)
	for range n {
		free <- &job{}
	}
	work, order := make(chan *job, n), make(chan *job, n)
	f := &feeder{s: sc.s, ctx: ctx, free: free, work: work, order: order, steps: steps}
	group.Go(f.feed)
	for range workers {
		group.Go(func() {
			w := &worker{sc: sc, m: newMatcher(&sc.o.Filter), log: sc.s.reader(0, messages)}
			defer w.log.Close()
			for j := range work {
				w.do(j)
				close(j.ready)
			}
		})
	}
	for j := range order {
		select {
		case <-j.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if j.err == errDamagedRun {
			again := step{from: j.at, to: j.steps[0].to, history: j.history, checkTo: j.at + checkAhead}
			return append([]step{again}, j.steps[1:]...), nil
		}
		if err := sc.take(j); err != nil {
			return nil, err
		}
		free <- j // never full: there are as many as it holds
	}
	sc.res.End, sc.res.TailReason = f.end, f.reason
	return nil, ctx.Err()
}

// take passes on what a job found.
func (sc *scan) take(j *job) error {
	sc.res.Records += j.records
	sc.res.Unopened += j.unopened
	sc.followedTo = max(sc.followedTo, j.resume)
	if len(j.ends) > 0 {
		sc.res.Messages += int64(len(j.ends))
		if err := sc.o.Take(Found{j.out, j.ends, j.nexts[len(j.nexts)-1], j.nexts}); err != nil {
			return err
		}
	}
	if j.damage != nil {
		sc.res.Damaged++
		sc.o.Damage(*j.damage)
	}
	sc.done += j.passed
	if sc.o.Progress != nil {
		sc.o.Progress(min(sc.done, sc.total), sc.total)
	}
	return j.err
}

// feeder is the goroutine that reads ahead. It stops when ctx ends.
type feeder struct {
	s                 *Store
	ctx               context.Context
	free, work, order chan *job
	steps             []step // the current one and those behind it
	end               int64
	reason            string
}

func (f *feeder) feed() {
	defer close(f.order)
	defer close(f.work)
	for ; len(f.steps) > 0; f.steps = f.steps[1:] {
		if st := f.steps[0]; st.records != nil {
			f.pointers(st)
		} else {
			f.log(st)
		}
	}
}

// job returns an empty job, nil when ctx has ended.
func (f *feeder) job() *job {
	select {
	case j := <-f.free:
		*j = job{steps: f.steps, run: j.run[:0], out: j.out[:0], ends: j.ends[:0], nexts: j.nexts[:0], ready: make(chan struct{})}
		return j
	case <-f.ctx.Done():
		return nil
	}
}

// send passes a job on. Both channels have room for all jobs.
func (f *feeder) send(j *job) {
	f.work <- j
	f.order <- j
}

// log cuts a range of the log into jobs.
func (f *feeder) log(st step) {
	r := f.s.reader(st.from, messages)
	defer r.Close()
	r.History, f.reason = st.history, ""
	for r.Pos < st.to {
		j := f.job()
		if j == nil {
			return
		}
		j.at, j.history = r.Pos, r.History
		if r.Pos >= st.checkTo && r.Enter(r.Pos) == nil {
			j.run = r.Run(slices.Grow(j.run, readAhead)[:min(readAhead, st.to-r.Pos)])
		}
		j.checked = len(j.run) == 0
		for more := j.checked; more; {
			it := r.Next(f.ctx)
			switch it.Kind {
			case logwalk.Record:
				j.run = append(j.run, r.View.Record()...)
			case logwalk.Damage:
				j.damage = &Damage{f.s.logPath(it.From), it.From, it.To, cmp.Or(r.why(it), "zeros")}
				st.checkTo = it.To + checkAhead
			case logwalk.End, logwalk.Failed:
				f.reason, st.to = r.why(it), it.From
			}
			more = it.Kind == logwalk.Record && it.To < st.to && len(j.run) < readAhead
		}
		j.passed = r.Pos - j.at
		f.send(j)
	}
	f.end = r.Pos
}

// pointersAtOnce is how many records a job reads one by one.
const pointersAtOnce = 64

func (f *feeder) pointers(st step) {
	f.end = st.from
	for list := range slices.Chunk(st.records, pointersAtOnce) {
		j := f.job()
		if j == nil {
			return
		}
		j.pointers, j.resume, j.passed = list, st.from, int64(len(list))*pointerCost
		f.end = list[len(list)-1].phy + 1
		f.send(j)
	}
}

// worker looks at records.
type worker struct {
	sc  *scan
	m   *matcher
	log *logReader
}

func (w *worker) do(j *job) {
	w.m.unopened = 0
	if len(j.pointers) > 0 {
		w.follow(j)
	} else {
		w.look(j)
	}
	j.unopened = w.m.unopened
}

// look goes through a run of records.
func (w *worker) look(j *job) {
	check := logwalk.Checksums
	if j.checked {
		check = message.CheckOptions{}
	}
	var v message.View
	for off := 0; off < len(j.run) && j.err == nil; off += int(v.Size) {
		rec := j.run[off:]
		if j.err = logwalk.Check(&v, rec[:message.Size(rec)], j.at+int64(off), check); j.err != nil {
			j.err = errDamagedRun
			return
		}
		j.records++
		if w.m.match(&v) {
			w.keep(j, &v)
		}
	}
}

func (w *worker) keep(j *job, v *message.View) {
	out, err := w.sc.o.Format(j.out, v)
	if err != nil {
		j.err = err
		return
	}
	j.out = out
	j.ends = append(j.ends, len(out))
	j.nexts = append(j.nexts, int64(v.PhysicalOffset)+int64(v.Size))
}
