package ops

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

const (
	forAYear  = "+reserve.time=8760"
	noArchive = "+message.type=NORMAL"
)

// logForADay lets a topic's retention be shorter than the log's.
func logForADay(o *options) { o.Reserved = 24 * time.Hour }

func partsText(parts []archivewire.Part) string {
	var list []string
	for _, p := range parts {
		list = append(list, fmt.Sprint(p.From, "-", p.To))
	}
	return strings.Join(list, " ")
}

// restoreT restores T after a preview, which must change nothing and name the same offsets.
func (r *rig) restoreT(back string) archivewire.Restored {
	r.t.Helper()
	first, end := r.QueueRange("T", 0)
	changes := r.env.Topics.Changes()
	preview, err := r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T", DryRun: true})
	r.want(err, nil)
	if from, to := r.QueueRange("T", 0); from != first || to != end || r.env.Topics.Changes() != changes {
		r.t.Errorf("the preview has changed the topic, which has %d to %d", from, to)
	}
	done, err := r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T"})
	if r.want(err, nil); partsText(preview.Back) != back || partsText(done.Back) != back {
		r.t.Fatalf("the preview is %+v, and the result %+v; want %s", preview, done, back)
	}
	return done
}

func (r *rig) wantNoRestore(kind error, text string) {
	r.t.Helper()
	_, err := r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T"})
	if wantRefusal(r.t, err, kind, text); err != nil && strings.Contains(err.Error(), "delete the") {
		r.t.Errorf("the advice destroys messages: %v", err)
	}
}

func (r *rig) purgeT(p archived.Purge) {
	r.t.Helper()
	p.Topic, p.Before = "T", cmp.Or(p.Before, math.MaxInt64)
	r.want(errOf(r.Purge(r.t.Context(), p)), nil)
}

// produce sends numbers as a producer does, which creates the topic if it is missing.
func (r *archiveRig) produce(from, to int) {
	for _, n := range numbers(from, to) {
		r.sendTo("T", 0, n)
		time.Sleep(10 * time.Millisecond)
	}
}

// outliveLog is expireLog for any retention of the log.
func (r *archiveRig) outliveLog() {
	r.closeLogFile()
	r.ahead.Add(int64(25 * time.Hour))
	r.pass(10 * time.Second)
	r.clean()
}

func TestRestoreOfATopicThatItsProducerHasCreatedAgain(t *testing.T) {
	for _, attributes := range []string{noArchive, forAYear} {
		for _, deletions := range []int{1, 2} {
			withArchive(t, attributes, func(r *archiveRig) {
				r.produce(0, 10)
				if attributes == forAYear {
					r.expireLog()
				}
				r.produce(10, 15)
				for i := range deletions {
					r.deleteT()
					r.produce(15+5*i, 20+5*i)
				}
				end := 15 + 5*deletions
				if done := r.restoreT(fmt.Sprint("0-", end-5)); len(done.Gaps)+len(done.Expired)+len(done.Notes) > 0 {
					t.Errorf("the result is %+v", done)
				}
				r.produce(end, 30)
				r.wantDrained(0, numbers(0, 30))
				r.wantNoRestore(ErrNoTopic, "nothing to bring back")
				r.want(r.env.Store.Sync(r.t.Context()), nil)
				r.crash(memfs.LoseUnsynced)
				if attributes == forAYear {
					r.expireLog()
					r.wantLogFrom("T", 30)
				}
				r.wantDrained(0, numbers(0, 30))
				if c := must(r.Topic("T")); attributes == noArchive && metadata.MessageType(c) != "NORMAL" || c.ReadQueueNums != 4 {
					t.Errorf("the topic is %+v", c)
				}
			})
		}
	}
}

func TestRestoreTakesBackAShortenedRetention(t *testing.T) {
	for _, c := range []struct{ before, raised string }{{forAYear, forAYear}, {forAYear, ""}, {noArchive, ""}, {noArchive, forAYear}} {
		withArchive(t, c.before, func(r *archiveRig) {
			r.produce(0, 10)
			if r.closeLogFile(); c.before == forAYear {
				r.ahead.Add(int64(time.Hour))
				r.pass(10 * time.Second)
			}
			r.produce(10, 15) // in the open file of the log
			for range 3 {
				r.ahead.Add(int64(30 * time.Minute))
				r.pass(time.Minute)
			}
			r.createTopic("T", 1, changing("+reserve.time=1"))
			r.pass(3 * time.Minute)
			r.produce(15, 20)
			if r.wantLogFrom("T", 15); c.raised != "" {
				r.createTopic("T", 1, changing(c.raised))
				r.pass(10 * time.Second)
			}
			if _, err := r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T"}); err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
			r.pass(3 * time.Minute)
			if r.wantDrained(0, numbers(0, 20)); c.before == forAYear || c.raised == forAYear {
				r.outliveLog()
				r.wantLogFrom("T", 20)
				r.wantDrained(0, numbers(0, 20))
			}
		}, logForADay)
	}
}

func TestRestoreKeepsARetentionThatWasNoSlip(t *testing.T) {
	withArchive(t, "+reserve.time=1", func(r *archiveRig) {
		r.produce(0, 5)
		for range 3 {
			r.ahead.Add(int64(30 * time.Minute))
			r.pass(time.Minute)
		}
		r.wantNoRestore(ErrNoTopic, "raise that with gantry topic update")
		r.produce(5, 10)
		r.purgeT(archived.Purge{})
		if done := r.restoreT("5-10"); partsText(done.Expired) != "0-5" {
			t.Errorf("the result is %+v", done)
		}
		r.createTopic("T", 1, changing("+reserve.time=5"))
		r.restoreT("0-5")
		r.wantDrained(0, numbers(0, 10))
	}, logForADay)
}

func TestErasingIsFinal(t *testing.T) {
	for _, attributes := range []string{noArchive, forAYear} {
		for name, c := range map[string]struct {
			erase func(r *archiveRig, middle int64)
			first int
		}{
			"purge":    {func(r *archiveRig, _ int64) { r.purgeT(archived.Purge{Erase: true}) }, 10},
			"deletion": {func(r *archiveRig, _ int64) { r.want(r.EraseTopic(r.t.Context(), "T"), nil) }, 10},
			"after a deletion": {func(r *archiveRig, _ int64) {
				r.deleteT()
				r.want(r.EraseTopic(r.t.Context(), "T"), nil)
			}, 10},
			"a part, after a purge": {func(r *archiveRig, middle int64) {
				r.purgeT(archived.Purge{})
				r.purgeT(archived.Purge{Before: middle, Erase: true})
			}, 5},
		} {
			t.Run(name, func(t *testing.T) {
				withArchive(t, attributes, func(r *archiveRig) {
					r.pass(5 * time.Second)
					r.produce(0, 5)
					middle := r.env.Now()
					r.produce(5, 10)
					c.erase(r, middle)
					r.crash(memfs.LoseUnsynced)
					r.produce(10, 15)
					r.deleteT()
					r.want(errOf(r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T", Force: true})), nil)
					r.wantDrained(message.QueueOffset(c.first), numbers(c.first, 15))
					if first, _ := r.QueueRange("T", 0); int(first) != c.first {
						t.Errorf("%s: the queue begins at %d", attributes, first)
					}
				})
			})
		}
	}
}

func TestRestoreOfATopicThatAnAdministratorHasCreatedAgain(t *testing.T) {
	for _, attributes := range []string{noArchive, forAYear} {
		withArchive(t, attributes, func(r *archiveRig) {
			r.pass(5 * time.Second)
			r.produce(0, 5)
			r.deleteT()
			r.createTopic("T", 1, changing(attributes))
			r.pass(5 * time.Second)
			r.produce(5, 7)
			r.restoreT("0-5")
			r.wantDrained(0, numbers(0, 7))
		})
	}
}

func TestRestoreBesideATopicThatHasBegunAtZero(t *testing.T) {
	for _, attributes := range []string{noArchive, forAYear} {
		for _, isUsed := range []bool{false, true} {
			withArchive(t, attributes, func(r *archiveRig) {
				r.pass(5 * time.Second)
				r.produce(0, 5)
				r.deleteT()
				r.want(r.env.Store.Replication().ForgetFormerEnds("T"), nil) // as after a day
				r.createTopic("T", 1, changing(attributes))
				if r.pass(5 * time.Second); isUsed {
					r.produce(100, 102)
					r.wantNoRestore(ErrInvalid, "newer messages have its offsets; gantry store export DIR --live --topic 'T' --to 20")
					r.wantDrained(0, numbers(100, 102))
					return
				}
				r.restoreT("0-5")
				r.produce(5, 7)
				if attributes == forAYear {
					r.expireLog()
					r.wantLogFrom("T", 7)
				}
				r.wantDrained(0, numbers(0, 7))
			})
		}
	}
}

func TestRestoreAndGroups(t *testing.T) {
	withArchive(t, noArchive, func(r *archiveRig) {
		r.produce(0, 3)
		third := r.env.Now()
		r.produce(3, 6)
		for group, offset := range map[string]int64{"Away": 2, "Running": 3, "Done": 6} {
			r.updateGroup(group, func(*remoting.GroupConfig) {})
			r.env.Offsets.Commit(group, "T", 0, offset)
		}
		r.deleteT()
		r.produce(6, 8)
		r.env.Offsets.Commit("Running", "T", 0, 8)
		done := r.restoreT("0-6")
		if want := []archivewire.Skipped{{Group: "Running", Messages: 3, FromTimestamp: third}}; !slices.Equal(done.Skipped, want) {
			t.Errorf("the result is %+v, want %+v", done, want)
		}
		for group, want := range map[string]int64{"Away": 2, "Running": 8, "Done": 6} {
			if got, _ := r.env.Offsets.Query(group, "T", 0); got != want {
				t.Errorf("%s is at %d, want %d", group, got, want)
			}
		}

		r.purgeT(archived.Purge{})
		r.env.Offsets.Commit("Away", "T", 0, 8) // as its consumer does, once it is told that the queue begins there
		if done := r.restoreT("0-8"); len(done.Skipped) != 1 || done.Skipped[0].Group != "Away" || done.Skipped[0].Messages != 6 {
			t.Errorf("after a purge, the result is %+v", done)
		}
	})
}

func TestRestoreHasPopsInFlightRetriesAndTimers(t *testing.T) {
	withArchive(t, noArchive, func(r *archiveRig) {
		r.updateGroup("G", func(*remoting.GroupConfig) {})
		r.send("retried")
		must(r.ChangeInvisible(r.t.Context(), "G", "T", r.popOne("G", "retried"), 0))
		r.pass(3 * time.Second)
		r.updateGroup("H", func(*remoting.GroupConfig) {})
		r.popOne("H", "retried")
		r.send("due while deleted", message.PropTimerDelaySec, "2")
		r.send("due later", message.PropTimerDelaySec, "30")
		r.deleteT()
		r.pass(5 * time.Second)
		if done := r.restoreT("0-1"); !strings.Contains(fmt.Sprint(done.Changes), "%RETRY%G") {
			t.Errorf("the result is %+v", done)
		}
		r.crash(memfs.LoseUnsynced)
		r.pass(30 * time.Second)
		for _, group := range []string{"G", "H"} {
			var got []string
			for range 5 {
				for _, m := range must(r.Pop(r.t.Context(), popOf(group, "T"))).Messages {
					got = append(got, string(must(m.Decode("T")).Body))
				}
			}
			if slices.Sort(got); !slices.Equal(got, []string{"due later", "due while deleted", "retried"}) {
				t.Errorf("%s pops %q", group, got)
			}
		}
	}, func(o *options) { o.Timers = true })
}

// An earlier release leaves no record.
func TestRestoreWithoutARecord(t *testing.T) {
	for name, c := range map[string]struct {
		attributes string
		end        func(*archiveRig)
		kind       error // without Force
		text       string
	}{
		"purge":             {noArchive, func(r *archiveRig) { r.purgeT(archived.Purge{}) }, ErrInvalid, "--force"},
		"erasure":           {noArchive, func(r *archiveRig) { r.purgeT(archived.Purge{Erase: true}) }, ErrInvalid, "--force"},
		"archived purge":    {forAYear, func(r *archiveRig) { r.purgeT(archived.Purge{}) }, nil, ""},
		"deletion":          {noArchive, func(r *archiveRig) { r.deleteT() }, ErrInvalid, "--force"},
		"archived deletion": {forAYear, func(r *archiveRig) { r.deleteT() }, nil, ""},
		"archived erasure":  {forAYear, func(r *archiveRig) { r.purgeT(archived.Purge{Erase: true}) }, ErrNoTopic, "erased"},
	} {
		t.Run(name, func(t *testing.T) {
			withArchive(t, c.attributes, func(r *archiveRig) {
				r.pass(5 * time.Second)
				r.produce(0, 5)
				c.end(r)
				r.want(r.Undo().Take([]byte("{}")), nil)
				r.restart()
				r.produce(5, 7)
				if r.wantNoRestore(c.kind, c.text); c.kind == ErrInvalid {
					r.want(errOf(r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T", Force: true})), nil)
				}
				if c.kind != ErrNoTopic {
					r.wantDrained(0, numbers(0, 7))
				}
			})
		})
	}
}

func TestLaterSlipDoesNotBringBackAnErasureWhoseRecordIsLost(t *testing.T) {
	for _, slip := range []func(*archiveRig){func(r *archiveRig) { r.purgeT(archived.Purge{}) }, func(r *archiveRig) { r.deleteT() }} {
		withArchive(t, noArchive, func(r *archiveRig) {
			r.produce(0, 5)
			r.purgeT(archived.Purge{Erase: true})
			r.want(r.Undo().Take([]byte("{}")), nil)
			r.produce(5, 7)
			slip(r)
			r.restoreT("5-7")
			r.wantNoRestore(ErrInvalid, "--force")
			r.want(errOf(r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T", Force: true})), nil)
			slip(r)
			r.restoreT("0-7") // the operator has to insist only once
		})
	}
}

func TestRestoreChangesNothingWhileTheArchiveIsAway(t *testing.T) {
	withArchive(t, forAYear, func(r *archiveRig) {
		r.pass(5 * time.Second)
		r.produce(0, 5)
		r.deleteT()
		away := r.bucket.Inject(objectstest.Rule{})
		if _, err := r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T"}); err == nil || len(r.env.Store.TopicQueues("T")) > 0 {
			t.Errorf("the error is %v, and the queues are %v", err, r.env.Store.TopicQueues("T"))
		}
		away.Remove()
		r.restoreT("0-5")
	})
}

func TestSecondRestoreFinishesOneThatAFailedWriteAndACrashHaveStopped(t *testing.T) {
	for _, file := range []string{"undo.json*", "removedTopics.json*", "purgedTopics.json*", "consumerOffset.json*", "topics.json*"} {
		synctest.Test(t, func(t *testing.T) {
			disk := memfs.NewCrashable(1)
			fs := faultfs.New(disk)
			r := startRig(t, func(o *options) { o.FS = fs })
			r.createTopic("T", 4, changing(noArchive))
			r.sendTo("T", 0, "old")
			r.updateGroup("G", func(*remoting.GroupConfig) {})
			r.env.Offsets.Commit("G", "T", 0, 1)
			r.want(r.Save(), nil)
			r.deleteT()
			full := fs.Fail(faultfs.OpWrite, file, faultfs.ErrNoSpace)
			_, err := r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T"})
			left := disk.CrashClone(memfs.LoseUnsynced)
			if full.Remove(); err == nil || errors.Is(err, ErrNoTopic) {
				t.Errorf("without %s, the error is %v", file, err)
			}
			r.restart(func(o *options) { o.FS = left })
			r.sendTo("T", 0, "new")
			r.want(errOf(r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T"})), nil)
			offset, _ := r.env.Offsets.Query("G", "T", 0)
			if got, c := r.bodies("T", 0, 0), must(r.Topic("T")); !slices.Equal(got, []string{"old", "new"}) || offset != 1 || metadata.MessageType(c) != "NORMAL" {
				t.Errorf("without %s, the topic is %+v with %q, and the group at %d", file, c, got, offset)
			}
		})
	}
}

func TestRestoreNamesAGroupThatHasBegunTheNewerTopicAtItsEnd(t *testing.T) {
	withArchive(t, noArchive, func(r *archiveRig) {
		r.produce(0, 8)
		for _, group := range []string{"Restarted", "Running"} {
			r.updateGroup(group, func(*remoting.GroupConfig) {})
			r.env.Offsets.Commit(group, "T", 0, 8)
		}
		r.deleteT()
		newer := r.env.Now()
		r.produce(8, 12)
		r.updateGroup("New", func(*remoting.GroupConfig) {})
		for group, first := range map[string]int64{"Restarted": 12, "Running": 8, "New": 12} {
			must(r.CommitOffset(group, "T", 0, first))
			must(r.CommitOffset(group, "T", 0, 12))
		}
		r.pass(time.Second)
		r.restart()
		if got, want := r.restoreT("0-8").Skipped, []archivewire.Skipped{{Group: "Restarted", Messages: 4, FromTimestamp: newer}}; !slices.Equal(got, want) {
			t.Errorf("the restore names %+v, want %+v", got, want)
		}
	})
}

func TestErasedTopicIsNotFoundByPosition(t *testing.T) {
	for _, before := range laterSlips {
		withArchive(t, noArchive, func(r *archiveRig) {
			r.produce(0, 1)
			at := must(r.env.Store.PhysicalOffsetOf("T", 0, 0))
			before(r)
			eraseTopic(r)
			r.crash(memfs.LoseUnsynced)
			r.createTopic("T", 1, changing(noArchive))
			r.produce(5, 6)
			r.want(errOf(r.NamedMessage(at)), store.ErrPurged)
			r.wantDrained(0, numbers(5, 6))
		})
	}
}

// The restore changes the retention, after which no queue of the archive has been read yet.
func TestRestoreOfTheRetentionOfManyQueuesNeedsNoSecondAttempt(t *testing.T) {
	const queues = 20
	withArchive(t, forAYear, func(r *archiveRig) {
		r.createTopic("T", queues, changing(forAYear))
		r.pass(5 * time.Second)
		for id := range int32(queues) {
			r.sendTo("T", id, "m")
		}
		r.createTopic("T", queues, changing("+reserve.time=1"))
		for range 3 {
			r.ahead.Add(int64(30 * time.Minute))
			r.pass(time.Minute)
		}
		r.wantLogFrom("T", 1)
		r.restoreT(strings.TrimSpace(strings.Repeat("0-1 ", queues)))
	}, logForADay)
}
