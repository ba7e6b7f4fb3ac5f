package sim

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// A Line is a line of a story.
type Line struct {
	At   time.Time
	Text string
}

func (l Line) String() string { return l.At.Format(model.Clock) + " " + l.Text }

// tellLocked adds a line at its place in the story, which ends with a failure.
func (c *cluster) tellLocked(at time.Time, text string) {
	if c.outcome.Broken != "" {
		return
	}
	if c.Log != nil {
		fmt.Fprintln(c.Log, Line{at, "STORY " + text})
	}
	i := len(c.outcome.Story)
	for i > 0 && c.outcome.Story[i-1].At.After(at) {
		i--
	}
	c.outcome.Story = slices.Insert(c.outcome.Story, i, Line{at, text})
}

func (c *cluster) tellOfLocked(m *model.Message) {
	if m == nil {
		return
	}
	c.tellLocked(m.Sent, "THE MESSAGE "+m.ID+" is sent")
	if m.Acknowledged {
		c.tellLocked(m.Answered, fmt.Sprintf("THE MESSAGE is acknowledged with offset %d, at position %d", m.Offset, m.At))
	}
}

func (c *cluster) note(what ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tellLocked(time.Now(), strings.TrimSpace(fmt.Sprintln(what...)))
}

// logged tells of elections, notes a failed cut, and passes on what a broker reports as lost.
func (h *host) logged(r slog.Record) {
	isElection := r.Message == "master elected"
	if !isElection && r.Level < slog.LevelWarn && r.Message != "topic deleted" && r.Message != beganLate {
		return
	}
	attrs := map[string]slog.Value{}
	r.Attrs(func(a slog.Attr) bool {
		attrs[a.Key] = a.Value
		return true
	})
	if isElection {
		for _, b := range h.cluster.hosts() {
			if b.Addr == attrs["addr"].String() {
				h.cluster.note(h.name, "elects", b.name)
			}
		}
	} else if h.group != nil {
		h.group.reported(r.Message, attrs)
	}
}

// A Tally counts by name.
type Tally map[string]int

// Add adds the counts of other.
func (t Tally) Add(other Tally) {
	for name, n := range other {
		t[name] += n
	}
}

// Sum returns the sum of all counts.
func (t Tally) Sum() (all int) {
	for _, n := range t {
		all += n
	}
	return all
}

func (t Tally) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(t)) {
		parts = append(parts, fmt.Sprint(name, " ", t[name]))
	}
	return "(" + strings.Join(parts, ", ") + ")"
}
