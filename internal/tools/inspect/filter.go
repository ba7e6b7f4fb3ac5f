package inspect

import (
	"bytes"
	"regexp"

	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// Filter chooses messages. Every field that is set must fit; the zero Filter
// chooses all records.
type Filter struct {
	Topic string
	Tag   string // the whole TAGS property
	Key   string // a word of KEYS, or UNIQ_KEY
	// Properties are pairs of name and value that the message has. An empty
	// value stands for any.
	Properties [][2]string
	From, To   int64          // store time in ms, both included; 0: no bound
	Body       *regexp.Regexp // of the body, which is opened if it is compressed
	// Prepared also chooses the records of Topic that no consumer gets, because
	// they belong to transactions that were not committed. Without Topic they
	// are always chosen.
	Prepared bool
	// Omit, unless nil, names records that are not chosen. It is called by several goroutines.
	Omit func(*message.View) bool
}

// Matches reports whether f chooses a record.
func (f *Filter) Matches(v *message.View) bool { return newMatcher(f).match(v) }

// matcher is a Filter ready for use by one goroutine.
type matcher struct {
	*Filter
	sieve    sieve // of Body
	unopened int64 // bodies that could not be opened
}

func newMatcher(f *Filter) *matcher {
	m := &matcher{Filter: f}
	if f.Body != nil {
		m.sieve = newSieve(f.Body)
	}
	return m
}

// match reports whether the record is chosen.
func (m *matcher) match(v *message.View) bool {
	if m.From != 0 && v.StoreTimestamp < m.From || m.To != 0 && v.StoreTimestamp > m.To {
		return false
	}
	if m.Topic != "" && (string(v.TopicBytes()) != m.Topic || !m.Prepared && !v.SysFlag.Queued()) {
		return false
	}
	if m.Tag != "" {
		if tags, _ := v.GetProp(message.PropTags); string(tags) != m.Tag {
			return false
		}
	}
	if m.Key != "" && !m.hasKey(v) {
		return false
	}
	for _, p := range m.Properties {
		value, ok := v.GetProp(p[0])
		if !ok || p[1] != "" && string(value) != p[1] {
			return false
		}
	}
	if m.Omit != nil && m.Omit(v) {
		return false
	}
	return m.Body == nil || m.matchBody(v)
}

func (m *matcher) hasKey(v *message.View) bool {
	if !bytes.Contains(v.PropsBytes(), []byte(m.Key)) {
		return false
	}
	if k, _ := v.GetProp(message.PropUniqKey); string(k) == m.Key {
		return true
	}
	keys, _ := v.GetProp(message.PropKeys)
	for key := range bytes.SplitSeq(keys, []byte(" ")) {
		if string(key) == m.Key {
			return true
		}
	}
	return false
}

func (m *matcher) matchBody(v *message.View) bool {
	body := v.Body()
	if c := v.SysFlag.CompressionType(); c != message.CompressionNone {
		plain, err := msgtext.Inflate(body, c, msgtext.MaxPlainBody)
		if err != nil {
			m.unopened++
			return false
		}
		body = plain
	}
	return m.sieve.passes(body) && m.Body.Match(body)
}
