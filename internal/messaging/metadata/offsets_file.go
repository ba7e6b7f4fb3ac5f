package metadata

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// offsetsContent is a consumerOffset.json:
//
//	{"dataVersion":{…},"offsetTable":{"topic@group":{0:12,1:7}}}
//
// 5.x also writes groupTopicMap, which says nothing that offsetTable does not
// say; it is dropped. 4.x has no dataVersion.
//
// An lmqConsumerOffset.json has a second table, for the groups whose names begin with %LMQ%. It has
// one offset for each topic, which is that of queue 0:
//
//	"lmqOffsetTable":{"%LMQ%queue@%LMQ%group":12}
type offsetsContent struct {
	version  remoting.DataVersion
	pairs    map[pair][]queueOffset
	size     int64
	kept     offsetsKept
	absences Absences
	// applications is what Offsets.ReadByApplications has returned.
	applications []string
	// negative are the keys with an offset below -1, which no broker writes.
	negative []string
}

// offsetsKept holds the parts of the file that are written back unchanged.
type offsetsKept struct {
	unknown       unknown
	unserved      map[string][]byte // entries of offsetTable whose keys are not topic@group
	unservedLight unknown           // the same of lmqOffsetTable
}

// UnmarshalJSON reads what encoding/json has found well-formed.
func (c *offsetsContent) UnmarshalJSON(data []byte) error {
	c.pairs, c.kept.unserved = make(map[pair][]queueOffset), make(map[string][]byte)
	var light []byte
	err := eachMember(data, func(name string, v []byte) (err error) {
		switch name {
		case "dataVersion":
			c.version, err = versionOf(v)
		case "offsetTable":
			clear(c.pairs)
			clear(c.kept.unserved)
			c.size = 0
			err = eachMember(v, c.entry)
		case "lmqOffsetTable":
			light = v
		case absencesMember:
			if json.Unmarshal(v, &c.absences) != nil {
				c.absences = nil // all groups then count as just read
			}
		case applicationsMember:
			err = json.Unmarshal(v, &c.applications)
		case "groupTopicMap":
		default:
			return c.kept.unknown.keep(name, v)
		}
		return in(name, err)
	})
	if err != nil || light == nil {
		return err
	}
	return in("lmqOffsetTable", eachMember(light, func(key string, v []byte) error {
		if !strings.Contains(key, "@") {
			return c.kept.unservedLight.keep(key, v)
		}
		return c.entry(key, slices.Concat([]byte(`{"0":`), v, []byte("}")))
	}))
}

func (c *offsetsContent) entry(key string, v []byte) error {
	topic, group, ok := base.SplitOffsetKey(key)
	if !ok {
		c.kept.unserved[key] = slices.Clone(v)
		if len(c.kept.unserved) > maxUnknown {
			return errors.New("too many keys that are not topic@group")
		}
		return nil
	}
	queues, err := queueOffsets(v)
	if err != nil {
		return in(key, err)
	}
	if slices.ContainsFunc(queues, func(q queueOffset) bool { return q.offset < -1 }) {
		c.negative = append(c.negative, key)
	}
	// Upstream stores a commit of -1, which means that there is no offset.
	queues = slices.DeleteFunc(queues, func(q queueOffset) bool { return q.offset < 0 })
	return c.set(pair{topic, group}, queues)
}

func (c *offsetsContent) set(p pair, queues []queueOffset) error {
	if old, ok := c.pairs[p]; ok { // the last duplicate wins
		c.size -= p.cost() + queueCost*int64(len(old))
	}
	c.pairs[p] = queues
	if c.size += p.cost() + queueCost*int64(len(queues)); c.size > maxOffsetsSize {
		return errors.New("more offsets than a broker keeps")
	}
	return nil
}

// queueOffsets reads {0:12,1:7} and sorts it by queue id.
func queueOffsets(v []byte) ([]queueOffset, error) {
	var queues []queueOffset
	sorted := true
	err := eachMember(v, func(key string, v []byte) error {
		id, err := strconv.ParseInt(key, 10, 32)
		if err != nil {
			return in(key, errors.New("the key is not a queue id"))
		}
		offset, err := jsonscan.Int(v, 64)
		if err != nil {
			return in(key, err)
		}
		sorted = sorted && (len(queues) == 0 || queues[len(queues)-1].id < int32(id))
		queues = append(queues, queueOffset{int32(id), offset})
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !sorted {
		slices.SortStableFunc(queues, byQueueID)
		// Of several with one id the last counts.
		slices.Reverse(queues)
		queues = slices.CompactFunc(queues, func(a, b queueOffset) bool { return a.id == b.id })
		slices.Reverse(queues)
	}
	return slices.Clip(queues), nil
}

func byQueueID(a, b queueOffset) int { return cmp.Compare(a.id, b.id) }

func (o *Offsets) encode() []byte {
	o.mu.Lock()
	advance(&o.version)
	version := o.version
	o.mu.Unlock()

	pairs, queues := o.count()
	w := offsetsWriter{separateLight: o.light, light: []byte{'{'}}
	w.plain = append(make([]byte, 0, 1024+64*pairs+16*queues), '{')
	w.plain = remoting.AppendBody(appendName(w.plain, "dataVersion"), &version)
	w.plain = append(appendName(w.plain, "offsetTable"), '{')
	var entries []offsetsEntry
	var copied []queueOffset
	for i := range o.shards {
		// Under the lock offsets are only copied.
		s := &o.shards[i]
		s.RLock()
		for p, g := range s.pairs {
			from := len(copied)
			copied = append(copied, g.queues...)
			entries = append(entries, offsetsEntry{pair: p, queues: copied[from:]})
		}
		s.RUnlock()
		if pairs > maxSortedPairs {
			w.write(entries)
			entries, copied = entries[:0], copied[:0]
		}
	}
	for i := range entries {
		entries[i].key = entries[i].String()
	}
	for key, raw := range o.kept.unserved {
		entries = append(entries, offsetsEntry{key: key, raw: raw})
	}
	slices.SortFunc(entries, func(a, b offsetsEntry) int { return cmp.Compare(a.key, b.key) })
	w.write(entries)
	dst := append(w.plain, '}')
	if o.light || len(o.kept.unservedLight) > 0 {
		dst = append(appendName(dst, "lmqOffsetTable"), o.kept.unservedLight.appendTo(append(w.light, '}'))...)
	}
	dst = o.appendApplications(o.appendAbsences(dst))
	return o.kept.unknown.appendTo(append(dst, '}'))
}

// maxSortedPairs is the size up to which the file is sorted, for those who read it. It is saved
// every few seconds, and sorting would be most of the cost of a larger one.
const maxSortedPairs = 20_000

// An offsetsEntry is a member of one of the file's tables.
type offsetsEntry struct {
	pair
	key    string // "" stands for that of the pair
	queues []queueOffset
	raw    []byte // in place of pair and queues
}

// An offsetsWriter has the two tables of the file, without their closing braces.
type offsetsWriter struct {
	separateLight bool
	plain, light  []byte
}

func (w *offsetsWriter) write(entries []offsetsEntry) {
	for _, e := range entries {
		key := e.key
		if key == "" && e.raw == nil {
			key = e.String()
		}
		switch {
		case e.raw != nil:
			w.plain = append(appendName(w.plain, key), e.raw...)
		case w.separateLight && message.IsLight(e.group) && len(e.queues) == 1 && e.queues[0].id == 0:
			w.light = strconv.AppendInt(appendName(w.light, key), e.queues[0].offset, 10)
		default:
			w.plain = appendQueueOffsets(appendName(w.plain, key), e.queues)
		}
	}
}

// count returns how many pairs and queues there are, roughly.
func (o *Offsets) count() (pairs, queues int) {
	eachIn(o.shards[:], func(_ pair, g *groupOffsets) { pairs, queues = pairs+1, queues+len(g.queues) })
	return pairs, queues
}

func appendQueueOffsets(dst []byte, queues []queueOffset) []byte {
	dst = append(dst, '{')
	for i, q := range queues {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(strconv.AppendInt(dst, int64(q.id), 10), ':')
		dst = strconv.AppendInt(dst, q.offset, 10)
	}
	return append(dst, '}')
}
