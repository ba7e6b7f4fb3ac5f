package offsets

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/forks"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/partstest"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/message"
)

var errOf = partstest.ErrOf

// A rig is the Keeper of a master with a group G, which pulls, and a topic T of three queues.
type rig struct {
	*Keeper
	*partstest.Base
	forks   *replica.Forks
	isSlave bool
	woken   []int32 // the queues whose long polls were woken
}

const saveTimeout = 5 * time.Second

func withRig(t *testing.T, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		b := partstest.New(t)
		r := &rig{Base: b, forks: new(replica.Forks)}
		finder, never := b.Finder(), func(string) bool { return false }
		guard := forks.New(forks.Env{
			Forks:      func() *replica.Forks { return r.forks },
			EarlyStart: func() (message.PhysicalOffset, bool) { return 0, false },
			Stored: func(q metadata.GroupQueue) (message.QueueOffset, bool) {
				offset, ok := b.Offsets.Query(q.Group, q.Topic, q.ID)
				return message.QueueOffset(offset), ok
			},
			EndAt: func(topic string, queueID int32, at message.PhysicalOffset) (message.QueueOffset, bool) {
				return finder.EndAt(topic, queueID, at), true
			},
		})
		r.Keeper = New(Env{
			Offsets: b.Offsets, Topics: b.Topics, Groups: b.Groups, Static: b.Static, Members: b.Clients.Members, Settings: b.Settings, Log: b.Log,
			Store: b.Store, Lookup: finder, RecordFrom: b.Store.Replication().RecordAt, Forks: guard, Pops: noPops{}, Unconsumed: b.Unconsumed,
			IsLight: never, HasParent: never, Administer: partstest.Administer,
			InMemory:       func(message.PhysicalOffset) bool { return false },
			FirstMissing:   func(string, string, int32) (message.QueueOffset, bool) { return 0, false },
			KeepsByName:    func(string, string) bool { return false },
			CountedAs:      func(topic string) string { return topic },
			IsMaster:       func() bool { return !r.isSlave },
			IsSlave:        func() bool { return r.isSlave },
			ConfirmedEnd:   func(string, int32) (message.QueueOffset, error) { return math.MaxInt64, nil },
			SaveTimeout:    func() time.Duration { return saveTimeout },
			NoteBeginning:  func(metadata.GroupQueue, int64) {},
			SaveBeginnings: func() {},
			BeginReset:     func(string, string, int32) func(int64) { return func(int64) {} },
			Wake:           func(_, _ string, queueID int32) { r.woken = append(r.woken, queueID) },
		})
		defer r.Stop()
		b.AddTopic("T", 3)
		b.Groups.Find("G", true)
		test(r)
	})
}

// noPops is the tracker of a broker at which no group pops.
type noPops struct{}

func (noPops) Pops(string, string) bool                            { return false }
func (noPops) Begin(*pop.Request, func(int32, int64))              {}
func (noPops) Reset(_, _ string, _ int32, move func() error) error { return move() }
func (noPops) Seek(_, _ string, _ int32, move func() error) error  { return move() }

// commit commits an offset of G in T, and waits as its response does.
func (r *rig) commit(queueID int32, offset int64) error {
	if _, err := r.CommitOffset("G", "T", queueID, offset); err != nil {
		return err
	}
	return r.AwaitBegun(r.T.Context(), "G", "T", queueID)
}

// wantOffset checks where G continues in T, as a consumer asks it.
func (r *rig) wantOffset(queueID int32, want int64) {
	r.T.Helper()
	if got, err := r.ConsumerOffset("G", "T", queueID, true); got != want || err != nil {
		r.T.Errorf("G goes on in queue %d at %d, %v, want %d", queueID, got, err, want)
	}
}

// fill puts n messages into queue 0 of T, and returns their positions.
func (r *rig) fill(n int) (positions []message.PhysicalOffset) {
	for range n {
		positions = append(positions, r.Put("T", 0, "m").PhysicalOffset)
	}
	return positions
}
