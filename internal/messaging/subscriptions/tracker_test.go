package subscriptions

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const testWait = time.Minute

// A rig is the tracker of a master, in virtual time. Group G waits for testWait. Every topic has one
// queue of ten messages.
type rig struct {
	*Tracker
	t      *testing.T
	fs     *memfs.FS
	logEnd atomic.Int64
	wakes  atomic.Int64
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newFS() *memfs.FS { return memfs.NewCrashable(1) }

func withRig(t *testing.T, others OtherBrokers, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, fs: newFS()}
		r.start(others)
		test(r)
	})
}

// start makes a tracker from what a power loss would leave of the files.
func (r *rig) start(others OtherBrokers) {
	r.fs = r.fs.CrashClone(memfs.LoseUnsynced)
	log, clients := slog.New(slog.DiscardHandler), membership.New(membership.Options{})
	r.t.Cleanup(clients.Close)
	groups, g := must(metadata.OpenGroups(r.fs, "/c", log)), remoting.NewGroupConfig("G")
	g.Attributes = map[string]string{"+subscription.conflict": "wait", "+subscription.wait": testWait.String()}
	must(groups.Update(g))
	r.Tracker = New(Env{
		Stored: metadata.OpenVersions(r.fs, "/c", log), Members: clients.Members, Groups: groups, Offsets: must(metadata.OpenOffsets(r.fs, "/c", log)), Others: others,
		Queues:     func(string) int32 { return 1 },
		QueueRange: func(string, int32) (first, end message.QueueOffset) { return 0, 10 },
		LogEnd:     func() message.PhysicalOffset { return message.PhysicalOffset(r.logEnd.Load()) },
		Wake:       func(metadata.GroupQueue) { r.wakes.Add(1) },
		Log:        log,
	})
	r.SetMaster(true)
	go r.AskOtherBrokers(r.t.Context())
}

func (r *rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *rig) save() {
	r.t.Helper()
	if err := r.Save(); err != nil {
		r.t.Fatal(err)
	}
}

func subscription(expression string) *membership.Subscription {
	return must(membership.NewSubscription("T", expression, remoting.ExpressionTag))
}

func tableOf(expression string) metadata.VersionTable {
	return metadata.VersionTable{"G": {metadata.VersionOf(subscription(expression).Data())}}
}

// wantCounting checks the expressions of the versions that count for G in T.
func (r *rig) wantCounting(want ...string) {
	r.t.Helper()
	var got []string
	for _, v := range r.Versions("G", "T").All {
		if v.Counts(testWait) {
			got = append(got, v.Data().SubString)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Errorf("these versions count: %q, want %q", got, want)
	}
}

func TestPolicyOfAGroup(t *testing.T) {
	withRig(t, nil, func(r *rig) {
		skips := remoting.NewGroupConfig("Skips")
		skips.Attributes = map[string]string{"+subscription.conflict": "skip"}
		must(r.env.Groups.Update(skips))
		must(r.env.Groups.Update(remoting.NewGroupConfig("Plain")))
		for group, want := range map[string]metadata.ConflictPolicy{
			"Skips": {}, "Missing": {}, metadata.ToolsGroup: {},
			"Plain": {Wait: metadata.DefaultSubscriptionWait},
			"G":     {Wait: testWait, IsStrict: true},
		} {
			if got := r.Policy(group); got != want {
				r.t.Errorf("%s has %+v, want %+v", group, got, want)
			}
		}
	})
}
