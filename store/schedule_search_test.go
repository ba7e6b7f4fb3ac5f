package store

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// writeDelayOffsets replaces delayOffset.json; "" removes it. There is no backup
// afterwards.
func writeDelayOffsets(t *testing.T, fs *memfs.FS, text string) {
	t.Helper()
	name := testDir + "/config/delayOffset.json"
	for _, n := range []string{name, name + ".bak"} {
		if err := fs.Remove(n); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	if text != "" {
		if err := fs.MkdirAll(testDir + "/config"); err != nil {
			t.Fatal(err)
		}
		if err := writeNew(fs, name, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDelayOffsetsOfOtherStore: whatever delayOffset.json says, each delayed
// message is delivered, and only once where the log shows its delivery.
func TestDelayOffsetsOfOtherStore(t *testing.T) {
	for _, tt := range []struct {
		name, file string
		warned     string // part of the one warning; "": none
	}{
		{"missing", "", ""},
		{"empty", " \n", "empty"},
		{"half written", `{"offsetTable":{1:`, "delayOffset.json"},
		{"behind", `{"offsetTable":{1:1}}`, ""},
		{"ahead within the queue", `{"offsetTable":{1:5}}`, "level 1 is at 5"},
		{"ahead of the queue", `{"offsetTable":{1:6012,2:6012}}`, "level 1 is at 6012, its queue has 0 to 6 and is delivered from 0; level 2 is at 6012 and has no queue"},
		{"negative", `{"offsetTable":{1:-5}}`, "level 1 is at -5"},
		{"other levels", `{"offsetTable":{7:3,0:4,-1:2,99:1}}`, "level 7 is at 3"},
	} {
		for _, key := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/key=%t", tt.name, key), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					mem := memfs.NewCrashable(1)
					opts := bubbleOptions(mem)
					s := mustOpen(t, opts)
					put := func(from, to int, level string) (want []string) {
						for i := from; i < to; i++ {
							body := fmt.Sprint("m", i)
							props := []string{"DELAY", level}
							if key {
								props = append(props, "UNIQ_KEY", "u-"+body)
							}
							mustPut(t, s, testMessage(body, props...))
							want = append(want, body)
						}
						return want
					}
					want := put(0, 3, "1")
					time.Sleep(2 * time.Second) // they are delivered
					want = append(want, put(3, 6, "1")...)
					waitDispatched(t, s)
					mustClose(t, s)
					writeDelayOffsets(t, mem, tt.file)

					s = mustOpen(t, opts)
					w := s.Recovery().Warnings
					if tt.warned == "" && len(w) > 0 || tt.warned != "" && (len(w) != 1 || !strings.Contains(w[0], tt.warned)) {
						t.Errorf("warnings %q, want one with %q", w, tt.warned)
					}
					time.Sleep(time.Minute)
					want = append(want, put(6, 8, "2")...) // whose queue is new
					time.Sleep(time.Minute)
					synctest.Wait()
					if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, want) {
						t.Errorf("delivered are %q, want %q", got, want)
					}
					mustClose(t, s)
					s = mustOpen(t, opts)
					if w := s.Recovery().Warnings; len(w) > 0 {
						t.Errorf("warned again: %q", w)
					}
					time.Sleep(time.Minute)
					synctest.Wait()
					if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, want) {
						t.Errorf("after another start: %q, want %q", got, want)
					}
					mustClose(t, s)
					checkStore(t, mem)
				})
			})
		}
	}
}

// TestDelayOffsetsWithoutLog: config/ was kept, the rest is new.
func TestDelayOffsetsWithoutLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.NewCrashable(1)
		writeDelayOffsets(t, mem, `{"offsetTable":{1:6012,2:6012}}`)
		opts := bubbleOptions(mem)
		s := mustOpen(t, opts)
		if w := s.Recovery().Warnings; len(w) != 1 || !strings.Contains(w[0], "level 1 is at 6012 and has no queue; level 2") {
			t.Errorf("warnings %q", w)
		}
		mustPut(t, s, testMessage("a", "DELAY", "1"))
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, []string{"a"}) {
			t.Errorf("delivered are %q", got)
		}
		mustClose(t, s)
	})
}

// TestDelayOffsetsAfterPowerCut: a Java broker saves the offsets before the
// messages are on the disk. Those that are left were delivered, and are not
// delivered again; the next one takes an offset below that in the file.
func TestDelayOffsetsAfterPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.NewCrashable(1)
		opts := bubbleOptions(mem)
		s := mustOpen(t, opts)
		for i := range 3 {
			mustPut(t, s, testMessage(fmt.Sprint("m", i), "DELAY", "1", "UNIQ_KEY", fmt.Sprint(i)))
		}
		time.Sleep(2 * time.Second)
		mustClose(t, s)
		writeDelayOffsets(t, mem, `{"offsetTable":{1:5}}`)
		s = mustOpen(t, opts)
		if w := s.Recovery().Warnings; len(w) != 1 || !strings.Contains(w[0], "delivered from 3") {
			t.Errorf("warnings %q", w)
		}
		mustPut(t, s, testMessage("next", "DELAY", "1"))
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, []string{"m0", "m1", "m2", "next"}) {
			t.Errorf("delivered are %q", got)
		}
		mustClose(t, s)
	})
}

// TestDelayLevelsShortened: messages of levels that the table does not have any
// more are delivered when they would have been.
func TestDelayLevelsShortened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.NewCrashable(1)
		opts := bubbleOptions(mem)
		s := mustOpen(t, opts.with(func(o *Options) { o.DelayLevels = "1s 5s 10s 1h" }))
		mustPut(t, s, testMessage("old", "DELAY", "4"))
		waitDispatched(t, s)
		mustClose(t, s)
		s = mustOpen(t, opts.with(func(o *Options) { o.DelayLevels = "1s 5s" }))
		time.Sleep(59 * time.Minute)
		synctest.Wait()
		if got := bodies(t, s, "TopicTest", 0, 0); len(got) > 0 {
			t.Errorf("delivered before their time: %q", got)
		}
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, []string{"old"}) {
			t.Errorf("delivered are %q", got)
		}
		mustClose(t, s)
	})
}

// TestDelayedTwinsAfterCrash checks that the copy of one message is not taken for
// that of an equal message which still waits.
func TestDelayedTwinsAfterCrash(t *testing.T) {
	for saved, file := range []string{"", `{"offsetTable":{1:1}}`, `{"offsetTable":{1:2}}`} {
		for _, props := range [][]string{nil, {"UNIQ_KEY", "same"}} {
			synctest.Test(t, func(t *testing.T) {
				mem := memfs.NewCrashable(1)
				opts := bubbleOptions(mem)
				s := mustOpen(t, opts.with(func(o *Options) { o.NoDelivery = true }))
				for _, level := range []string{"1", "1", "1", "1", "2"} {
					m := testMessage("tick", append([]string{"DELAY", level}, props...)...)
					m.BornTimestamp = 1
					mustPut(t, s, m)
				}
				time.Sleep(10 * time.Second) // both levels are due
				for range 2 {                // the copies that two deliveries leave
					m := testMessage("tick", props...)
					m.BornTimestamp = 1
					mustPut(t, s, m)
				}
				crashed := kill(s, mem).CrashClone(memfs.KeepAll)
				writeDelayOffsets(t, crashed, file)
				s = mustOpen(t, opts.with(func(o *Options) { o.FS = crashed }))
				time.Sleep(time.Minute)
				// Of the two deliveries, those that the file does not have are repeated.
				if n := len(bodies(t, s, "TopicTest", 0, 0)); n != 5+2-saved {
					t.Errorf("file %q, properties %q: %d of 5 messages were delivered", file, props, n)
				}
				mustClose(t, s)
			})
		}
	}
}

// TestDelayedMessagesComeOnceAfterCrash: the file lacks the last deliveries, and the log has them.
// Equal messages that still wait, in the same level or in another, are delivered all the same.
func TestDelayedMessagesComeOnceAfterCrash(t *testing.T) {
	for _, c := range []struct{ file, keys string }{{"", "abcde"}, {`{"offsetTable":{1:1}}`, "abcde"}, {"", "aaaaa"}, {"", "     "}} {
		synctest.Test(t, func(t *testing.T) {
			mem := memfs.NewCrashable(1)
			opts := bubbleOptions(mem)
			s := mustOpen(t, opts.with(func(o *Options) { o.NoDelivery = true }))
			tick := func(i int) *message.Message {
				m := testMessage("tick", "DELAY", "11112"[i:i+1])
				if m.BornTimestamp = 1; c.keys[i] != ' ' {
					m.Properties = m.Properties.Set("UNIQ_KEY", c.keys[i:i+1])
				}
				return m
			}
			for i := range 5 {
				mustPut(t, s, tick(i))
			}
			time.Sleep(10 * time.Second) // both levels are due
			for i := range 3 {
				if err := s.putDelayed(t.Context(), tick(i)); err != nil {
					t.Fatal(err)
				}
			}
			crashed := kill(s, mem).CrashClone(memfs.KeepAll)
			writeDelayOffsets(t, crashed, c.file)
			s = mustOpen(t, opts.with(func(o *Options) { o.FS = crashed }))
			time.Sleep(time.Minute)
			if n := len(bodies(t, s, "TopicTest", 0, 0)); n != 5 {
				t.Errorf("%q: %d of 5 messages were delivered", c, n)
			}
			mustClose(t, s)
		})
	}
}

func TestDelayedMessagesComeOnceWhileTheIndexLacksThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New())
		disk.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Name: testDir + "/index/*", Err: faultfs.ErrNoSpace})
		opts := bubbleOptions(memfs.New()).with(func(o *Options) { o.FS = disk })
		s := mustOpen(t, opts.with(func(o *Options) { o.NoDelivery = true }))
		sent := func(key string) *message.Message { return testMessage(key, "DELAY", "1", "UNIQ_KEY", key) }
		for _, key := range []string{"a", "b", "c"} {
			mustPut(t, s, sent(key))
		}
		time.Sleep(10 * time.Second)
		must(t, errors.Join(s.putDelayed(t.Context(), sent("a")), s.putDelayed(t.Context(), sent("b"))))
		_ = s.Close() // it reports the index

		s = mustOpen(t, opts)
		time.Sleep(time.Minute)
		if got := strings.Join(bodies(t, s, "TopicTest", 0, 0), ""); got != "abc" || s.index.Degraded() == nil {
			t.Errorf("got %s, want abc; the error of the index is %v", got, s.index.Degraded())
		}
		_ = s.Close()
	})
}

// TestDelayedMessageComesOnceAfterClockSetBack: the store time of its copy is before the
// time at which the message was due.
func TestDelayedMessageComesOnceAfterClockSetBack(t *testing.T) {
	for _, props := range [][]string{nil, {"UNIQ_KEY", "k"}} {
		synctest.Test(t, func(t *testing.T) {
			opts := bubbleOptions(memfs.New())
			s := mustOpen(t, opts)
			mustPut(t, s, testMessage("a", append(props, "DELAY", "5")...))
			mustClose(t, s)
			opts.Now = func() int64 { return time.Now().Add(-time.Hour).UnixMilli() }
			for start := range 3 {
				s = mustOpen(t, opts)
				time.Sleep(2 * time.Minute)
				synctest.Wait()
				if got := bodies(t, s, "TopicTest", 0, 0); !slices.Equal(got, []string{"a"}) {
					t.Errorf("properties %q, start %d: delivered are %q", props, start, got)
				}
				mustClose(t, s)
			}
		})
	}
}

// While its slave is away, a SYNC_MASTER fails the sends that it stores, and clients send those messages
// again. They wait for the confirmation, and are delivered in one go after a restart. The offset in the
// file may then follow a message that has several copies.
func TestDelayedMessagesComeOnceWhileNothingIsConfirmed(t *testing.T) {
	const keys = "abacbbdcd"
	for _, noIndex := range []bool{false, true} {
		for _, saved := range tier.Pick([]int{1, 3, 5}, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}) {
			for _, delivered := range []int{max(saved, 5), len(keys)} {
				synctest.Test(t, func(t *testing.T) {
					mem := memfs.NewCrashable(1)
					opts := bubbleOptions(mem).with(func(o *Options) { o.NoIndex = noIndex })
					s := mustOpen(t, opts)
					s.Replication().Confirm(0)
					sent := func(i int) *message.Message {
						m := testMessage(keys[i:i+1], "DELAY", "1", "UNIQ_KEY", keys[i:i+1])
						m.BornTimestamp = 1
						return m
					}
					for i := range len(keys) {
						mustPut(t, s, sent(i))
					}
					time.Sleep(10 * time.Second)
					for i := range delivered {
						must(t, s.putDelayed(t.Context(), sent(i)))
					}
					crashed := kill(s, mem).CrashClone(memfs.KeepAll)
					writeDelayOffsets(t, crashed, fmt.Sprintf(`{"offsetTable":{1:%d}}`, saved))
					s = mustOpen(t, opts.with(func(o *Options) { o.FS, o.Follower = crashed, true }))
					must(t, s.Replication().Lead(t.Context()))
					time.Sleep(time.Minute)
					if got := strings.Join(bodies(t, s, "TopicTest", 0, 0), ""); got != keys {
						t.Errorf("no index %v, %d saved and %d delivered: got %s, want %s", noIndex, saved, delivered, got, keys)
					}
					mustClose(t, s)
				})
			}
		}
	}
}
