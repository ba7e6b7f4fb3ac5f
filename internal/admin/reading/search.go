package reading

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// MaxSearchText bounds the bytes of the text of a Search.
const MaxSearchText = 1024

// A Search looks for a text in the bodies and property values of a topic, the oldest message first.
type Search struct {
	Topic, Text string
	IgnoreCase  bool
	Filter
	Cursor SearchCursor // of an earlier result; nil: from the beginning
	Limits SearchLimits
}

// SearchLimits end a search after the message with which one of them is reached.
type SearchLimits struct {
	Hits     int
	Messages int64
	Bytes    int64 // of bodies, decompressed
	Time     time.Duration
	Body     int64 // a body is decompressed up to this size
}

// DefaultSearchLimits keep a search short enough for a person to wait.
var DefaultSearchLimits = SearchLimits{Hits: 50, Messages: 100_000, Bytes: 256 << 20, Time: 5 * time.Second, Body: msgtext.MaxPlainBody}

// A Hit is a message that has the text.
type Hit struct {
	OffsetMsgID string `json:"offsetMsgId"`
	MsgID       string `json:"msgId"`
	Topic       string `json:"topic"`
	BrokerName  string `json:"brokerName"`
	QueueID     int32  `json:"queueId"`
	QueueOffset int64  `json:"queueOffset"`
	Stored      int64  `json:"storeTimestamp"`
	Property    string `json:"property,omitempty"` // that has the text; "": the body
	Excerpt     string `json:"excerpt"`
}

// SearchProgress says how far a search has got.
type SearchProgress struct {
	Messages int64 `json:"searchedMessages"`
	Bytes    int64 `json:"searchedBytes"`
	// Unreadable counts the bodies that are corrupt or too large to decompress, and were not searched whole.
	Unreadable int64 `json:"unreadableBodies"`
	Left       int64 `json:"leftMessages"`
	// Reached is the time before which all messages are searched; 0 if there is none, or nothing is left.
	Reached int64 `json:"reachedTimestamp"`
	// Cursor continues the search. It is "" if all of the range was searched.
	Cursor string `json:"cursor"`
}

// A SearchCursor has the next offset of each queue, by broker and queue id.
type SearchCursor map[string]map[int32]int64

// A cursor must fit into the address of a page, so one with more than plainCursorSize bytes is compressed.
const (
	plainCursorSize  = 1 << 10
	maxCursorSize    = 4 << 20 // decompressed
	compressedCursor = "z."    // its prefix
)

func (c SearchCursor) String() string {
	text, _ := json.Marshal(c) // it has only names and numbers
	if len(text) <= plainCursorSize || len(text) > maxCursorSize {
		return base64.RawURLEncoding.EncodeToString(text)
	}
	var zipped bytes.Buffer // takes every write
	w := zlib.NewWriter(&zipped)
	_, _ = w.Write(text)
	_ = w.Close()
	return compressedCursor + base64.RawURLEncoding.EncodeToString(zipped.Bytes())
}

// Clone returns a copy of c, which is never nil.
func (c SearchCursor) Clone() SearchCursor {
	clone := make(SearchCursor)
	for broker, offsets := range c {
		for id, offset := range offsets {
			admin.PutInner(clone, broker, id, offset)
		}
	}
	return clone
}

// ParseSearchCursor is the inverse of SearchCursor.String. "" gives nil.
func ParseSearchCursor(s string) (c SearchCursor, err error) {
	encoded, compressed := strings.CutPrefix(s, compressedCursor)
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	if err == nil && compressed {
		text, err = msgtext.Inflate(text, message.CompressionZlib, maxCursorSize)
	}
	if s != "" && (err != nil || json.Unmarshal(text, &c) != nil) {
		return nil, phrase.Errorf("the cursor is not that of a search; copy it whole, or leave it out to begin again")
	}
	return c, nil
}

// Validate returns an error unless s has a text to look for.
func (s *Search) Validate() error {
	if s.Text == "" || len(s.Text) > MaxSearchText || !utf8.ValidString(s.Text) {
		return phrase.Errorf("the text to search for must have 1 to %d bytes of UTF-8", MaxSearchText)
	}
	return nil
}

// A searchQueue is the part of a queue that is left to search.
type searchQueue struct {
	admin.Queue
	reached int64 // the store time of the last message searched
	failed  bool
}

type searcher struct {
	Search
	SearchProgress
	a        *admin.Admin
	pattern  *regexp.Regexp
	deadline time.Time
	hits     []Hit
}

// SearchContent runs a search until one of its limits. It holds one pull in memory, and commits
// nothing. If a broker fails, the cursor of the result still has that broker's queues.
func SearchContent(ctx context.Context, a *admin.Admin, search Search) ([]Hit, SearchProgress, error) {
	if err := search.Validate(); err != nil {
		return nil, SearchProgress{}, err
	}
	flags := map[bool]string{true: "(?i)"}[search.IgnoreCase]
	s := &searcher{Search: search, a: a, pattern: regexp.MustCompile(flags + regexp.QuoteMeta(search.Text)), deadline: time.Now().Add(search.Limits.Time)}
	whole, listErr := a.ReadableQueues(ctx, s.Topic)
	queues, narrowErr := admin.Gather(whole, func(q admin.Queue) ([]*searchQueue, error) {
		q.MinOffset = max(q.MinOffset, s.Search.Cursor[q.BrokerName][q.QueueID])
		q, err := narrow(ctx, a, q, s.Filter)
		return []*searchQueue{{Queue: q, failed: err != nil}}, err
	})
	if admin.Failed(listErr) {
		return nil, SearchProgress{}, listErr
	}
	errs := []error{listErr, narrowErr}
	for first := true; first || !s.isSpent() && time.Now().Before(s.deadline); first = false {
		q := leastAdvanced(queues)
		if q == nil {
			break
		}
		if err := s.readOn(ctx, q); err != nil {
			q.failed, errs = true, append(errs, fmt.Errorf("queue %d of %s on %s: %w", q.QueueID, q.Topic, q.BrokerName, err))
		}
	}
	s.sumUp(queues, listErr != nil)
	slices.SortStableFunc(s.hits, func(a, b Hit) int { return cmp.Compare(a.Stored, b.Stored) })
	err := admin.JoinDistinct(errs...)
	if err != nil && s.Messages > 0 {
		err = admin.AsPartial(err)
	}
	return s.hits, s.SearchProgress, err
}

// leastAdvanced returns the queue to read next, so that all advance through time together.
func leastAdvanced(queues []*searchQueue) (next *searchQueue) {
	for _, q := range queues {
		if !q.failed && q.MinOffset < q.MaxOffset && (next == nil || q.reached < next.reached) {
			next = q
		}
	}
	return next
}

func (s *searcher) isSpent() bool {
	return len(s.hits) >= s.Limits.Hits || s.Messages >= s.Limits.Messages || s.Bytes >= s.Limits.Bytes
}

// readOn searches one pull of q.
func (s *searcher) readOn(ctx context.Context, q *searchQueue) error {
	got, err := s.a.Client().Pull(ctx, pullRequest(q.QueueRef, q.MinOffset, int(min(q.MaxOffset-q.MinOffset, readPage)), s.Filter))
	if err != nil {
		return err
	}
	if got.Next <= q.MinOffset {
		return errors.New("the broker does not deliver its next message")
	}
	for i := range got.Messages {
		m := &got.Messages[i]
		// The messages of a batch share an offset, and those of an LMQ have that of another queue.
		beginsRecord := i > 0 && m.Topic == q.Topic && m.QueueOffset > got.Messages[i-1].QueueOffset
		if beginsRecord && (s.isSpent() || time.Now().After(s.deadline)) {
			q.MinOffset = int64(m.QueueOffset)
			return nil
		}
		if s.covers(m) {
			s.examine(m, q.BrokerName)
		}
		q.reached = m.StoreTimestamp
	}
	q.MinOffset = got.Next
	return nil
}

func (s *searcher) examine(m *message.Ext, broker string) {
	body, err := msgtext.Inflate(m.Body, m.SysFlag.CompressionType(), s.Limits.Body)
	if err != nil { // body is what could be decompressed
		s.Unreadable++
	}
	s.Messages++
	s.Bytes += int64(len(body))
	hit := Hit{Excerpt: s.excerpt(body)}
	if hit.Excerpt == "" {
		hit.Excerpt = s.excerpt(unescapeJSON(body))
	}
	for name, value := range m.Properties.All() {
		if hit.Excerpt == "" && s.pattern.MatchString(value) {
			hit.Property, hit.Excerpt = strings.Clone(name), s.excerpt([]byte(value))
		}
	}
	if hit.Excerpt != "" {
		hit.OffsetMsgID, hit.MsgID, hit.Topic, hit.BrokerName = m.MsgID(), strings.Clone(m.UniqKey()), strings.Clone(m.Topic), broker
		hit.QueueID, hit.QueueOffset, hit.Stored = m.QueueID, int64(m.QueueOffset), m.StoreTimestamp
		s.hits = append(s.hits, hit)
	}
}

// excerpt returns the first match in text with what surrounds it, or "".
func (s *searcher) excerpt(text []byte) string {
	const around = 40 // bytes
	match := s.pattern.FindIndex(text)
	if match == nil {
		return ""
	}
	from, to := max(match[0]-around, 0), min(match[1]+around, len(text))
	excerpt := strings.ToValidUTF8(string(text[from:to]), "")
	if from > 0 {
		excerpt = "…" + excerpt
	}
	if to < len(text) {
		excerpt += "…"
	}
	return excerpt
}

// sumUp says what is left. brokerMissing means that there are further queues.
func (s *searcher) sumUp(queues []*searchQueue, brokerMissing bool) {
	cursor := s.Search.Cursor.Clone()
	var reached []int64
	for _, q := range queues {
		admin.PutInner(cursor, q.BrokerName, q.QueueID, q.MinOffset)
		if q.MinOffset < q.MaxOffset {
			s.Left, reached = s.Left+q.MaxOffset-q.MinOffset, append(reached, q.reached)
		}
	}
	if s.Left > 0 || brokerMissing {
		s.SearchProgress.Cursor = cursor.String()
	}
	if s.Left > 0 && !brokerMissing {
		s.Reached = slices.Min(reached)
	}
}
