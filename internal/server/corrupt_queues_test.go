package server

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const unitSize = 20 // bytes: position, size and tags code

func TestCorruptConsumeQueueSkipsNothing(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for name, c := range map[string]struct {
		at    int64
		bytes string
	}{
		"a zeroed sector":          {512, string(make([]byte, 512))},
		"zeros from a unit's size": {30*unitSize + 11, string(make([]byte, 2*unitSize-4))},
		"garbage":                  {30 * unitSize, strings.Repeat("\xde\x01\x7f", unitSize)},
		"garbage that looks valid": {30 * unitSize, strings.Repeat("\x01", 5*unitSize)},
		"a position in a record":   {30*unitSize + 7, "\x01"},
		"a position after the log": {30*unitSize + 2, "\x01"},
		"another size":             {30*unitSize + 10, "\x01"},
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(s *tamperSite) {
				s.overwrite("consumequeue/T/0", c.at, c.bytes)
				s.restart()
				offsets, next := 0, message.QueueOffset(0)
				for ; next < backlog; time.Sleep(time.Second) {
					got, err := s.store().Get("T", 0, next, store.GetOptions{Max: backlog})
					if offsets, next = offsets+len(got.Records), got.NextOffset; offsets != int(next) {
						s.t.Fatalf("%d messages up to offset %d: %v, %v", offsets, next, got.Damaged, err)
					}
				}
				s.wantReport("corrupt, and are rebuilt from the commit log")
				s.same(s.metric("gantry_store_missing_files_total"), 1) // one rebuild is enough
				s.same(len(s.consumed()), backlog)
			})
		})
	}
}

func TestUnitThatPointsBeforeTheLogIsRebuilt(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		const corrupt = 90 // in the second log file
		used, _ := s.logFiles()
		s.must(s.edge.Shutdown(s.t.Context()))
		s.remove(used[0])
		s.overwrite("consumequeue/T/0", corrupt*unitSize+5, "\x00")
		s.boot()
		_, _ = s.store().Get("T", 0, corrupt, store.GetOptions{}) // it meets the unit
		time.Sleep(time.Minute)
		got, err := s.store().Get("T", 0, corrupt, store.GetOptions{Max: 1})
		s.must(err)
		s.same(got.Records[0].QueueOffset, message.QueueOffset(corrupt))
		s.wantReport("corrupt, and are rebuilt from the commit log")
	})
}

func TestFilterSkipsNoMessageForACorruptTagsCode(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, at := range []int64{12, 16, 19} { // in the unit
		withBacklog(t, func(s *tamperSite) {
			for i := range 40 {
				tag := []string{"paid", "created"}[i%2]
				_, err := s.store().Put(s.t.Context(), &message.Message{Topic: "Tagged", Body: []byte("x"), Properties: message.Properties("").Set(message.PropTags, tag)})
				s.must(err)
			}
			s.restart() // the units are in their files
			s.overwrite("consumequeue/Tagged/0", 30*unitSize+at, "\x01")
			s.restart()
			paid := 0
			for next := message.QueueOffset(0); next < 40; time.Sleep(time.Second) {
				got, _ := s.store().Get("Tagged", 0, next, store.GetOptions{Filter: store.Tags("paid")})
				paid, next = paid+len(got.Records), got.NextOffset
			}
			s.same(paid, 20)
			s.wantReport("corrupt, and are rebuilt from the commit log")
		})
	}
}

func TestPopSkipsNoUnitWithTheCodeOfAnotherTag(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, restarts := range []bool{false, true} {
		withBacklog(t, func(s *tamperSite) {
			s.drain("H", "tag=TagB")
			for _, tag := range []string{"TagA", "TagA", "TagB", "TagA"} {
				s.post(200, "T/messages?tag="+tag, tag)
			}
			time.Sleep(time.Minute) // the units are in their file
			files := s.files("consumequeue/T/0")
			const corrupt, unitsInFile = backlog + 2, 100
			s.overwrite(strings.TrimPrefix(files[corrupt/unitsInFile], "/data"), corrupt%unitsInFile*unitSize+19, "\x07") // TagB ends in 8
			if restarts {
				s.restart()
			}
			var got []string
			for range 5 {
				for _, m := range s.try("T/groups/H/receive?wait=1s&invisible=1h&tag=TagB", "").Messages { // it fails during the rebuild
					got = append(got, m.Body)
				}
				time.Sleep(10 * time.Second)
			}
			s.same(got, "[TagB]")
			s.wantReport("corrupt, and are rebuilt from the commit log")
		})
	}
}

func TestScrubRebuildsACorruptTagsCode(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		s.restart() // the units are in their files
		s.overwrite("consumequeue/T/0", 30*unitSize+19, "\x01")
		for _, want := range []int64{1, 0} {
			state, err := s.store().Scrub(s.t.Context())
			s.must(err)
			s.same(state.Findings, want)
			time.Sleep(time.Minute)
		}
		s.wantReport("corrupt, and are rebuilt from the commit log")
	})
}

func TestDelayedMessageWithACorruptUnitIsDelivered(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withBacklog(t, func(s *tamperSite) {
		for range 20 {
			m := &message.Message{Topic: "Delayed", Body: []byte("x"), Properties: message.Properties("").Set(message.PropDelay, "3")}
			_, err := s.store().Put(s.t.Context(), m)
			s.must(err)
		}
		s.must(s.edge.Shutdown(s.t.Context()))
		s.overwrite("consumequeue/"+message.ScheduleTopic+"/2", 2*unitSize+7, "\x01")
		time.Sleep(time.Minute) // they are due at the start
		s.boot()
		time.Sleep(time.Minute)
		s.same(s.store().QueueEnd("Delayed", 0), message.QueueOffset(20))
	})
}

func TestStartRebuildsACorruptQueueOfTransactions(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withBacklog(t, func(s *tamperSite) {
		for range 20 {
			props := message.Properties("").Set(message.PropRealTopic, "T").Set(message.PropRealQueueID, "0").Set(message.PropProducerGroup, "P")
			_, err := s.store().Put(s.t.Context(), &message.Message{Topic: message.HalfTopic, Body: []byte("x"), Properties: props})
			s.must(err)
		}
		s.must(s.edge.Shutdown(s.t.Context()))
		s.overwrite("consumequeue/"+message.HalfTopic+"/0", 2*unitSize+7, "\x01")
		s.boot()
		if log := s.warnings.String(); !strings.Contains(log, "opened again to rebuild it") || strings.Contains(log, "cannot be read") {
			s.t.Errorf("the log says:\n%s", log)
		}
		got, err := s.store().Get(message.HalfTopic, 0, 0, store.GetOptions{})
		s.must(err)
		s.same(len(got.Records), 20)
	})
}

// unitBytes returns the bytes of units of a queue, from an offset on.
func (s *tamperSite) unitBytes(queue string, from, n int) string {
	data, err := vfs.ReadFile(s.disk, filepath.Join(s.store().Dir(), "consumequeue", queue, "00000000000000000000"), 1<<30)
	s.must(err)
	return string(data[from*unitSize:][:n*unitSize])
}

// putNumbered stores n messages whose records have the same size.
func (s *tamperSite) putNumbered(topic string, n int, props ...string) {
	for i := range n {
		_, err := s.store().Put(s.t.Context(), &message.Message{Topic: topic, Body: fmt.Appendf(nil, "%s %02d", topic, i), Properties: message.NewProperties(props...)})
		s.must(err)
	}
}

// wantNumbered reads a queue as a consumer does, and expects the messages of putNumbered.
func (s *tamperSite) wantNumbered(topic string, n int) {
	s.t.Helper()
	var got, want []string
	for i := range n {
		want = append(want, fmt.Sprintf("%s %02d", topic, i))
	}
	next := message.QueueOffset(0)
	for range 120 {
		res, _ := s.store().Get(topic, 0, next, store.GetOptions{}) // it fails during the rebuild
		messages, err := res.Messages()
		s.must(err)
		for _, m := range messages {
			got = append(got, string(m.Body))
		}
		next = res.NextOffset
		time.Sleep(time.Second)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s has %q", topic, got)
	}
}

func TestUnitsOfOtherRecordsAreRebuilt(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, source := range []string{"A/0", "B/0"} {
		withBacklog(t, func(s *tamperSite) {
			s.putNumbered("B", 20)
			s.putNumbered("A", 20)
			s.restart() // the units are in their files
			s.overwrite("consumequeue/A/0", 10*unitSize, s.unitBytes(source, 2, 5))
			s.wantNumbered("A", 20)
			s.same(s.metric("gantry_store_missing_files_total"), 1) // one rebuild is enough
		})
	}
}

func TestFilterSkipsNoGarbageThatLooksValid(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		s.putNumbered("A", 20, message.PropTags, "paid")
		s.restart()
		s.overwrite("consumequeue/A/0", 10*unitSize, strings.Repeat("\x01", 3*unitSize))
		paid := 0
		for next := message.QueueOffset(0); next < 20; time.Sleep(time.Second) {
			got, _ := s.store().Get("A", 0, next, store.GetOptions{Filter: store.Tags("paid")})
			paid, next = paid+len(got.Records), got.NextOffset
		}
		s.same(paid, 20)
	})
}

// The search for a queue's first message must not take corrupt units for expired ones.
func TestOldestUnitIsNotTakenForExpired(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, garbage := range map[string]string{"a position before the log": string(make([]byte, 8)), "zeros": string(make([]byte, 3*unitSize))} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(s *tamperSite) {
				used, _ := s.logFiles()
				first := message.QueueOffset(0) // of the second log file
				for at, _ := s.store().PhysicalOffsetOf("T", 0, 0); at < logFileSize; at, _ = s.store().PhysicalOffsetOf("T", 0, first) {
					first++
				}
				s.must(s.edge.Shutdown(s.t.Context()))
				s.remove(used[0])
				s.overwrite("consumequeue/T/0", int64(first)*unitSize, garbage)
				s.boot()
				_, _ = s.store().Get("T", 0, first, store.GetOptions{}) // it meets the unit
				time.Sleep(time.Minute)
				got, err := s.store().Get("T", 0, first, store.GetOptions{Max: 1})
				s.must(err)
				s.same(len(got.Records), 1)
			})
		})
	}
}

func TestPopGetsTheOldestMessageThatLooksExpired(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		used, _ := s.logFiles()
		s.must(s.edge.Shutdown(s.t.Context()))
		s.remove(used[0])
		s.boot()
		first, _, err := s.store().QueueRange("T", 0)
		s.must(err)
		expired := s.unitBytes("T/0", int(first)-1, 1)
		s.must(s.edge.Shutdown(s.t.Context()))
		s.overwrite("consumequeue/T/0", int64(first)*unitSize, expired[:8])
		s.boot()
		s.same(len(s.consumed()), backlog-first)
	})
}

func TestDelayedMessageIsNeitherReplacedNorEarly(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	queue := message.ScheduleTopic + "/7" // four minutes
	for name, corrupt := range map[string]func(*tamperSite){
		"the unit of another message": func(s *tamperSite) { s.overwrite("consumequeue/"+queue, 10*unitSize, s.unitBytes(queue, 9, 1)) },
		"an earlier time":             func(s *tamperSite) { s.overwrite("consumequeue/"+queue, 14, "\x00\x00\x00") },
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(s *tamperSite) {
				s.putNumbered("A", 20, message.PropDelay, "8")
				s.must(s.edge.Shutdown(s.t.Context()))
				corrupt(s)
				s.boot()
				time.Sleep(3 * time.Minute)
				s.same(s.store().QueueEnd("A", 0), message.QueueOffset(0))
				s.wantNumbered("A", 20)
			})
		})
	}
}

func TestTimerWithACorruptUnitIsDelivered(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	queue := message.TimerTopic + "/0"
	for name, corrupt := range map[string]func(*tamperSite){
		"the unit of another timer": func(s *tamperSite) { s.overwrite("consumequeue/"+queue, 10*unitSize, s.unitBytes(queue, 9, 1)) },
		"a position in a record":    func(s *tamperSite) { s.overwrite("consumequeue/"+queue, 10*unitSize+7, "\x01") },
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(s *tamperSite) {
				for i := range 20 {
					props := message.NewProperties(message.PropTimerDelaySec, strconv.Itoa(60+i))
					_, err := s.store().Put(s.t.Context(), &message.Message{Topic: "A", Body: fmt.Appendf(nil, "A %02d", i), Properties: props})
					s.must(err)
				}
				s.must(s.edge.Shutdown(s.t.Context()))
				s.remove(statefile.TimerCheckpoint.PathIn(s.store().Dir())) // the timers are read from their queue again
				corrupt(s)
				s.boot()
				s.wantNumbered("A", 20)
			})
		})
	}
}
