package lookup_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/partstest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestPositionThatNoQueueNamesIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := partstest.New(t)
		at := b.Put("T", 0, "m").PhysicalOffset
		f := b.Finder(func(env *lookup.Env) { env.VerifyPositions = true })
		b.Want(errOf(f.RecordAt(t.Context(), at)), nil)
		b.Want(errOf(f.RecordAt(t.Context(), at+1)), opserr.ErrNoMessage)

		b.Want(b.Store.RemoveTopics(t.Context(), []string{"T"}, func([]string) error { return nil }), nil)
		b.Want(errOf(f.RecordAt(t.Context(), at)), opserr.ErrNoMessage)
		b.Want(errOf(f.AnyRecordAt(t.Context(), at, false)), nil)
		b.Want(errOf(b.Finder().RecordAt(t.Context(), at)), nil)
	})
}

func TestOnlyAReplicaFindsAPurgedRecord(t *testing.T) {
	b := partstest.New(t)
	f, at := b.Finder(), b.Put("T", 0, "m").PhysicalOffset
	partstest.Must(b.Store.Purge(t.Context(), store.Purge{Topic: "T", Before: math.MaxInt64}))
	b.Want(errOf(f.RecordAt(t.Context(), at)), opserr.ErrNoMessage)
	b.Want(errOf(f.AnyRecordAt(t.Context(), at, false)), opserr.ErrNoMessage)
	b.Want(errOf(f.AnyRecordAt(t.Context(), at, true)), nil)
}

func TestRecordThatIsNotFlushedYetIsFound(t *testing.T) {
	b := partstest.New(t, func(o *store.Options) { o.Flush, o.FlushInterval = store.FlushSync, time.Hour })
	m := message.Message{Topic: "T", Body: []byte("m")}
	at := partstest.Must(b.Store.PutAside(&m)).PhysicalOffset
	b.Want(errOf(b.Finder().NamedMessage(at)), nil)
}

func TestMayBeElsewhere(t *testing.T) {
	b := partstest.New(t)
	master := b.Finder()
	slave := b.Finder(func(env *lookup.Env) { env.CheckMaster = func() error { return replica.ErrNotMaster } })
	joinedLate := b.Finder(func(env *lookup.Env) { env.IsMissing = func(message.PhysicalOffset) bool { return true } })
	for name, c := range map[string]struct {
		at   *lookup.Finder
		err  error
		want bool
	}{
		"a master has all":           {master, store.ErrNotFound, false},
		"a slave may lag":            {slave, store.ErrNotFound, true},
		"a master has joined late":   {joinedLate, store.ErrNotFound, true},
		"a purge holds for everyone": {slave, store.ErrPurged, false},
	} {
		if got := c.at.MayBeElsewhere(0, c.err); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
