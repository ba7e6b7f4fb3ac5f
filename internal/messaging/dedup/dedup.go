// Package dedup drops a send that repeats a message of its topic within the topic's window.
//
// A message's identity is its dedup key, or else its id together with its sender and its content; identity.go and
// conns.go have the rules. The first copy is the stored message that a duplicate repeats.
//
// The commit log is the only lasting state. A [Filter] finds a first copy through the key index, and
// compares the record, so a hash collision or a corrupt record drops nothing. After a crash or a
// failover it therefore knows exactly the messages that the broker has. A message enters the index
// only when it is dispatched, which under replication waits for the slaves. Until then the filter keeps
// it in memory.
//
// On any doubt the message is stored: a duplicate is a nuisance, and a message that is dropped by
// mistake is lost.
package dedup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// maxQueries bounds the concurrent queries, each of which may read a record of the largest size.
	maxQueries = 4
	// maxUndispatched bounds the copies of one stripe. It is reached only while the dispatcher stands still.
	maxUndispatched = 512
)

var errBehind = errors.New("too many messages are not dispatched yet, so the oldest of them are forgotten")

// Env is what a Filter needs of the store.
type Env struct {
	// Query is store.Store.QueryRecords.
	Query func(ctx context.Context, topic, key string, opts store.QueryOptions, fn func(rec []byte) error) error
	// Dispatched returns the position before which Query finds all messages, and End the end of the log.
	Dispatched, End func() message.PhysicalOffset
	// Follows counts how often the store has become a follower. Only a follower's log is truncated.
	Follows func() uint64
	// Ended returns the positions before which a deletion and a purge have ended the messages of a topic.
	Ended func(topic string) (removed, purged message.PhysicalOffset)
	// Times returns the store times as an operator has corrected them.
	Times          func() store.TimeOf
	Now            func() int64 // ms since 1970
	TimerPrecision int64        // ms
}

// A Copy is a stored message.
type Copy struct {
	ID, OffsetID string
	QueueID      int32 // in its own topic, also while it waits for its delay
	QueueOffset  message.QueueOffset
	At           message.PhysicalOffset
	Due          int64 // of a timer, or 0
	// Differs says that the duplicate shares only its dedup key with this copy, and has another content.
	Differs bool

	stored int64
}

// A Filter checks the sends of all topics of a broker. It may be used concurrently.
type Filter struct {
	env     Env
	queries base.Semaphore
	ages    ages
	conns   conns
	stripes [256]stripe
}

// A stripe has the identities whose digests begin with the same byte. Its lock is held from the check
// of a message until the message is stored, so of two concurrent copies only one is stored.
type stripe struct {
	base.Mutex
	follows      uint64 // Env.Follows when the copies were stored
	undispatched []undispatched
}

type undispatched struct {
	fingerprint
	Copy
}

// New returns a Filter.
func New(env Env) *Filter {
	return &Filter{env: env, queries: make(base.Semaphore, maxQueries), ages: ages{started: time.Now()}}
}

// Once calls put, unless every one of the messages is a duplicate. In that case it returns their first
// copies, which may be neither flushed nor replicated yet. The messages are a single one or a batch, and
// have all properties with which they are stored. put reports whether it has stored them.
//
// An error says that duplicates may pass. put has been called all the same.
func (f *Filter) Once(ctx context.Context, source Source, window time.Duration, msgs []*message.Message, put func() (store.PutResult, bool)) (firsts []Copy, err error) {
	ids := make([]identity, len(msgs))
	for i, m := range msgs {
		ids[i] = identify(m)
	}
	if source.Conn != nil {
		f.conns.note(source.Conn)
	}
	stripes := stripesOf(ids)
	for _, i := range stripes {
		f.stripes[i].Lock()
	}
	defer func() {
		for _, i := range stripes {
			f.stripes[i].Unlock()
		}
	}()

	// The position is read before any query. A copy that leaves the memory is then in the index.
	follows, dispatched := f.env.Follows(), f.env.Dispatched()
	for _, i := range stripes {
		f.stripes[i].forget(follows, dispatched)
	}
	s := f.newSearch(ctx, source, msgs[0].Topic, window, follows)
	for i := range ids {
		first, found, searchErr := s.find(&ids[i])
		if !found {
			firsts, err = nil, searchErr
			break
		}
		firsts = append(firsts, first)
	}
	if firsts != nil {
		return firsts, nil
	}

	if res, isStored := put(); isStored {
		f.ages.note(follows, res.PhysicalOffset+message.PhysicalOffset(res.Size))
		err = errors.Join(err, f.remember(ids, msgs, &res))
	}
	return nil, err
}

// stripesOf returns the stripes of identities in the order in which they are locked.
func stripesOf(ids []identity) []byte {
	var all []byte
	for i := range ids {
		if ids[i].word != "" {
			all = append(all, ids[i].digest[0])
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// forget drops the copies that the index has. It drops all if the store has been a follower since, because
// its log may have been truncated. A promotion dispatches those that the log still has.
func (s *stripe) forget(follows uint64, dispatched message.PhysicalOffset) {
	s.undispatched = slices.DeleteFunc(s.undispatched, func(u undispatched) bool { return u.At < dispatched || s.follows != follows })
	s.follows = follows
	if len(s.undispatched) == 0 && cap(s.undispatched) > 8 {
		s.undispatched = nil
	}
}

// remember keeps the messages that a put has stored until they are dispatched.
func (f *Filter) remember(ids []identity, msgs []*message.Message, res *store.PutResult) (err error) {
	offsetIDs := strings.Split(res.MsgID(), ",")
	for i, m := range msgs {
		if ids[i].word == "" {
			continue
		}
		s := &f.stripes[ids[i].digest[0]]
		if len(s.undispatched) == maxUndispatched {
			s.undispatched, err = slices.Delete(s.undispatched, 0, 1), errBehind
		}
		_, at, _ := message.ParseOffsetID(offsetIDs[i]) // the store has made it
		s.undispatched = append(s.undispatched, undispatched{ids[i].fingerprint, Copy{
			ID: strings.Clone(m.Properties.UniqKey()), OffsetID: offsetIDs[i], QueueID: m.QueueID, QueueOffset: res.QueueOffset + message.QueueOffset(i),
			At: at, Due: res.Due, stored: res.StoreTimestamp,
		}})
	}
	return err
}
