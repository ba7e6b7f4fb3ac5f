package malformed

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// Protocols of a request.
const (
	Remoting = "remoting"
	GRPC     = "grpc"
	HTTP     = "http"
)

// Unknown stands for what a request does not tell, or a server cannot read of it.
const Unknown = "unknown"

const (
	// Memory is how long a series is kept after its last request.
	Memory = 10 * time.Minute
	// A Record keeps maxSeries series. One host has at most maxOfHost of them, so that a client
	// which varies its requests does not push out those of the others.
	maxSeries, maxOfHost = 48, 12
	// Bounds of texts in bytes.
	maxName, maxSubject, maxReason = 100, 255, 300
	// maxEncoded is more than Encode returns.
	maxEncoded = 1 << 20
)

// A Kind is what requests are counted by. Its texts are the server's own, so clients cannot invent
// labels of a metric.
type Kind struct {
	Protocol string `json:"protocol"`
	Request  string `json:"request"` // the name of a code or a method, or Unknown
}

// A Refusal describes one request. All texts but those of Kind may be the client's.
type Refusal struct {
	Kind
	Remote   netip.AddrPort `json:"remote,omitzero"`
	Client   string         `json:"client,omitempty"` // its id
	Language string         `json:"language"`
	Version  string         `json:"version"`
	Field    string         `json:"field"`
	Reason   string         `json:"reason,omitempty"`
	// Topic and Group, which is one of consumers, are "" if they are not known.
	Topic string `json:"topic,omitempty"`
	Group string `json:"group,omitempty"`
}

// A Series is the rejections of one host that have the same kind, language, version, field, topic
// and group. It describes the last of them.
type Series struct {
	Refusal
	Proxy string `json:"proxy,omitempty"` // the proxy that has refused them, if it was not this server
	Count int64  `json:"count"`
	// Age is that of the last rejection. Unlike a time, it means the same under any clock.
	Age time.Duration `json:"ageNanos"`
	// Lasted is the time from the first refusal to the last.
	Lasted time.Duration `json:"lastedNanos,omitempty"`

	at time.Time
}

func (s *Series) key() string {
	return strings.Join([]string{s.Proxy, s.Remote.Addr().String(), s.Request, s.Language, s.Version, s.Field}, "\n")
}

// A Record has the rejections of one server. The zero value is ready for concurrent use.
type Record struct {
	lines base.RefusalLog

	mu     sync.Mutex
	counts map[Kind]uint64
	series []Series // in the order of their last change
}

// Note counts a rejection, keeps it for the doctor, and logs it at a bounded rate.
func (r *Record) Note(log *slog.Logger, n Refusal) {
	for _, name := range []*string{&n.Client, &n.Language, &n.Version, &n.Field} {
		*name = cmp.Or(Inert(*name, maxName), Unknown)
	}
	n.Reason, n.Remote = Inert(n.Reason, maxReason), withoutZone(n.Remote)
	n.Topic, n.Group = Inert(n.Topic, maxSubject), Inert(n.Group, maxSubject)
	s := Series{Refusal: n, Count: 1, at: time.Now()}
	r.mu.Lock()
	if r.counts == nil {
		r.counts = make(map[Kind]uint64)
	}
	r.counts[n.Kind]++
	if old := r.makeRoomLocked(&s); old.Count > 0 {
		s.Count, s.Lasted = old.Count+1, old.Lasted+s.at.Sub(old.at)
	}
	r.series = append(r.series, s)
	r.mu.Unlock()
	r.lines.Note(log, slog.LevelWarn, s.key(), "malformed request", "protocol", n.Protocol, "request", n.Request,
		"remote", n.Remote, "client", n.Client, "language", n.Language, "version", n.Version, "field", n.Field, "err", n.Reason)
}

// makeRoomLocked removes the series that s continues and returns it. Without one, it removes
// an old series if a limit requires that.
func (r *Record) makeRoomLocked(s *Series) (continued Series) {
	r.expireLocked()
	ofHost, drop := 0, -1
	for i := range r.series {
		old := &r.series[i]
		if old.Proxy != s.Proxy || old.Remote.Addr() != s.Remote.Addr() {
			continue
		}
		if old.Kind == s.Kind && old.Language == s.Language && old.Version == s.Version && old.Field == s.Field && old.Topic == s.Topic && old.Group == s.Group {
			continued = *old
			r.series = slices.Delete(r.series, i, i+1)
			return continued
		}
		if ofHost == 0 {
			drop = i
		}
		ofHost++
	}
	switch {
	case ofHost >= maxOfHost:
		r.series = slices.Delete(r.series, drop, drop+1)
	case len(r.series) >= maxSeries:
		r.series = slices.Delete(r.series, 0, 1)
	}
	return Series{}
}

func (r *Record) expireLocked() {
	now := time.Now()
	r.series = slices.DeleteFunc(r.series, func(s Series) bool { return now.Sub(s.at) >= Memory })
}

// Adopt keeps the series that a proxy has reported, in the place of earlier reports of them. The
// proxy has logged and counted them itself. They must come from Decode.
func (r *Record) Adopt(reported []Series) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range reported {
		s.Proxy, s.at = cmp.Or(s.Proxy, Unknown), time.Now().Add(-s.Age)
		r.makeRoomLocked(&s)
		r.series = append(r.series, s)
	}
}

// Counts returns the number of rejections since the start.
func (r *Record) Counts() map[Kind]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.counts)
}

// Recent returns the series with a rejection within Memory.
func (r *Record) Recent() []Series {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expireLocked()
	recent := slices.Clone(r.series)
	for i := range recent {
		recent[i].Age = time.Since(recent[i].at)
	}
	return recent
}

// Encode returns series as a JSON array, or "" if there are none.
func Encode(all []Series) string {
	if len(all) == 0 {
		return ""
	}
	text, _ := json.Marshal(all) // strings and integers cannot fail
	return string(text)
}

// Decode reads what Encode has written. It does not trust the sender, so the texts that it returns
// are bounded and printable.
func Decode(text string) ([]Series, error) {
	if text == "" {
		return nil, nil
	}
	if len(text) > maxEncoded {
		return nil, fmt.Errorf("the list of malformed requests has %d bytes, at most %d", len(text), maxEncoded)
	}
	var slots [maxSeries]*Series // the elements beyond an array take no memory
	if err := json.Unmarshal([]byte(text), &slots); err != nil {
		return nil, fmt.Errorf("the list of malformed requests: %w", err)
	}
	var all []Series
	for _, s := range slots {
		if s == nil {
			continue
		}
		for _, name := range []*string{&s.Proxy, &s.Protocol, &s.Request, &s.Client, &s.Language, &s.Version, &s.Field} {
			*name = Inert(*name, maxName)
		}
		s.Reason, s.Age = Inert(s.Reason, maxReason), min(max(s.Age, 0), Memory)
		s.Remote, s.Topic, s.Group = withoutZone(s.Remote), Inert(s.Topic, maxSubject), Inert(s.Group, maxSubject)
		all = append(all, *s)
	}
	return all, nil
}

// Inert returns a bounded copy of a client's text that can neither steer a terminal nor begin a line.
// A copy does not keep the memory of the request.
func Inert(text string, limit int) string {
	var b strings.Builder
	for _, r := range base.Clip(text, limit) {
		if !strconv.IsPrint(r) {
			r = '\uFFFD'
		}
		b.WriteRune(r)
	}
	return base.Clip(b.String(), limit)
}

// withoutZone drops the zone of an address, which may be any text.
func withoutZone(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().WithZone(""), a.Port())
}
