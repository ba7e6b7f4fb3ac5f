package replica

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/settings"
)

// rig is a quorum over a log that is only an end and a confirm offset.
type rig struct {
	*Quorum
	t            *testing.T
	cfg          Config
	end, visible offset
}

func (r *rig) Range() (first, end offset) { return 0, r.end }
func (r *rig) Readable() offset           { return endOf(r) }
func (r *rig) Confirm(to offset)          { r.visible = to }

// withRig runs f under a fake clock. In controller mode the master has id 1 and is alone.
func withRig(t *testing.T, d protocol, copies int, f func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, cfg: Config{Settings: new(settings.Values), Replicas: copies}}
		r.Quorum = newClassicQuorum(r, func() *Config { return &r.cfg })
		if d == controlled {
			r.Quorum = newControlledQuorum(r, r.config, 1, nil)
			r.agree(1, []int64{1})
		}
		defer r.close()
		f(r)
	})
}

func (r *rig) connect(id int64, at offset) *slave {
	s := &slave{handshake: handshake{id: id}, start: at, acked: at, stop: func() {}}
	r.add(s)
	return s
}

// put appends a message, runs meanwhile while it waits, and checks the result.
func (r *rig) put(want error, meanwhile func()) {
	r.t.Helper()
	r.end += 100
	done := make(chan error)
	go func() { done <- r.Await(r.t.Context(), r.end) }()
	synctest.Wait()
	meanwhile()
	if err := <-done; !errors.Is(err, want) {
		r.t.Fatalf("message up to %d: %v, want %v", r.end, err, want)
	}
}

func (r *rig) ackedBy(slaves ...*slave) func() {
	return func() {
		for _, s := range slaves {
			r.acknowledge(s, r.end)
		}
	}
}

func TestClassicQuorumCountsEachSlaveOnce(t *testing.T) {
	withRig(t, classic, 3, func(r *rig) {
		a := r.connect(0, 0)
		r.put(ErrNoSlave, r.ackedBy(a))
		b := r.connect(0, 0)
		r.put(nil, r.ackedBy(a, b))
		began := time.Now()
		r.put(ErrSlaveTimeout, func() {
			r.acknowledge(a, r.end)
			r.connect(0, r.end) // a again
		})
		if took := time.Since(began); took != settings.SlaveTimeout.Of(r.cfg.Settings) {
			r.t.Errorf("waited %v", took)
		}
		r.end += maxGap
		r.put(ErrNoSlave, r.ackedBy())
	})
}

func TestEachSendTimesOutByTheTimeoutThatItBeganWith(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		r.connect(0, 0)
		r.end = 100
		var sends sync.WaitGroup
		for _, timeout := range []time.Duration{time.Minute, 2 * time.Second, time.Second} {
			r.cfg.Settings = settings.SlaveTimeout.With(r.cfg.Settings, timeout)
			sends.Go(func() {
				began := time.Now()
				if err := r.Await(r.t.Context(), r.end); !errors.Is(err, ErrSlaveTimeout) || time.Since(began) != timeout {
					r.t.Errorf("slaveTimeout %v: %v after %v", timeout, err, time.Since(began))
				}
			})
			synctest.Wait()
		}
		sends.Wait()
	})
}

func TestNothingIsConfirmedAfterTheRoleHasEnded(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		s := r.connect(0, 0)
		r.put(ErrSlaveTimeout, func() { r.close(); r.acknowledge(s, r.end) })
		r.cfg.Replicas = 1
		r.put(ErrSlaveTimeout, r.ackedBy(s))
	})
}

func (r *rig) shows(when string, want offset) {
	r.t.Helper()
	if r.review(); r.visible != want {
		r.t.Errorf("%s: visible to %d, want %d", when, r.visible, want)
	}
}

// replicas 15
func TestClassicMasterShowsWhatEnoughBrokersHaveHad(t *testing.T) {
	withRig(t, classic, 3, func(r *rig) {
		a, b := r.connect(0, 0), r.connect(0, 0)
		r.end = 300
		r.acknowledge(a, 200)
		r.acknowledge(b, 100)
		r.shows("three copies", 100)
		r.remove(b)
		r.shows("one slave is gone", 100)
		r.cfg.Replicas = 2
		r.shows("two copies", 200)
		time.Sleep(time.Hour)
		r.shows("the other is late", 200)
		r.remove(a)
		r.shows("no slave", 200)
		r.connect(0, 0)
		r.shows("an empty slave", 200)
		r.cfg.Replicas = 1
		r.shows("one copy", unlimited)
		r.cfg.Replicas = 2
		r.shows("two copies again", 300)
	})
}

// A new slave may begin its log in the middle of a run.
func TestRunIsConfirmedAsFarAsEachMessageIs(t *testing.T) {
	for name, c := range map[string]struct {
		start, acked offset
		confirmed    int
		want         error
	}{
		"all":                     {0, 300, 3, nil},
		"the first two":           {0, 200, 2, ErrSlaveTimeout},
		"the slave lacks a start": {100, 300, 0, ErrSlaveTimeout},
	} {
		withRig(t, classic, 2, func(r *rig) {
			s, calls := r.connect(0, c.start), 0
			r.end = 300
			r.Notify([]offset{100, 200, 300}, func(confirmed int, err error) {
				if calls++; confirmed != c.confirmed || !errors.Is(err, c.want) {
					t.Errorf("%s: %d are confirmed, %v", name, confirmed, err)
				}
			})
			r.acknowledge(s, 100)
			r.acknowledge(s, c.acked)
			r.close()
			if calls != 1 {
				t.Errorf("%s: %d calls", name, calls)
			}
		})
	}
}

func TestSlaveThatCopiesTheLogAgainIsNoSecondSlave(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		r.put(nil, r.ackedBy(r.connect(0, 0)))
		again := r.connect(0, 0) // after a power loss, so the first connection is still open
		r.acknowledge(again, r.end)
		r.put(nil, r.ackedBy(again))
		if r.peakSlaves != 1 {
			r.t.Errorf("one slave counts as %d", r.peakSlaves)
		}
		r.put(nil, r.ackedBy(again, r.connect(0, r.end)))
		if r.peakSlaves != 2 {
			r.t.Errorf("two slaves count as %d", r.peakSlaves)
		}
	})
}
