package timer_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/golden"
	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/overlayfs"
	"github.com/gantrymq/gantry/message"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, o gantry.Options) *gantry.Store {
	t.Helper()
	s, err := gantry.Open(t.Context(), "/s", &o)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

// The files in testdata list what the Java client sent, less what it recalled
// and what the Java broker had delivered when it stopped.
func TestPendingOfJavaBrokers(t *testing.T) {
	const log = "/s/timerlog/0000000000000000"
	changes := map[string]func(vfs.FS) error{
		"as left":         func(vfs.FS) error { return nil },
		"no checkpoint":   func(f vfs.FS) error { return f.Remove("/s/config/timercheck") },
		"torn checkpoint": func(f vfs.FS) error { return vfs.WriteFileAtomic(f, "/s/config/timercheck", []byte("torn")) },
		"no first file":   func(f vfs.FS) error { return f.Remove(log + "0000") },
		"no second file":  func(f vfs.FS) error { return f.Remove(log + "4096") },
		"garbage log":     func(f vfs.FS) error { return vfs.WriteFileAtomic(f, log+"0000", []byte("garbage")) },
	}
	for name, count := range map[string]int{"5.4.0-timer-clean": 137, "5.4.0-timer-killed": 196} {
		want, err := os.ReadFile("testdata/" + name + ".txt")
		must(t, err)
		mem := memfs.New()
		must(t, golden.UnpackTo(mem, "/s", "waiting/"+name))
		s := open(t, gantry.Options{FS: mem, ReadOnly: true})
		for what, change := range changes {
			t.Run(name+"/"+what, func(t *testing.T) {
				fsys := overlayfs.New(mem)
				must(t, change(fsys))
				timers, err := timer.Pending(t.Context(), fsys, "/s", &timer.Records{Store: s})
				must(t, err)
				var got []string
				for _, p := range timers {
					got = append(got, fmt.Sprintf("%s %s/%d %d\n", p.Key, p.To.Topic, p.To.ID, p.Due))
				}
				slices.Sort(got)
				if len(got) != count || strings.Join(got, "") != string(want) {
					t.Errorf("%d timers, want the %d of testdata; got\n%s", len(got), count, got)
				}
			})
		}
	}
}

// record is a message with the properties of a timer for T/0.
func record(topic string, props ...string) *message.Message {
	all := append([]string{"REAL_TOPIC", "T", "REAL_QID", "0", "TIMER_OUT_MS", "5000"}, props...)
	return &message.Message{Topic: topic, Body: []byte("m"), BornTimestamp: 1, Properties: message.NewProperties(all...)}
}

func storeOf(t *testing.T, records ...*message.Message) *gantry.Store {
	s := open(t, gantry.Options{FS: memfs.New(), CommitLogFileSize: 1 << 16, ConsumeQueueFileSize: 2000, NoIndex: true})
	for _, m := range records {
		_, err := s.Put(t.Context(), m)
		must(t, err)
	}
	must(t, s.WaitDispatched(t.Context()))
	return s
}

func TestPendingOutsideTheWheel(t *testing.T) {
	const wheel = message.TimerTopic
	type records = []*message.Message
	sent := record(wheel, "UNIQ_KEY", "k")
	rolled := record(wheel, "UNIQ_KEY", "k", "TIMER_ROLL_TIMES", "1", "TIMER_DEQUEUE_MS", "3000")
	for name, tc := range map[string]struct {
		records records
		want    []message.QueueOffset // in the timer topic
	}{
		"sent":                  {records{sent}, []message.QueueOffset{0}},
		"rolled":                {records{sent, rolled}, []message.QueueOffset{1}},
		"rolled and delivered":  {records{sent, rolled, record("T", "UNIQ_KEY", "k", "TIMER_DEQUEUE_MS", "6000")}, nil},
		"rolled and cancelled":  {records{sent, record(wheel, "TIMER_DEL_UNIQKEY", "k"), rolled}, nil},
		"cancelled by 5.3.2":    {records{sent, record(wheel, "TIMER_DEL_UNIQKEY", "T+k")}, nil},
		"another one cancelled": {records{sent, record(wheel, "TIMER_DEL_UNIQKEY", "x")}, []message.QueueOffset{0}},
		"twins, one delivered":  {records{record(wheel), record(wheel), record("T", "TIMER_DEQUEUE_MS", "6000")}, []message.QueueOffset{1}},
		"no timer":              {records{{Topic: wheel, Body: []byte("m")}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := storeOf(t, tc.records...)
			timers, err := timer.Pending(t.Context(), memfs.New(), "/s", &timer.Records{Store: s})
			must(t, err)
			var got []message.QueueOffset
			for _, p := range timers {
				m, err := s.MessageAt(p.Physical)
				must(t, err)
				got = append(got, m.QueueOffset)
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("pending are %d, want %d", got, tc.want)
			}
		})
	}
}

type failingStore struct {
	timer.Store
	err error
}

func (s failingStore) MessageAt(message.PhysicalOffset) (message.Ext, error) {
	return message.Ext{}, s.err
}

func TestPendingTellsUnreadableRecords(t *testing.T) {
	s := storeOf(t, record(message.TimerTopic))
	r := &timer.Records{Store: failingStore{s, gantry.ErrCorrupt}}
	if _, err := timer.Pending(t.Context(), memfs.New(), "/s", r); err != nil || r.Damaged != 1 {
		t.Errorf("%d damaged, %v, want 1 and no error", r.Damaged, err)
	}
	r = &timer.Records{Store: failingStore{s, os.ErrPermission}}
	if _, err := timer.Pending(t.Context(), memfs.New(), "/s", r); !errors.Is(err, os.ErrPermission) {
		t.Errorf("got %v, want the error of the read", err)
	}
}
