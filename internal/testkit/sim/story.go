package sim

import (
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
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

// A removal is the deletion of a log file. There are so many that a story has only those of a message's file.
type removal struct {
	Line
	group *group
	start int64
}

// tellOfLocked adds what has happened to a message, which may be nil.
func (c *cluster) tellOfLocked(name string, m *model.Message) {
	if m == nil {
		return
	}
	for _, g := range c.groups {
		events := g.ledger.Events(m)
		for _, e := range events {
			c.tellLocked(e.At, name+" "+m.ID+" "+e.Text)
		}
		for _, r := range c.removals {
			if len(events) > 0 && m.At > 0 && r.group == g && r.start == m.At-m.At%LogFileSize && r.At.After(m.Sent) {
				c.tellLocked(r.At, r.Text)
			}
		}
	}
}

func (c *cluster) note(what ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tellLocked(time.Now(), strings.TrimSpace(fmt.Sprintln(what...)))
}

// The lines of a server's log that a story tells.
const (
	masterElected = "master elected"
	roleChanged   = "role changed"
	storeOpened   = "store opened"
	archiveBegun  = "archive begun"
	fileRemoved   = "removed commit log file"
	logDiverged   = "the log has diverged from the master's, or ends before it; that part was quarantined"
	logPassed     = "the master has already deleted the messages that follow this log, so this log was deleted"
)

// attributes are those of a line in a server's log.
type attributes map[string]slog.Value

func (a attributes) number(name string) int64 {
	n, _ := strconv.ParseInt(a[name].String(), 10, 64) // a missing one is 0
	return n
}

// fileStart returns the position at which the log file begins that the line names.
func (a attributes) fileStart() int64 {
	start, _ := strconv.ParseInt(filepath.Base(a["file"].String()), 10, 64) // a broker has named it
	return start
}

// logged tells of elections and of cuts of the log, and passes on what a broker reports as lost.
func (h *host) logged(r slog.Record) {
	h.cluster.noteProof(ByLog, r.Message)
	if h.cluster.leaders != nil {
		h.noteLeadership(r.Message)
	}
	if r.Level < slog.LevelInfo && r.Message != storedUnchecked {
		return
	}
	attrs := attributes{}
	r.Attrs(func(a slog.Attr) bool {
		attrs[a.Key] = a.Value
		return true
	})
	if slices.Contains(stepsOfAMove, r.Message) {
		base.Signal(h.cluster.stepped)
	}
	switch {
	case slices.Contains(movesLog, r.Message):
		h.tellOfRecord(r.Message)
	case strings.HasPrefix(r.Message, lingerBegins):
		h.lingers = true
		h.cluster.note(h.name, "lingers")
	case r.Message == masterElected:
		h.tellOfElection(attrs["addr"].String(), attrs["reason"].String())
	case h.group == nil:
	case r.Message == archiveBegun:
		h.group.hasBegunArchive.Store(true)
	case r.Message == storedUnchecked:
		h.group.ledger.StoredUnchecked(attrs["physicalOffset"].Int64())
	case r.Message == roleChanged:
		h.isMaster = attrs["isMaster"].Bool()
		h.group.ledger.SetMaster(h.name, h.isMaster)
		if h.isMaster { // a controller may die before it logs an election
			h.group.checkElected(h)
		}
	default:
		h.tellOfCut(r.Message, attrs)
		h.group.reported(r.Message, attrs)
	}
}

// tellOfRecord tells of a line of movesLog.
func (h *host) tellOfRecord(line string) {
	c := h.cluster
	c.note(h.name, "logs:", line)
	if c.replacement != nil {
		c.replacement.logged[line] = true
		base.Signal(c.stepped)
	}
}

// tellOfElection also begins the reign of the elected broker, which may serve before it logs its role.
// A failover counts as a fault, also if its cause is a slow disk, or a stop at which no slave could take over.
func (h *host) tellOfElection(addr, reason string) {
	for _, g := range h.cluster.groups {
		for _, b := range g.machines {
			if b.Addr == addr {
				g.note(h.name, "elects", b.name+":", reason)
				if last := g.lastElected.Swap(b); last != nil && last != b && !strings.Contains(reason, "switchover") {
					base.Reached("failover")
					g.noteFault()
				}
				g.ledger.SetMaster(b.name, true)
				g.checkElected(b)
			}
		}
	}
}

// tellOfCut tells of a line by which a broker's log may have become shorter.
func (h *host) tellOfCut(text string, attrs attributes) {
	c := h.cluster
	if text == logDiverged || text == logPassed {
		c.mu.Lock()
		h.cutAt = time.Now()
		c.mu.Unlock()
	}
	switch text {
	case storeOpened:
		if h.hasRecovered = !attrs["cleanStop"].Bool(); h.hasRecovered {
			c.note(h.name, "recovers a log that begins at", attrs["min"], "and ends at", attrs["end"])
		}
	case logDiverged:
		to := attrs.number("physicalOffset")
		c.note(h.name, "cuts its log from", to+attrs.number("bytes"), "back to", to)
	case logPassed:
		c.note(h.name, "deletes its log from", attrs["first"], "to", attrs["end"], "because the master's begins later")
	case fileRemoved:
		start := attrs.fileStart()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.removals = append(c.removals, removal{Line{time.Now(), fmt.Sprintf("%s removes its log file at %d: %s", h.name, start, attrs["reason"])}, h.group, start})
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
