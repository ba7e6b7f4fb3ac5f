package instore

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// wantTimersOf checks the count and the list of the pending timers of a topic.
func (r *rig) wantTimersOf(topic, bodies string) {
	r.t.Helper()
	r.pass(0)
	var listed []string
	_, err := r.UpcomingTimers(r.t.Context(), 9, func(name string) bool { return name == topic }, func(at message.PhysicalOffset, _ int64) {
		m, err := r.MessageAt(at)
		r.must(err)
		listed = append(listed, string(m.Body))
	})
	r.must(err)
	var counted int64
	for _, t := range r.Timers().Topics {
		if t.Topic == topic {
			counted = t.Pending
		}
	}
	want := strings.Fields(bodies)
	if fmt.Sprint(listed) != fmt.Sprint(want) || counted != int64(len(want)) {
		r.t.Errorf("%s lists %q and counts %d, want %q", topic, listed, counted, want)
	}
}

func TestTopicsWithOneHashHaveTheirOwnTimers(t *testing.T) {
	const first, second = "shop-0a", "shop-1B"
	if message.JavaHash(first) != message.JavaHash(second) {
		t.Fatal("the names have different hashes")
	}
	run(t, func(r *rig) {
		send := func(topic, body string, d time.Duration) {
			m := delayed(body, d)
			m.Topic = topic
			r.put(m)
		}
		r.open()
		send(first, "a1", 5200*time.Millisecond)
		send(first, "a2", 5700*time.Millisecond)
		send(second, "b1", 5800*time.Millisecond)
		send(second, "b2", time.Hour)
		send(second, "b3", 2*time.Hour)
		r.wantTimersOf(first, "a1 a2")
		r.wantTimersOf(second, "b1 b2 b3")

		r.stop()
		r.open()
		r.pass(5500 * time.Millisecond) // in the middle of their slot
		r.wantTimersOf(first, "a2")
		r.wantTimersOf(second, "b1 b2 b3")

		// Only the second topic is left in the files, and the first one returns.
		r.pass(time.Minute)
		r.stop()
		r.open()
		send(first, "a3", time.Hour)
		r.wantTimersOf(first, "a3")
		r.wantTimersOf(second, "b2 b3")
	})
}

// unnumberTopics makes the timer files of a stopped store those of a release that wrote no numbers of topics.
// All units must be pending.
func (r *rig) unnumberTopics() {
	const log, checkpoint, posSum, posCRC = "timerlog/00000000000000000000", "config/timercheck", 80, 128
	rewrite := func(name string, change func([]byte)) {
		old, err := vfs.ReadFile(r.fs, "/s/"+name, 1<<20)
		r.must(err)
		changed := slices.Clone(old)
		change(changed)
		for i := range old {
			if bits := old[i] ^ changed[i]; bits != 0 {
				r.flipBits(name, int64(i), bits)
			}
		}
	}
	var sum uint64
	rewrite(log, func(b []byte) {
		for _, ok := timer.DecodeUnit(b); ok; _, ok = timer.DecodeUnit(b) {
			clear(b[44:timer.UnitSize])
			sum += uint64(crc32.ChecksumIEEE(b[:timer.UnitSize]))
			b = b[timer.UnitSize:]
		}
	})
	rewrite(checkpoint, func(b []byte) {
		binary.BigEndian.PutUint64(b[posSum:], sum)
		binary.BigEndian.PutUint32(b[posCRC:], crc32.ChecksumIEEE(b[:posCRC]))
	})
}

func TestTimersWithoutNumbersOfTopicsAreFoundByName(t *testing.T) {
	const first, second = "shop-0a", "shop-1B"
	run(t, func(r *rig) {
		send := func(topic, body string, d time.Duration) {
			m := delayed(body, d)
			m.Topic = topic
			r.put(m)
		}
		want := func(topic, bodies string) {
			t.Helper()
			var listed []string
			complete, err := r.UpcomingTimersOf(t.Context(), 9, topic, func(at message.PhysicalOffset, _ int64) {
				m, err := r.MessageAt(at)
				r.must(err)
				listed = append(listed, string(m.Body))
			})
			if got := strings.Join(listed, " "); got != bodies || !complete || err != nil {
				t.Errorf("%s lists %q, want %q; complete %t, %v", topic, got, bodies, complete, err)
			}
		}
		r.open()
		send(first, "a1", 5200*time.Millisecond)
		send(first, "a2", 5700*time.Millisecond)
		send(second, "b1", 5800*time.Millisecond)
		send(second, "b2", time.Hour)
		r.pass(0)
		r.stop()
		r.unnumberTopics()
		r.open()
		r.pass(0)
		if topics := r.Timers().Topics; len(topics) != 1 {
			t.Fatalf("the units still have numbers: %+v", topics)
		}
		want(first, "a1 a2")
		want(second, "b1 b2")
		r.pass(5500 * time.Millisecond) // in the middle of their slot
		want(first, "a2")
		want(second, "b1 b2")
	})
}
