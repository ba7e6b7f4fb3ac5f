package main

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Only the messages before the first mark that is kept may be missing.
func TestReplayAllowsOnlyForWhatWasReleased(t *testing.T) {
	m := &marks{ends: ends{wideTopic: make([]int64, 3)}}
	for i := range 4 {
		m.add(mark{ends{wideTopic: m.ends[wideTopic]}, int64(100 * i)})
		m.count(wideTopic, 7) // 3, 2 and 2
	}
	if first := m.trim(150); first.logEnd != 100 || m.keptBytes() != 200 {
		t.Errorf("the log is kept from %d, for %d bytes", first.logEnd, m.keptBytes())
	}
	w := witness{&replay{marks: m}, wideTopic}
	want := []wire.Range{{Queue: 0, From: 3, To: 9}, {Queue: 1, From: 2, To: 6}, {Queue: 2, From: 2, To: 6}}
	if got := w.keptRanges(wideTopic); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if err := w.Skipped(wire.Range{Queue: 0, To: 3}); err != nil {
		t.Error(err)
	}
	if err := w.Skipped(wire.Range{Queue: 1, To: 3}); !errors.Is(err, bench.ErrMissing) {
		t.Errorf("a kept message is skipped with %v", err)
	}
}

// Timers do not disturb the turns of the queues, on which marks.count relies.
func TestTimersComeBetweenTheTurns(t *testing.T) {
	const queues, n = 7, 250
	p := withTimers{inTurnTo(wire.Remoting{Topic: wideTopic}, queues), inTurnTo(wire.Remoting{Topic: timerTopic}, 1), time.Hour}
	others := 0
	for i := range n + n/timerAfter {
		cmd, _, err := remoting.DecodeFrame(p.Append(nil, wire.Send{Queue: i, First: i, Count: 1}))
		if err != nil {
			t.Fatal(err)
		}
		h, err := remoting.DecodeSendMessage(cmd)
		if err != nil || (h.Topic == timerTopic) != strings.Contains(string(h.Properties), message.PropTimerDelayMS+"\x01") {
			t.Fatalf("send %d: %+v, %v", i, h, err)
		}
		if h.Topic == wideTopic {
			if int(h.QueueID) != others%queues {
				t.Fatalf("message %d goes to queue %d", others, h.QueueID)
			}
			others++
		}
	}
	if others != n {
		t.Errorf("%d messages are no timers, want %d", others, n)
	}
}

func TestLargeRunChecksItsRoomFirst(t *testing.T) {
	usual := largeOptions{size: 40e9, memory: 1 << 30, queues: 10_000, duration: time.Hour}
	if usual.space() > 50e9 {
		t.Errorf("the usual run needs %d bytes, more than the manual says", usual.space())
	}
	usual.size = 1e17
	r := &runner{options: options{dir: t.TempDir(), large: usual}}
	if err := runLarge(t.Context(), r); err == nil || !strings.Contains(err.Error(), "the run needs 110 PB") {
		t.Errorf("got %v", err)
	}
}

func TestPageSaysWhatStaysLevel(t *testing.T) {
	dir := t.TempDir()
	pageHas := func(results []bench.Result, wanted ...string) {
		t.Helper()
		if err := writeReport(dir, records{{Scale: 1, Results: results}}); err != nil {
			t.Fatal(err)
		}
		text, _ := os.ReadFile(filepath.Join(dir, developersPage+".md"))
		for _, want := range wanted {
			if !strings.Contains(string(text), want) {
				t.Fatalf("%q is missing in:\n%s", want, text)
			}
		}
	}
	pageHas(nil)
	if page := readPage(t, dir, developersPage); strings.Contains(page, "## A large store") {
		t.Errorf("a step that has not run has a section in:\n%s", page)
	}

	results := []bench.Result{{Name: ourName, Mode: startTenthMode, Seconds: 2}, {Name: ourName, Mode: startFullMode, Seconds: 4}}
	for i := range int64(8) {
		// The threads rise only while the caches fill, and the descriptors have one peak.
		footprint := bench.Footprint{Mappings: 100 + 10*i, Threads: min(1+10*i, 20), Descriptors: 50}
		if i == 5 {
			footprint.Descriptors = 500
		}
		results = append(results, bench.Result{Name: ourName, Mode: largeFillMode, Seconds: 1, PerSecond: float64(800 - 100*i), Footprint: footprint})
	}
	pageHas(results, "| mappings | 125 | 165 | **grows** |", "| threads | 20 | 20 | level |", "| descriptors | 50 | 50 | level |",
		"| rate | 550/s | 150/s | **falls** |", "| 2.00 s | 4.00 s | **grows** |", "| p99 | | | not measured |", "(benchmarks/large-fill.svg)")
	svg, _ := os.ReadFile(filepath.Join(dir, developersPage, "large-fill.svg"))
	if err := xml.Unmarshal(svg, new(struct{})); err != nil || strings.Count(string(svg), "<polyline") != len(curvesOf[largeFillMode]) {
		t.Errorf("want XML with a line for each curve: %v\n%s", err, svg)
	}
}
