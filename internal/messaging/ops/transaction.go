package ops

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"
	"unique"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Names of transactions (upstream: TransactionalMessageUtil, MessageConst).
const (
	opTag = "d"

	propCheckTimes = "TRANSACTION_CHECK_TIMES"
	propImmunity   = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	// propFirst is set in each copy of a half message, to the queue offset of the original.
	// Upstream sets it only if the message has an immunity time.
	propFirst = "TRAN_PREPARED_QUEUE_OFFSET"
)

const (
	// maxOpenHalves limits the open transactions, each of which takes about 150 bytes of memory.
	// Further half messages are refused.
	maxOpenHalves = 1 << 20
	// maxOps is how many ended transactions may be remembered because an older one is still open,
	// before copyOldForward copies that one to the end of the queue.
	maxOps = 1 << 16
	// copyPadding is the space, in bytes, that a half message must leave free for the properties
	// that its copies add: propFirst, propCheckTimes, WAIT and a property CRC.
	copyPadding = 128
)

// transactions tracks the open transactions (upstream: TransactionalMessageServiceImpl).
//
// A half message waits in queue 0 of the half topic until its producer commits or rolls back; a
// message in the op topic then marks it as ended. Recovery reads both topics from the consumer
// offsets of CID_RMQ_SYS_TRANS, which therefore cannot pass an open half message. When a half
// message has waited too long, it is copied to the end of its queue, and its producer gets a Check
// that names the copy. A half message that holds the offsets far back is copied too.
//
// All copies of a half message are one transaction, identified by the queue offset of the original;
// a commit or rollback may name any copy. The producer can commit as long as one copy is in the
// log, even after the broker has stopped checking. Such a late commit first searches the log for an
// earlier commit, so the message is delivered only once.
//
// A rollback in response to a Check may be sent while the local transaction is still running, so a
// later commit overrules it. A rollback that the producer sends on its own is final.
type transactions struct {
	b *Broker
	// whileMaster is cancelled when the broker stops being master, or stops.
	whileMaster   context.Context
	endMastership context.CancelFunc

	mu         sync.Mutex
	freed      *sync.Cond                    // on mu; signalled when a claim or a commit lock is released
	open       map[message.QueueOffset]*half // by half.first
	openOf     map[unique.Handle[string]]int // the number of open transactions, by real topic
	order      []halfPosition                // of the open halves, by offset; may have stale entries
	opRefs     []opRef                       // op messages that recovery may need, roughly in order
	unsynced   []unsyncedWrite               // writes that a power failure may undo
	committing map[string]bool               // by transactionID; see lockCommit
	putting    map[queueEnds]int             // counts the puts in progress; see beginPut
	halfEnd    message.QueueOffset
	opEnd      message.QueueOffset
	stats      TransactionStats
	javaCopies javaCopies
}

// TransactionStats are counted since the transactions were last restored.
type TransactionStats struct {
	Halves, Committed, RolledBack, Checks, GivenUp, Lost int64
	Open                                                 int
}

// half is an open half message. transactions.mu guards its fields; the goroutine
// that has claimed it may read them without the lock.
type half struct {
	first       message.QueueOffset // of the original half message
	offset      message.QueueOffset // of its latest copy
	physical    message.PhysicalOffset
	began       int64                 // ms: when the original was stored
	stored      int64                 // ms: when its latest copy was stored, but not after the current time
	due         int64                 // ms: when the next check is due
	absentSince int64                 // ms: since when no producer has been connected; 0 if one is
	group       unique.Handle[string] // of producers
	topic       unique.Handle[string] // where a commit delivers it
	checks      int32                 // how often a producer was asked
	claimed     bool                  // a goroutine is ending, checking or copying it
	// restored says that the message may already have been committed, so the log must be searched
	// first. That is so after recovery, because a crash can fall between a commit and its op
	// message, and for a transaction that was no longer open.
	restored bool
	searched bool // a check has searched the log for that commit
	late     bool // not tracked: the producer ends a transaction that is no longer open
}

// halfPosition is the queue offset of one copy of a half message. It is stale once the half message
// has been copied again or has ended; see currentLocked.
type halfPosition struct {
	offset message.QueueOffset
	half   *half
}

// opRef says that the op message at offset ends the transaction whose latest copy is at half.
type opRef struct{ offset, half message.QueueOffset }

// unsyncedWrite is a copy or an op message that supersedes the half message at from. It is durable
// once the log is synced up to end.
type unsyncedWrite struct {
	from message.QueueOffset
	end  message.PhysicalOffset
}

func newUnsyncedWrite(from message.QueueOffset, res store.PutResult) unsyncedWrite {
	return unsyncedWrite{from, endOf(&res)}
}

func newTransactions(b *Broker) *transactions {
	t := &transactions{b: b, open: make(map[message.QueueOffset]*half), openOf: make(map[unique.Handle[string]]int), committing: make(map[string]bool)}
	t.putting = make(map[queueEnds]int)
	t.whileMaster, t.endMastership = context.WithCancel(context.Background())
	t.freed = sync.NewCond(&t.mu)
	return t
}

// putHalf stores a transactional message as a half message, which consumers cannot see until its
// producer commits it.
func (r *sendRun) putHalf(m *message.Message, o *SendOutcome) error {
	b := r.b
	if settings.RejectTransactionMessage.Of(b.env.Settings()) {
		return errorf(ErrForbidden, "the broker[%s] sending transaction message is forbidden", settings.Advertise.Of(b.env.Settings()))
	}
	id := m.Properties.UniqKey()
	h := *m
	h.Topic, h.QueueID = message.HalfTopic, 0
	h.SysFlag &^= message.TxRollback
	// A client must not make its message pass for a copy of another.
	h.Properties = setAll(m.Properties.Delete(propFirst).Delete(propCheckTimes).Delete(message.PropDelay), []string{
		message.PropRealTopic, m.Topic, message.PropRealQueueID, strconv.Itoa(int(m.QueueID)), propTransactionID, id,
	})
	if most := message.MaxPropertiesSize - copyPadding; len(h.Properties) > most {
		return errorf(NotStored(store.PropertiesSizeExceeded), "the properties of the half message have %d bytes, at most %d", len(h.Properties), most)
	}
	b.transactionsMu.RLock()
	defer b.transactionsMu.RUnlock()
	o.QueueID, o.UniqKey = m.QueueID, id
	err := b.transactions.track(&h, false, func() (store.PutResult, error) {
		r.addPut(store.PutItem{Message: &h}, o, Transaction, 1)
		r.put()
		return o.Stored, o.Err
	})
	if err != nil && o.Err == nil { // it has not reached the store
		b.env.Observer.Sent(message.HalfTopic, 0, 0, false)
		return putError(err)
	}
	return nil
}

// track stores a new half message by put and tracks it. restored sets half.restored.
func (t *transactions) track(m *message.Message, restored bool, put func() (store.PutResult, error)) error {
	defer t.endPut(t.beginPut())
	t.mu.Lock()
	full := len(t.open) >= maxOpenHalves
	t.mu.Unlock()
	if full {
		return fmt.Errorf("%d transactions are open: %w", maxOpenHalves, store.ErrBusy)
	}
	res, err := put()
	if !isStored(err) {
		return err
	}
	h := &half{first: res.QueueOffset, began: res.StoreTimestamp, group: groupOf(m), topic: realTopic(m), restored: restored}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.openLocked(h)
	t.moveLocked(h, &res, t.due(m, res.StoreTimestamp))
	t.stats.Halves++
	return err
}

// queueEnds are the ends of the half queue and the op queue.
type queueEnds struct{ half, op message.QueueOffset }

// beginPut announces the put of a half or op message. Until the put has been recorded in t,
// concurrent puts may raise halfEnd and opEnd past its message, and saveOffsets would let recovery
// skip it. So saveOffsets stays at the ends that beginPut saw, until the caller passes them to
// endPut.
func (t *transactions) beginPut() queueEnds {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := queueEnds{t.halfEnd, t.opEnd}
	t.putting[at]++
	return at
}

func (t *transactions) endPut(at queueEnds) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.putting[at]--
	if t.putting[at] == 0 {
		delete(t.putting, at)
	}
}

func groupOf(m *message.Message) unique.Handle[string] {
	group, _ := m.Properties.Get(message.PropProducerGroup)
	return unique.Make(group)
}

func realTopic(m *message.Message) unique.Handle[string] {
	topic, _ := m.Properties.Get(message.PropRealTopic)
	return unique.Make(topic)
}

func (t *transactions) openLocked(h *half) {
	t.open[h.first] = h
	t.openOf[h.topic]++
}

// putCopy stores a new copy of a claimed half message at the end of its queue. m is the previous
// copy, and is modified into the new one.
func (t *transactions) putCopy(ctx context.Context, h *half, m *message.Message, due func(storeTime int64) int64) (store.PutResult, error) {
	m.StoreHost = t.b.env.StoreHost
	m.Properties = m.Properties.Set(propFirst, strconv.FormatInt(int64(h.first), 10)).Set(message.PropWait, "false")
	defer t.endPut(t.beginPut())
	res, err := t.b.putAgain(ctx, m)
	if !isStored(err) {
		return res, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unsynced = append(t.unsynced, newUnsyncedWrite(h.offset, res))
	t.moveLocked(h, &res, due(res.StoreTimestamp))
	h.checks = int32(checkTimes(m.Properties))
	return res, nil
}

// moveLocked records where and when the latest copy of h was stored.
func (t *transactions) moveLocked(h *half, at *store.PutResult, due int64) {
	off := at.QueueOffset
	h.offset, h.physical, h.stored, h.due = off, at.PhysicalOffset, min(at.StoreTimestamp, t.b.env.Now()), due
	t.halfEnd = max(t.halfEnd, off+1)
	if len(t.order) > 2*len(t.open)+1024 {
		t.order = slices.DeleteFunc(t.order, func(p halfPosition) bool { return !t.currentLocked(p) })
	}
	i := len(t.order)
	for i > 0 && t.order[i-1].offset > off { // puts may overtake each other
		i--
	}
	t.order = slices.Insert(t.order, i, halfPosition{off, h})
}

// currentLocked reports whether p is the latest copy of an open half message.
func (t *transactions) currentLocked(p halfPosition) bool {
	return p.offset == p.half.offset && t.open[p.half.first] == p.half
}

// due returns when a half message that was stored at the time ms is to be checked. The producer's
// own immunity time, if set, replaces TransactionTimeout. It counts from the born time of the
// message, or from ms if the producer's clock is ahead.
func (t *transactions) due(m *message.Message, ms int64) int64 {
	ms = min(ms, t.b.env.Now()) // store times stay ahead of a clock that was set back
	timeout := settings.TransactionTimeout.Of(t.b.env.Settings()).Milliseconds()
	own, ok := immunitySeconds(m.Properties)
	if !ok || own == -1 { // upstream treats -1 as not set
		return ms + timeout
	}
	own = max(own, 0) * 1000
	if kept := t.retention().Milliseconds(); kept > 0 {
		own = min(own, kept)
	}
	return min(max(ms, m.BornTimestamp+own), ms+own)
}

// immunity returns for how many ms after a half message's born time its producer may end the
// transaction without a Check. ok is false if the producer has set no immunity time. A value that
// is not a number, or is below timeout, counts as timeout (upstream:
// TransactionalMessageUtil.getImmunityTime).
func immunity(p message.Properties, timeout time.Duration) (ms int64, ok bool) {
	if _, ok := p.Get(propImmunity); !ok {
		return 0, false
	}
	own, _ := immunitySeconds(p)
	return max(own*1000, timeout.Milliseconds()), true
}

// immunitySeconds parses the immunity property and limits it to a century.
func immunitySeconds(p message.Properties) (s int64, ok bool) {
	const century = 100 * 366 * 24 * 3600
	v, _ := p.Get(propImmunity)
	s, err := strconv.ParseInt(v, 10, 64)
	return min(max(s, -century), century), err == nil
}

// EndRequest commits or rolls back a transaction.
type EndRequest struct {
	ProducerGroup string
	UniqKey       string // if set, the half message must have it
	Topic         string // if set, the half message must be for it
	// At and QueueOffset name the half message or any copy of it.
	At          message.PhysicalOffset
	QueueOffset message.QueueOffset
	Commit      bool
	FromCheck   bool // the request is the response to a Check
}

// EndTransaction applies the outcome of a transaction. wasOver says that it had
// ended before and nothing was stored (upstream: EndTransactionProcessor).
func (b *Broker) EndTransaction(ctx context.Context, req EndRequest) (wasOver bool, err error) {
	defer b.BorrowRecord(req.At).Return()
	b.transactionsMu.RLock()
	defer b.transactionsMu.RUnlock()
	t := b.transactions
	if err := b.checkMaster(); err != nil {
		return false, err
	}
	m, err := t.load(req)
	if err != nil {
		return false, err
	}
	final := !req.Commit && !req.FromCheck
	h := t.claimFor(m, req.Commit || final)
	if h == nil {
		return true, nil
	}
	defer func() { t.release(h, err == nil || unreplicated(err) != nil) }()
	age := b.env.Now() - m.BornTimestamp
	// A late commit is not refused, because no check would follow.
	if limit, ok := immunity(m.Properties, settings.TransactionTimeout.Of(b.env.Settings())); ok && !h.late && !req.FromCheck && age > limit {
		return false, errorf(ErrBeingChecked, "the transaction is being checked: its immunity of %d ms is over", limit)
	}
	if req.Commit {
		if wasOver, err = t.commit(ctx, m, h); err != nil && unreplicated(err) == nil {
			return false, err
		}
	}
	switch {
	case final && h.late:
		return true, t.rollBackLate(ctx, m)
	case final:
		t.putOp(h, message.PropKeys, rollbackKey(m))
	case !h.late:
		t.putOp(h)
	}
	if !h.late || !wasOver {
		t.count(h, req.Commit, age)
	}
	return wasOver, err // a commit that lacks slaves' acks has still ended the transaction here
}

// load reads the half message that a request names and compares it with the request.
func (t *transactions) load(req EndRequest) (*message.Ext, error) {
	m, err := t.b.namedMessage(req.At)
	if err != nil {
		return nil, noMessage(err, "Find prepared transaction message failed")
	}
	group, _ := m.Properties.Get(message.PropProducerGroup)
	switch {
	case m.Topic != message.HalfTopic:
		return nil, errorf(ErrNoMessage, "Find prepared transaction message failed: the message at %d is none", req.At)
	case group != req.ProducerGroup:
		return nil, errorf(ErrNoMessage, "The producer group wrong")
	case req.Topic != "" && req.Topic != realTopic(&m.Message).Value():
		return nil, errorf(ErrNoMessage, "the half message at %d is for another topic", req.At)
	case req.UniqKey != "" && req.UniqKey != m.UniqKey():
		return nil, errorf(ErrNoMessage, "the half message at %d has another id", req.At)
	case m.QueueOffset != req.QueueOffset:
		return nil, errorf(ErrNoMessage, "The transaction state table offset wrong")
	}
	return &m, nil
}

// commit stores the message in its real topic. It stores nothing and reports before if the
// transaction was already committed or has a final rollback.
func (t *transactions) commit(ctx context.Context, m *message.Ext, h *half) (before bool, err error) {
	c, err := t.unwrap(m)
	if err != nil {
		return false, err
	}
	// The producer may have closed its connection: its commit counts all the same.
	searching := context.WithoutCancel(ctx)
	if h.restored {
		id := transactionID(m)
		t.lockCommit(id)
		defer t.unlockCommit(id)
		if before, err = t.isCommitted(searching, m, c); before || err != nil {
			return before, err
		}
	}
	if h.late {
		if before, err = t.isRolledBack(searching, m); before || err != nil {
			return before, err
		}
	}
	if err := t.b.makeReachable(ctx, c); err != nil {
		return false, err
	}
	c.Properties = c.Properties.Delete(message.PropRealTopic).Delete(message.PropRealQueueID)
	if !c.Properties.WaitStoreOK() { // copies are stored with WAIT=false
		c.Properties = c.Properties.Set(message.PropWait, "true")
	}
	c.SysFlag = c.SysFlag&^message.TxRollback | message.TxCommit
	c.PreparedTransactionOffset = h.physical
	res, err := t.b.replicate(ctx, func() (store.PutResult, error) { return t.b.putAgain(ctx, c) })
	t.b.env.Observer.Sent(c.Topic, res.Count, res.Size, err == nil)
	return false, cmp.Or(putError(err), unreplicated(err))
}

// unwrap returns a half message with its real topic and queue. The properties are
// unchanged.
func (t *transactions) unwrap(m *message.Ext) (*message.Message, error) {
	topic, _ := m.Properties.Get(message.PropRealTopic)
	id, _ := m.Properties.Get(message.PropRealQueueID)
	queueID, err := strconv.ParseInt(id, 10, 32)
	if topic == "" || err != nil || queueID < 0 {
		return nil, errorf(ErrNoMessage, "the half message at %d has no topic and queue to go to: %s=%q %s=%q",
			m.PhysicalOffset, message.PropRealTopic, topic, message.PropRealQueueID, id)
	}
	c := m.Message
	c.Topic, c.QueueID = topic, int32(queueID)
	c.StoreHost = t.b.env.StoreHost
	return &c, nil
}

// opMessage returns the op message for the half message at an offset. props are the
// names and values of further properties.
func (t *transactions) opMessage(at message.QueueOffset, props ...string) *message.Message {
	return &message.Message{
		Topic: message.OpHalfTopic, Body: strconv.AppendInt(nil, int64(at), 10),
		Properties:    message.NewProperties(append([]string{message.PropTags, opTag, message.PropWait, "false"}, props...)...),
		BornTimestamp: t.b.env.Now(), BornHost: t.b.env.StoreHost, StoreHost: t.b.env.StoreHost,
	}
}

// putOp stores the op message that ends a claimed half. A failure is only logged: the next recovery
// finds the transaction open and checks it again.
func (t *transactions) putOp(h *half, props ...string) {
	defer t.endPut(t.beginPut())
	res, err := t.b.putAgain(context.Background(), t.opMessage(h.offset, props...))
	t.mu.Lock()
	defer t.mu.Unlock()
	if !isStored(err) {
		t.b.env.Log.Error("cannot store the op message that ends a transaction", "queueOffset", h.offset, "err", err)
		return
	}
	t.opRefs = append(t.opRefs, opRef{res.QueueOffset, h.offset})
	t.unsynced = append(t.unsynced, newUnsyncedWrite(h.offset, res))
	t.opEnd = max(t.opEnd, res.QueueOffset+1)
}

// saveOffsets commits the offsets from which recovery reads the half and op topics.
//
// The half offset passes a half message only when the op message or the copy that supersedes it is
// synced. The offsets file is synced independently of the log, so a power failure could otherwise
// keep the offset, lose the copy, and leave the transaction unchecked for ever. The op offset stays
// at the first op message that refers to a half message which recovery reads.
func (t *transactions) saveOffsets() {
	flushed := t.b.env.Store.Stats().FlushedOffset
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.halfEnd == 0 {
		return // no transaction ever
	}
	first, firstOp := t.firstOpenLocked(), t.opEnd
	for at := range t.putting {
		first, firstOp = min(first, at.half), min(firstOp, at.op)
	}
	t.unsynced = slices.DeleteFunc(t.unsynced, func(s unsyncedWrite) bool { return s.end <= flushed })
	for _, s := range t.unsynced {
		first = min(first, s.from)
	}
	t.opRefs = slices.DeleteFunc(t.opRefs, func(o opRef) bool { return o.half < first })
	for _, o := range t.opRefs {
		firstOp = min(firstOp, o.offset)
	}
	t.b.env.Offsets.Commit(metadata.TransactionGroup, message.HalfTopic, 0, int64(first))
	t.b.env.Offsets.Commit(metadata.TransactionGroup, message.OpHalfTopic, 0, int64(firstOp))
}

// firstOpenLocked is the offset of the first open half message, or the end of
// their queue.
func (t *transactions) firstOpenLocked() message.QueueOffset {
	for len(t.order) > 0 && !t.currentLocked(t.order[0]) {
		t.order[0] = halfPosition{}
		t.order = t.order[1:]
	}
	if len(t.order) == 0 {
		return t.halfEnd
	}
	return t.order[0].offset
}

// claimFor claims the transaction of m, which may be any of its copies; it waits while another
// goroutine has the claim. If the transaction is not open, it returns nil or, if late is set, an
// untracked half for a late commit or rollback.
func (t *transactions) claimFor(m *message.Ext, late bool) *half {
	first, linked := firstOf(m)
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		h := t.open[first]
		if h == nil && !linked {
			h = t.javaCopies.byID[transactionID(m)]
		}
		switch {
		case h == nil && late:
			return &half{first: first, physical: m.PhysicalOffset, topic: realTopic(&m.Message), restored: true, late: true}
		case h == nil:
			return nil
		case !h.claimed:
			h.claimed = true
			return h
		}
		t.freed.Wait()
	}
}

// transactionID returns a key that is the same for all copies of a half message, even for a Java
// broker's copies, which may lack propFirst. The key is not unique: a producer that sends one
// message twice reuses its unique key.
func transactionID(m *message.Ext) string {
	return m.Properties.UniqKey() + "/" + strconv.FormatInt(m.BornTimestamp, 10)
}

// firstOf returns the queue offset of the original half message of m. linked says that m is a copy
// that names the original in propFirst. Otherwise the result is m's own offset, or -1 if m is
// outside the half topic, like a discarded message.
func firstOf(m *message.Ext) (first message.QueueOffset, linked bool) {
	own := m.QueueOffset
	before := own
	if m.Topic != message.HalfTopic {
		own, before = -1, math.MaxInt64
	}
	v, _ := m.Properties.Get(propFirst)
	if n, err := strconv.ParseInt(v, 10, 64); err == nil && n >= 0 && message.QueueOffset(n) < before {
		return message.QueueOffset(n), true
	}
	return own, false
}

// lockCommit lets one goroutine at a time search for the commit of a transaction and
// apply it.
func (t *transactions) lockCommit(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.committing[id] {
		t.freed.Wait()
	}
	t.committing[id] = true
}

func (t *transactions) unlockCommit(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.committing, id)
	t.freed.Broadcast()
}

// claim gives the caller exclusive use of h until release. It fails if h is claimed or has ended.
func (t *transactions) claim(h *half) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h.claimed || t.open[h.first] != h {
		return false
	}
	h.claimed = true
	return true
}

// release ends a claim. If gone is set, the transaction has ended and is no longer tracked.
func (t *transactions) release(h *half, gone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h.claimed = false
	if gone && t.open[h.first] == h {
		delete(t.open, h.first)
		t.javaCopies.forget(h)
		if t.openOf[h.topic] > 1 {
			t.openOf[h.topic]--
		} else {
			delete(t.openOf, h.topic)
		}
	}
	t.freed.Broadcast()
}

func (t *transactions) increment(n *int64) {
	t.mu.Lock()
	*n++
	t.mu.Unlock()
}

// count counts a transaction that its producer ended, age ms after its birth.
func (t *transactions) count(h *half, commit bool, age int64) {
	if commit {
		t.increment(&t.stats.Committed)
	} else {
		t.increment(&t.stats.RolledBack)
	}
	t.b.env.Observer.TransactionEnded(h.topic.Value(), commit, age)
}

// OpenTransactions returns how many transactions are open, by the topic that they are
// meant for.
func (b *Broker) OpenTransactions() map[string]int {
	b.transactionsMu.RLock()
	defer b.transactionsMu.RUnlock()
	t := b.transactions
	t.mu.Lock()
	defer t.mu.Unlock()
	of := make(map[string]int, len(t.openOf))
	for topic, n := range t.openOf {
		of[topic.Value()] = n
	}
	return of
}

// TransactionStats returns the counters.
func (b *Broker) TransactionStats() TransactionStats {
	b.transactionsMu.RLock()
	defer b.transactionsMu.RUnlock()
	t := b.transactions
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.stats
	s.Open = len(t.open)
	return s
}
