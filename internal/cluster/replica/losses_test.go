package replica

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

func TestWinnerKnowsThatItHasMissedAnEpoch(t *testing.T) {
	for name, c := range map[string]struct {
		epochs epochs
		next   int32
		want   bool
	}{
		"the first epoch":             {nil, 1, false},
		"the next epoch":              {epochs{{7, 0}, {8, 100}}, 9, false},
		"a promotion is repeated":     {epochs{{8, 100}, {9, 300}}, 9, false},
		"an earlier epoch is missing": {epochs{{5, 0}, {8, 100}}, 9, false},
		"a missed epoch":              {epochs{{7, 0}, {8, 100}}, 10, true},
		"repeated after that":         {epochs{{8, 100}, {10, 300}}, 10, true},
	} {
		if got := c.epochs.hasMissedEpoch(c.next); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestLaterForksGiveWayButKeepTheirDoubt(t *testing.T) {
	var many []Fork
	for at := range offset(maxForks) {
		many = append(many, Fork{At: at})
	}
	for name, c := range map[string]struct{ forks, want []Fork }{
		"the first":         {nil, []Fork{{At: 100}}},
		"after another":     {[]Fork{{At: 50, MayBeEarlier: true}}, []Fork{{At: 50, MayBeEarlier: true}, {At: 100}}},
		"at the same place": {[]Fork{{At: 50}, {At: 100, MayBeEarlier: true}}, []Fork{{At: 50}, {At: 100, MayBeEarlier: true}}},
		"before another":    {[]Fork{{At: 200}}, []Fork{{At: 100}}},
		"too many":          {many, []Fork{{At: 100, MayBeEarlier: true}}},
	} {
		if got := withFork(c.forks, Fork{At: 100}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// startLone returns a lone master whose log ends at 300, with its quorum.
func startLone(t *testing.T, env *Env) (*Node, *Quorum) {
	env.Log, env.OpenedAt = stalledLog{end: 300}, 300
	n := &Node{env: *env, stoppedAt: env.OpenedAt}
	n.version.load(&n.env)
	n.publishForks(time.Time{})
	if n.version.isShared() {
		t.Fatal("the broker takes itself for a member of a group")
	}
	return n, &Quorum{log: env.Log, config: env.Config}
}

func expireFor(t *testing.T, n *Node, q *Quorum, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	n.expireForks(ctx, q)
}

func TestRestartEndsAfterAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, q := startLone(t, testEnv(nil))
		n.beginForks(false, false)
		expireFor(t, n, q, 59*time.Minute)
		if r := n.Forks().Restart; r == nil || r.At != 300 {
			t.Fatalf("within the hour the restart is %v", r)
		}
		expireFor(t, n, q, 2*time.Hour)
		if !n.Forks().IsEmpty() {
			t.Errorf("after the hour there is %v", n.Forks())
		}
	})
}

func TestForkEndsWhenMastersHaveRunForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(nil)
		n, _ := startLone(t, env)
		n.beginForks(true, false)
		time.Sleep(48 * time.Hour)
		n, q := startLone(t, env)
		forks := n.Forks()
		expireFor(t, n, q, 23*time.Hour+time.Minute)
		if !slices.Equal(forks.List, []Fork{{At: 300}}) || n.Forks() != forks || q.tables.version != 0 {
			t.Fatalf("within the day the forks are %v, and then %v in version %d", forks, n.Forks(), q.tables.version)
		}
		n, q = startLone(t, env)
		n.beginForks(false, false)
		began := time.Now()
		n.expireForks(t.Context(), q)
		if left := n.Forks().List; len(left) > 0 || time.Since(began) != time.Hour {
			t.Errorf("%v after the next start the forks are %v", time.Since(began), left)
		}
		if q.tables.version == 0 {
			t.Error("slaves are not told")
		}
		if _, err := env.FS.Stat(n.version.file.Path); err == nil {
			t.Error("the file is left")
		}
	})
}

func TestForkIsSavedWhenTheDiskHasRoomAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(nil)
		disk := faultfs.New(env.FS)
		env.FS = disk
		full := disk.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Err: syscall.ENOSPC})
		n, q := startLone(t, env)
		n.beginForks(true, false)
		time.AfterFunc(time.Minute, func() { full.Remove() })
		expireFor(t, n, q, 2*time.Minute)
		if n, _ = startLone(t, env); len(n.Forks().List) != 1 {
			t.Errorf("after a restart the forks are %v", n.Forks().List)
		}
	})
}

// datedLog has one record, which was stored at the time 1000.
type datedLog struct{ oneRecordLog }

func (l datedLog) RecordAt(from offset) (offset, []byte, error) {
	if from > 0 {
		return l.oneRecordLog.RecordAt(from)
	}
	var e message.Encoder
	data, err := e.Append(nil, &message.Message{Topic: "T"})
	e.Patch(data, 0, 0, 1000)
	return 0, data, err
}

func TestSlaveThatDoesNotTellHasKeptRunningIfItIsOlderThanTheLastRecord(t *testing.T) {
	n := &Node{env: Env{Log: datedLog{oneRecordLog{stalledLog{end: 92}}}}, stoppedAt: 92}
	for started, want := range map[int64]bool{0: false, 999: true, 1001: false} {
		if got := n.hasKeptRunning(remoteLog{started: started}, VersionResponse{}); got != want {
			t.Errorf("started at %d: got %v", started, got)
		}
	}
}
