package dedup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const window = 5 * time.Minute

// A rig is a Filter on a store in memory.
type rig struct {
	*testing.T
	*Filter
	opts   store.Options
	store  *store.Store
	skew   atomic.Int64 // of the wall clock, in ms
	source Source       // of the sends
}

// withRig runs a test twice: with first copies that are in the index, and with ones that are not
// dispatched yet, as on a master whose slaves are slow.
func withRig(t *testing.T, test func(*rig)) {
	for _, place := range []string{"index", "memory"} {
		t.Run(place, func(t *testing.T) {
			withIndex(t, func(r *rig) {
				if place == "memory" {
					r.store.Replication().Confirm(0)
				}
				test(r)
			})
		})
	}
}

func withIndex(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t}
		r.opts = store.Options{
			Reserved: 72 * time.Hour,
			FS:       memfs.New(), Timers: true, TimerRollSlots: 120, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 20000, IndexSlots: 100, IndexEntries: 4000,
			Now: func() int64 { return time.Now().UnixMilli() + r.skew.Load() },
		}
		r.open()
		defer func() { r.store.Close() }()
		test(r)
	})
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) open() {
	s, err := store.Open(r.Context(), "/store", &r.opts)
	r.must(err)
	log := s.Replication()
	r.store, r.Filter = s, New(Env{
		Query: s.QueryRecords, Dispatched: log.Dispatched, Follows: log.Follows, Ended: log.Ended, Times: s.SearchTimes, Now: r.opts.Now, TimerPrecision: 1000,
		End: func() message.PhysicalOffset {
			_, end := s.Range()
			return end
		},
	})
}

func (r *rig) restart() {
	r.must(r.store.Close())
	r.open()
}

func msg(id, body string, props ...string) *message.Message {
	return &message.Message{Topic: "T", Body: []byte(body), Properties: message.NewProperties(props...).Set(message.PropUniqKey, id)}
}

func keyed(id, key string, props ...string) *message.Message {
	return msg(id, "body of "+id, append(props, "KEYS", key)...)
}

func (r *rig) try(msgs ...*message.Message) (res store.PutResult, firsts []Copy, err error) {
	firsts, err = r.Once(r.Context(), r.source, window, msgs, func() (store.PutResult, bool) {
		run := []store.PutItem{{Batch: msgs}}
		if len(msgs) == 1 {
			run[0] = store.PutItem{Message: msgs[0]}
		}
		r.store.PutRun(run)
		res = run[0].Result
		return res, run[0].Err == nil
	})
	_, end := r.store.Range()
	r.must(r.store.WaitFlushed(r.Context(), end))
	return res, firsts, err
}

func (r *rig) stores(msgs ...*message.Message) store.PutResult {
	r.Helper()
	res, firsts, err := r.try(msgs...)
	if firsts != nil || err != nil || res.Count != len(msgs) {
		r.Errorf("%q was not stored: %+v, %v", msgs[0].Properties, firsts, err)
	}
	synctest.Wait()
	return res
}

// drops returns the first copy of the last message.
func (r *rig) drops(msgs ...*message.Message) Copy {
	r.Helper()
	_, firsts, err := r.try(msgs...)
	if len(firsts) != len(msgs) || err != nil {
		r.Fatalf("%q was not dropped: %v", msgs[0].Properties, err)
	}
	return firsts[len(firsts)-1]
}

func TestRetryIsDroppedAndAnyOtherMessageIsStored(t *testing.T) {
	withRig(t, func(r *rig) {
		r.stores(msg("before", "m"))
		m := msg("id", "m", "TAGS", "t", "a", "1", "b", "2", "BORN_TIMESTAMP", "1")
		res := r.stores(m)
		retry := msg("id", "m", "b", "2", "a", "1", "TAGS", "t", "BORN_TIMESTAMP", "2")
		retry.QueueID = 3
		got := r.drops(retry)
		got.stored = 0
		if want := (Copy{ID: "id", OffsetID: res.MsgID(), QueueOffset: 1, At: res.PhysicalOffset}); got != want {
			r.Errorf("the first copy is %+v, want %+v", got, want)
		}
		for _, change := range []func(*message.Message){
			func(m *message.Message) { m.Body = []byte("M") },
			func(m *message.Message) { m.Topic = "U" },
			func(m *message.Message) { m.Flag = 1 },
			func(m *message.Message) { m.Properties = m.Properties.Set("UNIQ_KEY", "other") },
			func(m *message.Message) { m.Properties = m.Properties.Set("TAGS", "u") },
			func(m *message.Message) { m.Properties = m.Properties.Set("KEYS", "k") },
			func(m *message.Message) { m.Properties = m.Properties.Set("a", "2") },
			// A consumer sends the object that it has received again, to get it later.
			func(m *message.Message) { m.Properties = m.Properties.Set("DELAY", "9") },
			func(m *message.Message) { m.Properties = m.Properties.Set("MAX_OFFSET", "2") },
		} {
			other := *m
			change(&other)
			r.stores(&other)
		}
		r.stores(msg("", "no id"))
		r.stores(msg("", "no id"))
	})
}

func TestKeyHoldsForTheWindowFromItsFirstCopy(t *testing.T) {
	withRig(t, func(r *rig) {
		r.stores(keyed("1", "order dedup:k"))
		time.Sleep(window - time.Second)
		if first := r.drops(keyed("2", "other dedup:k")); first.ID != "1" || !first.Differs {
			r.Errorf("the first copy is %+v", first)
		}
		r.stores(keyed("3", "dedup:K"))
		r.stores(keyed("4", "dedup:"))
		r.stores(keyed("5", "dedup:"))
		r.stores(msg("dedup:id", "an id is no key"))
		r.stores(keyed("6", "dedup:id"))
		time.Sleep(2 * time.Second)
		r.stores(keyed("7", "dedup:k"))
		r.drops(keyed("8", "dedup:k"))
	})
}

func TestKeyWithSpacesIsComparedWhole(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, key := range []string{"dedup:meter 10:00:01", "dedup:meter 10:00:02", "dedup:meter"} {
			r.stores(msg(key, "+1", "KEYS", key))
			if first := r.drops(msg("again", "+1", "KEYS", key)); first.ID != key || first.Differs {
				r.Errorf("the first copy of %s is %+v", key, first)
			}
		}
		r.stores(keyed("1", "dedup:move a b"))
		r.stores(keyed("2", "dedup:move b a"))
		r.drops(keyed("1", "b dedup:move a")) // its client keeps the keys in a set
	})
}

func TestKeyHoldsForOneDestination(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, property := range []string{message.PropLiteTopic, message.PropInnerMultiDispatch} {
			r.stores(keyed("1", "dedup:k", property, "chat-1"))
			r.stores(keyed("2", "dedup:k", property, "chat-2"))
			r.drops(keyed("3", "dedup:k", property, "chat-1"))
		}
	})
}

func TestKeysWithOneHashAreDifferent(t *testing.T) {
	if message.IndexKeyHash("T", "dedup:Aa") != message.IndexKeyHash("T", "dedup:BB") {
		t.Fatal("the keys do not collide")
	}
	withRig(t, func(r *rig) {
		r.stores(keyed("1", "dedup:Aa"))
		r.stores(keyed("2", "dedup:BB"))
		if first := r.drops(keyed("3", "dedup:Aa")); first.ID != "1" {
			r.Errorf("the first copy is %+v", first)
		}
	})
}

func TestBatchIsDroppedOnlyIfAllItsMessagesAreDuplicates(t *testing.T) {
	withRig(t, func(r *rig) {
		a, b, c := msg("a", "m"), msg("b", "m"), msg("c", "m")
		r.stores(a, b)
		if first := r.drops(a, b); first.QueueOffset != 1 || first.ID != "b" {
			r.Errorf("the first copy is %+v", first)
		}
		r.drops(b)
		r.stores(a, c)
		r.stores(a, msg("", "no id"))
	})
}

func TestOfConcurrentCopiesOneIsStored(t *testing.T) {
	withRig(t, func(r *rig) {
		var stored atomic.Int64
		var wg sync.WaitGroup
		for sender := range 8 {
			wg.Go(func() {
				for i := range 100 {
					batch := []*message.Message{msg(fmt.Sprint("a", i), "m"), msg(fmt.Sprint("b", i), "m")}
					if sender%2 == 0 { // the locks must be taken in one order
						slices.Reverse(batch)
					}
					res, _, _ := r.try(batch...)
					stored.Add(int64(res.Count))
				}
			})
		}
		wg.Wait()
		if stored.Load() != 200 {
			r.Errorf("%d messages are stored", stored.Load())
		}
	})
}

func TestFailedPutLeavesNoFirstCopy(t *testing.T) {
	withRig(t, func(r *rig) {
		if res, _, _ := r.try(keyed("1", "dedup:k", "TIMER_DELAY_SEC", "soon")); res.Count != 0 {
			r.Fatal("an illegal timer is stored")
		}
		r.stores(keyed("2", "dedup:k"))
	})
}

func TestDelayedFirstCopy(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, delay := range [][]string{{"TIMER_DELAY_SEC", "60"}, {"DELAY", "5"}, {"TIMER_DELIVER_MS", fmt.Sprint(time.Now().UnixMilli() + 200_000)}} {
			m := msg("id", "m", delay...)
			m.QueueID = 2
			res := r.stores(m)
			time.Sleep(time.Second)
			if first := r.drops(m); first.Due != res.Due || first.QueueID != 2 {
				r.Errorf("%v: the first copy is %+v, and due at %d", delay, first, res.Due)
			}
			key := "dedup:" + delay[0]
			r.stores(keyed("1", key, delay...))
			r.drops(keyed("2", key))
			inOtherTopic := keyed("3", key, delay...)
			inOtherTopic.Topic = "U"
			r.stores(inOtherTopic)
		}
		recall := timer.Cancellation("T", "1", time.Now().UnixMilli()+30_000)
		recall.Properties = recall.Properties.Set("KEYS", "dedup:TIMER_DELAY_SEC")
		r.stores(recall)
	})
}

func TestDeliveryOrRollDoesNotBeginTheWindowAnew(t *testing.T) {
	for _, delay := range [][]string{{"TIMER_DELAY_SEC", "600"}, {"DELAY", "14"}} {
		withIndex(t, func(r *rig) {
			r.stores(keyed("1", "dedup:job", delay...))
			time.Sleep(10*time.Minute + 2*time.Second)
			if r.store.QueueEnd("T", 0) != 1 {
				r.Fatal("the job is not delivered")
			}
			r.stores(keyed("2", "dedup:job", delay...))
		})
	}
}

func TestWindowHoldsAcrossARestart(t *testing.T) {
	withRig(t, func(r *rig) {
		r.stores(keyed("1", "dedup:k"))
		r.restart()
		r.drops(keyed("2", "dedup:k"))
		time.Sleep(window + time.Second)
		r.restart()
		r.stores(keyed("3", "dedup:k"))
	})
}

func TestFirstCopyThatNoConsumerGetsDropsNothing(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"purged": func(r *rig) {
			_, err := r.store.Purge(r.Context(), store.Purge{Topic: "T", Before: math.MaxInt64})
			r.must(err)
		},
		"deleted": func(r *rig) { r.must(r.store.RemoveTopic(r.Context(), "T")) },
		"truncated": func(r *rig) {
			log := r.store.Replication()
			log.Follow()
			_, err := log.Cut(r.Context(), 0)
			r.must(errors.Join(err, log.Lead(r.Context())))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withIndex(t, func(r *rig) {
				r.stores(keyed("1", "dedup:delayed", "TIMER_DELAY_SEC", "1"))
				time.Sleep(3 * time.Second)
				if name == "truncated" { // as when the slaves have not acknowledged it
					r.store.Replication().Confirm(r.env.End())
				}
				r.stores(keyed("2", "dedup:plain"))
				end(r)
				for _, key := range []string{"dedup:plain", "dedup:delayed"} {
					r.stores(keyed("3", key))
					r.drops(keyed("4", key))
				}
			})
		})
	}
}

func TestExpiredFirstCopyDropsNothing(t *testing.T) {
	withIndex(t, func(r *rig) {
		r.opts.Reserved = time.Minute
		r.restart()
		r.stores(keyed("1", "dedup:k"))
		for i := range 5 {
			r.stores(msg(fmt.Sprint(i), string(make([]byte, 300<<10))))
		}
		r.must(r.store.Sync(r.Context()))
		time.Sleep(2 * time.Minute)
		_, err := r.store.Clean(r.Context(), store.CleanOptions{AnyHour: true})
		if first, _ := r.store.Range(); err != nil || first == 0 {
			r.Fatalf("the log begins at %d: %v", first, err)
		}
		r.stores(keyed("2", "dedup:k"))
	})
}

func TestCorruptFirstCopyDropsNothing(t *testing.T) {
	withIndex(t, func(r *rig) {
		r.stores(keyed("1", "dedup:k"))
		query := r.env.Query
		r.env.Query = func(ctx context.Context, topic, key string, opts store.QueryOptions, fn func([]byte) error) error {
			// A store that skips the checksum on reads passes such a record on.
			return query(ctx, topic, key, opts, func(rec []byte) error { return fn(bytes.Replace(rec, []byte("body of 1"), []byte("body of ?"), 1)) })
		}
		if res, _, err := r.try(keyed("2", "dedup:k")); res.Count != 1 || err == nil {
			r.Errorf("%d stored, %v", res.Count, err)
		}
		synctest.Wait()
		r.drops(keyed("3", "dedup:k"))
	})
}

func TestProducerWithOneIDDoesNotMakeSendsReadTheWholeWindow(t *testing.T) {
	withIndex(t, func(r *rig) {
		for i := range maxCandidates + 1 {
			r.stores(msg("id", fmt.Sprint(i)))
		}
		if res, _, err := r.try(msg("id", "new")); res.Count != 1 || err == nil {
			r.Errorf("%d stored, %v", res.Count, err)
		}
	})
}

// Store times never fall, so all messages of the hour after the step have the same one.
func TestClockThatIsSetBackDoesNotLengthenTheWindow(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		withIndex(t, func(r *rig) {
			r.skew.Store(time.Hour.Milliseconds())
			r.stores(keyed("1", "dedup:k"))
			r.skew.Store(0)
			for i := range 12 {
				r.drops(keyed("2", "dedup:k"))
				time.Sleep(window + 2*time.Second)
				if restarts && i < 10 {
					r.restart()
				}
				r.stores(keyed("3", "dedup:k"))
			}
		})
	}
}

func TestCorrectedTimesDoNotBringAKeyBack(t *testing.T) {
	withIndex(t, func(r *rig) {
		r.skew.Store(time.Hour.Milliseconds())
		r.stores(keyed("1", "dedup:k"))
		r.skew.Store(0)
		_, err := r.store.CorrectTimes(r.Context())
		r.must(err)
		time.Sleep(time.Hour)
		r.restart()
		r.stores(keyed("2", "dedup:k"))
	})
}

func FuzzIdentity(f *testing.F) {
	f.Add("UNIQ_KEY\x01id\x02a\x011\x02", "body")
	f.Add("KEYS\x01a dedup:k\x02TIMER_DELAY_MS\x015", "")
	f.Fuzz(func(t *testing.T, props, body string) {
		m := message.Message{Topic: "T", Properties: message.Properties(props), Body: []byte(body)}
		id := identify(&m)
		m.Body = append(m.Body, 0)
		if isSame := identify(&m).digest == id.digest; id.word != "" && isSame != id.isKey {
			t.Errorf("%q: another body has the same identity: %t", props, isSame)
		}
	})
}

// withWholeKeys returns a message as gRPC and HTTP pass it to a broker.
func withWholeKeys(id string, keys ...string) *message.Message {
	joined, whole := sharding.JoinKeys(keys)
	return msg(id, "+1", "KEYS", joined, sharding.PropWholeKeys, whole)
}

func TestWholeKeyIsComparedExactly(t *testing.T) {
	withRig(t, func(r *rig) {
		keys := []string{"dedup:move a b", "dedup:move b a", "dedup:move a b ", "dedup:move%20a%20b", "dedup: move"}
		for i := range 2 * maxCandidates {
			keys = append(keys, fmt.Sprint("dedup:meter 10:", i))
		}
		for _, key := range keys {
			r.stores(withWholeKeys(key, key))
		}
		for _, key := range keys {
			if first := r.drops(withWholeKeys("again", key)); first.ID != key || first.Differs {
				r.Errorf("the first copy of %s is %+v", key, first)
			}
		}
		r.stores(withWholeKeys("1", "about dedup:x"))
		r.stores(withWholeKeys("2", "about dedup:x"))

		// The first copy has come as several keys, as all did before keys were kept whole.
		r.stores(msg("split", "+1", "KEYS", "dedup:old 10:00"))
		r.drops(withWholeKeys("again", "dedup:old 10:00"))
		r.stores(withWholeKeys("next", "dedup:old 10:01"))

		sentOn := withWholeKeys("sent on", keys[0])
		sentOn.Properties = sentOn.Properties.Set("KEYS", "dedup:new")
		r.stores(sentOn)
	})
}

func TestSendersMayMakeTheSameID(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, sender := range []string{"a", "b"} {
			stored := r.stores(msg("id", "+1", transaction.PropSender, sender))
			if first := r.drops(msg("id", "+1", transaction.PropSender, sender)); first.At != stored.PhysicalOffset {
				r.Errorf("the first copy of %s is %+v", sender, first)
			}
		}
		r.drops(msg("id", "+1"))
		r.stores(msg("nameless", "+1"))
		r.drops(msg("nameless", "+1", transaction.PropSender, "a"))
		r.stores(keyed("1", "dedup:k", transaction.PropSender, "a"))
		r.drops(keyed("1", "dedup:k", transaction.PropSender, "b"))
	})
}

type conn struct {
	addr  netip.AddrPort
	ctx   context.Context
	close func()
}

func (c *conn) RemoteAddr() netip.AddrPort { return c.addr }
func (c *conn) Context() context.Context   { return c.ctx }

func (r *rig) connect(addr string) *conn {
	ctx, cancel := context.WithCancel(r.Context())
	return &conn{netip.MustParseAddrPort(addr), ctx, cancel}
}

// over makes c the source of the next send, and returns m as it comes from there.
func (r *rig) over(c *conn, m *message.Message) *message.Message {
	r.source.Conn, m.BornHost = c, c.addr
	return m
}

func (r *rig) storesInDoubt(m *message.Message) {
	r.Helper()
	if res, _, err := r.try(m); res.Count != 1 || !errors.Is(err, errOtherConn) {
		r.Errorf("from %s, %d messages are stored: %v", m.BornHost, res.Count, err)
	}
	synctest.Wait()
}

func TestConnectionsTellRemotingProducersApart(t *testing.T) {
	for _, name := range [][]string{nil, {transaction.PropSender, "172.17.0.2@1"}} {
		withRig(t, func(r *rig) {
			event := func() *message.Message { return msg("id", "+1", name...) }
			one, twin, elsewhere := r.connect("10.0.0.1:1000"), r.connect("10.0.0.1:1001"), r.connect("10.0.0.2:1000")
			first := r.stores(r.over(one, event()))
			r.storesInDoubt(r.over(twin, event()))
			for _, c := range []*conn{one, twin} {
				if got := r.drops(r.over(c, event())); (got.At == first.PhysicalOffset) != (c == one) {
					r.Errorf("the retry from %s gets the copy at %d", c.addr, got.At)
				}
			}

			one.close()
			r.storesInDoubt(r.over(elsewhere, event()))
			if got := r.drops(r.over(r.connect("10.0.0.1:1002"), msg("id", "+1"))); got.At != first.PhysicalOffset {
				r.Errorf("the retry over a new connection gets the copy at %d", got.At)
			}

			r.stores(r.over(twin, keyed("1", "dedup:k")))
			r.drops(r.over(elsewhere, keyed("2", "dedup:k")))
		})
	}
}

// A broker that has stalled may read the retry before the attempt that its client has given up.
func TestAttemptOfAClosedConnectionRepeatsItsRetry(t *testing.T) {
	withRig(t, func(r *rig) {
		old := r.connect("10.0.0.1:1000")
		old.close()
		r.stores(r.over(r.connect("10.0.0.1:1001"), msg("id", "+1")))
		r.drops(r.over(old, msg("id", "+1")))
	})
}

func TestRemotingRetryIsRecognisedAfterARestart(t *testing.T) {
	withIndex(t, func(r *rig) {
		r.stores(r.over(r.connect("10.0.0.1:1000"), msg("id", "+1")))
		r.restart()
		r.drops(r.over(r.connect("10.0.0.1:1001"), msg("id", "+1")))
	})
}
