package dedup

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

type digest = [sha256.Size]byte

// An identity is what a duplicate shares with its first copy.
type identity struct {
	word  string // under which the index lists it; "" for a message that is never a duplicate
	isKey bool   // the word is a dedup key, and not the id
	// otherWord lists the copies of a dedup key with a space that came to a broker as several keys, or is "".
	otherWord string
	fingerprint
	// These say that the first copy may wait, or have waited, in the timer topic or the schedule topic.
	mayBeTimer, mayHaveLevel bool
}

// A fingerprint is what the check compares of two messages.
type fingerprint struct {
	digest digest
	// These are hashes of a message with a dedup key: of the keys after that key, and of its content.
	tail, content uint64
	isWhole       bool // the tail is known to be a part of the dedup key
	// sender is a hash of the client id of a message without a dedup key, or 0 if that is not known.
	sender uint64
	// from is the address of the connection that has brought a message without a dedup key.
	from netip.AddrPort
}

// repeats reports whether the message of f is a duplicate of the message of first.
//
// Spaces separate keys, so the keys "dedup:meter 10:00" and "dedup:meter 10:01" reach a broker as one dedup key
// with different keys after it. Such messages are different, unless they only have their keys in another order,
// as with a client that keeps them in a set.
//
// Two clients can make the same id, so their messages are different. A sender that is not known may be any:
// a remoting client sends before it says who it is. Its connection then has to tell; see Filter.isOneProducer.
func (f fingerprint) repeats(first fingerprint) bool {
	hasSameKey := f.tail == first.tail || f.content == first.content && !f.isWhole && !first.isWhole
	mayHaveSameSender := f.sender == first.sender || f.sender == 0 || first.sender == 0
	return f.digest == first.digest && hasSameKey && mayHaveSameSender
}

var seed = maphash.MakeSeed()

// contentOf returns a hash of the body, the tag, the message group and the set of keys of a message.
// It leaves out the other properties, where attempts have their times and trace ids.
func contentOf(m *message.Message, tag, keys string) uint64 {
	type content struct {
		body, keys uint64
		tag, group string
	}
	c := content{body: maphash.Bytes(seed, m.Body), tag: tag, group: sharding.GroupOf(m.Properties)}
	for key := range strings.FieldsSeq(keys) {
		c.keys += maphash.String(seed, key)
	}
	return maphash.Comparable(seed, c)
}

// identify returns the identity of a message.
//
// A message with a dedup key repeats any message with that key for the same topic, lite topic and LMQs. Any other message repeats
// one with the same sender, id, body, flag and properties, as a client's retry has them. The id alone is not enough:
// Go's remoting client can give two messages one id, and Java's keeps the id of an object that is
// changed, or was received, and is then sent again.
func identify(m *message.Message) identity {
	props := m.Properties.Reserved()
	if _, cancels := m.Properties.Get(timer.PropCancels); cancels || !m.SysFlag.Queued() || m.SysFlag&message.InnerBatch != 0 {
		return identity{}
	}
	var room [512]byte
	text := appendText(room[:0], m.Topic)
	if id, ok := identifyByKey(m, &props, text); ok {
		return id
	}
	if props.UniqKey == "" {
		return identity{}
	}
	body := sha256.Sum256(m.Body)
	text = binary.BigEndian.AppendUint32(append(append(text, 'i'), body[:]...), uint32(m.Flag))
	f := fingerprint{digest: sha256.Sum256(appendProperties(text, m.Properties)), from: m.BornHost}
	if sender, ok := m.Properties.Get(propSender); ok {
		f.sender = maphash.String(seed, sender)
	}
	return identity{word: props.UniqKey, fingerprint: f, mayBeTimer: props.Timed, mayHaveLevel: props.Delay != ""}
}

// identifyByKey is identify for a message with a dedup key. text begins its digest. A key with a space has the
// same fingerprint whether it has reached the broker whole or as several keys.
func identifyByKey(m *message.Message, props *message.Reserved, text []byte) (_ identity, ok bool) {
	word, after := sharding.CutDedupKey(props.Keys)
	if word == "" {
		return identity{}, false
	}
	id := identity{word: word, isKey: true, mayBeTimer: true, mayHaveLevel: true}
	head, tail, keys := word, strings.TrimRight(" "+strings.TrimSpace(after), " "), props.Keys
	wholeText, _ := m.Properties.Get(sharding.PropWholeKeys)
	if whole := sharding.WholeKeys(props.Keys, wholeText); whole != nil {
		i := slices.IndexFunc(whole, sharding.IsDedupKey)
		if i < 0 { // the prefix stands within an ordinary key
			return identity{}, false
		}
		id.word, id.isWhole, keys = sharding.DedupWord(whole[i]), true, wholeText
		head, _, _ = strings.Cut(whole[i], " ")
		tail = strings.Join(whole[i:], " ")[len(head):]
		if head != id.word {
			id.otherWord = head
		}
	}
	lite, _ := m.Properties.Get(message.PropLiteTopic)
	queues, _ := m.Properties.Get(message.PropInnerMultiDispatch)
	id.digest = sha256.Sum256(appendText(appendText(appendText(append(text, 'k'), head), lite), queues))
	id.tail, id.content = maphash.String(seed, tail), contentOf(m, props.Tags, keys)
	return id, true
}

// propSender is transaction.PropSender, which names the client of any message in a topic whose window covers ids.
const propSender = "GANTRY_SENDER"

func appendText(dst []byte, text string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// incidental has the properties that may differ between a stored message and its producer's retry.
var incidental = map[string]bool{
	// The broker adds these.
	message.PropMsgRegion: true, message.PropTraceSwitch: true, message.PropCluster: true, message.PropCRC32: true,
	message.PropRealTopic: true, message.PropRealQueueID: true, message.PropInnerMultiQueueOffset: true, "TIMER_OUT_MS": true,
	// Clients and the gRPC server set these for each attempt.
	message.PropWait: true, "BORN_TIMESTAMP": true, "__BORNHOST": true, "TRACE_CONTEXT": true,
	// A server that passes the retry on may not set these.
	propSender: true, sharding.PropWholeKeys: true,
}

// appendProperties appends the properties that identify a message. It sorts them, because a gRPC message has them in a map.
func appendProperties(dst []byte, p message.Properties) []byte {
	var room [16][2]string
	pairs, hasDelay := room[:0], false
	for name, value := range p.All() {
		if !incidental[name] {
			pairs = append(pairs, [2]string{name, value})
			hasDelay = hasDelay || name == message.PropTimerDelaySec || name == message.PropTimerDelayMS
		}
	}
	slices.SortFunc(pairs, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	for _, pair := range pairs {
		isComputedByStore := hasDelay && pair[0] == message.PropTimerDeliverMS
		if !isComputedByStore {
			dst = appendText(appendText(dst, pair[0]), pair[1])
		}
	}
	return dst
}
