package broker

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// sharingSites has one member in each site. Their stores and the archive are on one disk. The topic T is
// archived, C is compacted, and both have the message "old".
type sharingSites struct {
	*twoSites
	disk       *memfs.FS
	settings   string
	east, west *groupMember
}

func withSharingSites(t *testing.T, settings string, test func(*testing.T, *sharingSites)) {
	withSites(t, func(t *testing.T, sites *twoSites) {
		s := &sharingSites{twoSites: sites, disk: memfs.New(), settings: settings}
		s.east = s.startAt("east")
		s.east.awaitMastership()
		s.west = s.startAt("west")
		s.east.createWith("T", "+reserve.time=100")
		s.east.createWith("C", "+cleanup.policy=COMPACTION")
		s.east.sendToBoth("old")
		time.Sleep(15 * time.Second)
		test(t, s)
	})
}

func (s *sharingSites) startAt(site string) *groupMember {
	o := s.optionsAt(site, s.disk, "listenPort=10911 archiveLocation=/archive archiveUndoTime=0 compactionScheduleInternal=1000 flushCommitLogLeastPages=0 "+s.settings)
	o.Dir, o.Store.Reserved, o.Store.CleanInterval = "/"+site, time.Second, -1
	return s.startWith(o)
}

// restartMaster gives the master a new epoch and a new claim.
func (s *sharingSites) restartMaster(m *groupMember, site string) *groupMember {
	m.stop()
	m = s.startAt(site)
	time.Sleep(20 * time.Second)
	m.awaitMastership()
	return m
}

// promoteWest cuts the east off from the last controller. Its master runs on.
func (s *sharingSites) promoteWest() (heal func()) {
	heal = s.cut("east", "third")
	time.Sleep(40 * time.Second)
	s.west.must(s.promote("west"))
	s.west.awaitMastership()
	return heal
}

// archivedIn returns the bodies that the generation with this id has of a topic.
func (s *sharingSites) archivedIn(topic, id string) (bodies []string) {
	g := archive.Generation{Objects: objects.Dir(s.disk, "/archive"), Broker: "broker-a", Topic: topic, ID: id}
	in, err := archive.Lineage{g}.Inherit(s.t.Context(), 0)
	s.west.must(err)
	for _, p := range in.History.Within(in.First, in.End) {
		s.west.must(p.Read(s.t.Context(), func(r archive.Record) error {
			m, err := message.Decode(r.Bytes)
			bodies = append(bodies, string(m.Body))
			return err
		}, func(g archive.Gap) error { return g.Err }))
	}
	return bodies
}

func (s *sharingSites) hasSegments(topic string) bool { return len(s.segmentsOf(topic)) > 0 }

func (s *sharingSites) segmentsOf(topic string) []string {
	names := objectstest.Walk(s.t, objects.Dir(s.disk, "/archive"), "broker-a/"+objects.Escape(topic)+"/")
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".seg") })
}

// diagnosed returns the doctor's findings of one cause as text.
func (s *sharingSites) diagnosed(cause doctor.Cause) (text string) {
	report, err := doctor.Examine(s.t.Context(), s.admin, doctor.Options{Window: time.Second})
	s.east.must(err)
	for _, f := range report.Findings {
		if f.Cause == cause {
			text += fmt.Sprintln(f.Summary, f.Evidence, f.Remedy)
		}
	}
	return text
}

func (m *groupMember) sendToBoth(text string) {
	m.Send("T", 0, text)
	m.Send("C", 0, text, message.PropKeys, "k")
}

// leaveToArchive waits until only the archive has the messages so far, on this master and on slaves.
func (m *groupMember) leaveToArchive(slaves ...*groupMember) {
	m.t.Helper()
	end := m.logEnd()
	m.fill(2)
	time.Sleep(10 * time.Second)
	for _, member := range append(slaves, m) {
		member.expireTo(end)
	}
}

func (m *groupMember) eraseAll(topic string) {
	m.t.Helper()
	_, err := m.b.ops.Changes().Purge(m.t.Context(), archived.Purge{Topic: topic, Before: math.MaxInt64, Erase: true})
	m.must(err)
}

func (m *groupMember) generationOf(topic string) string {
	config, _ := m.b.topics.Get(topic)
	return config.Attributes["archive.id"]
}

func (m *groupMember) wantQueue(topic string, want ...string) {
	m.t.Helper()
	first, _ := m.b.ops.Lookup().QueueRange(topic, 0)
	var got []string
	for next := message.QueueOffset(first); ; {
		m.must(m.b.ops.Archive().Await(m.t.Context(), topic, 0, next))
		res, err := m.b.ops.Archive().Get(topic, 0, next, store.GetOptions{})
		m.must(err)
		for _, r := range res.Records {
			decoded, err := message.Decode(r.Bytes)
			m.must(err)
			got = append(got, string(decoded.Body))
		}
		if next = res.NextOffset; next >= res.MaxOffset {
			break
		}
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

func TestArchiveErasesAlthoughTheStandbyAlwaysLacksTheLastPurge(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSharingSites(t, "", func(t *testing.T, s *sharingSites) {
		s.east.leaveToArchive(s.west)
		first := s.segmentsOf("T")[0]
		s.delay(2 * siteRoundTrip)
		for range 100 {
			s.east.Send("T", 0, "more")
			time.Sleep(300 * time.Millisecond)
			s.east.eraseAll("T")
		}
		if slices.Contains(s.segmentsOf("T"), first) {
			t.Errorf("%s was not erased", first)
		}
	})
}

func TestArchiveDeletesNothingWhileTheStandbyIsAway(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, lift := range map[string]func(*sharingSites){
		"it returns": func(s *sharingSites) { s.startAt("west") },
		"it is retired": func(s *sharingSites) {
			_, err := s.admin.Retire(s.t.Context(), "10.2.0.1:10911")
			s.east.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSharingSites(t, "", func(t *testing.T, s *sharingSites) {
				s.east.createWith("D", "+reserve.time=100")
				s.east.Send("D", 0, "old")
				s.west.stop()
				master := s.restartMaster(s.east, "east")
				if n := master.b.replica.Slaves(t.Context()); n != 0 {
					t.Errorf("readers would wait for %d slaves after an eviction", n)
				}
				master.sendToBoth("new")
				master.leaveToArchive() // neither the claim, nor the copy, nor retention waits
				master.eraseAll("T")
				master.must(master.b.ops.Changes().DeleteTopic(t.Context(), "D"))
				time.Sleep(time.Minute)
				master.wantQueue("C", "old", "new")
				if !s.hasSegments("T") || !s.hasSegments("D") {
					t.Error("segments were deleted")
				}
				if text := s.diagnosed(doctor.LogHeld); !strings.Contains(text, "waits for the standby site (west)") {
					t.Errorf("the doctor says: %s", text)
				}

				lift(s)
				time.Sleep(30 * time.Second)
				master.wantQueue("C", "new")
				holds := master.b.ops.Lifetime().Holds()
				if s.hasSegments("T") || s.hasSegments("D") || slices.ContainsFunc(holds, func(h lifetime.Hold) bool { return h.Kind == lifetime.Standby }) {
					t.Errorf("the deletions still wait; the holds are %+v", holds)
				}
			})
		})
	}
}

func TestPromotedSiteTakesTheArchiveFromAHomeThatRunsOn(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, missesClaim := range []bool{false, true} {
		t.Run(fmt.Sprint("missesClaim=", missesClaim), func(t *testing.T) {
			withSharingSites(t, "", func(t *testing.T, s *sharingSites) {
				east, west := s.east, s.west
				for _, topic := range []string{"Deleted", "Purged"} {
					east.createWith(topic, "+reserve.time=100")
					east.Send(topic, 0, "old")
				}
				east.leaveToArchive(west)
				healLink := s.cut("east", "west")
				if missesClaim {
					east = s.restartMaster(east, "east")
				}
				east.createWith("Created", "+reserve.time=100")
				for _, topic := range []string{"Created", "Purged", "T"} {
					east.Send(topic, 0, "lost")
				}
				east.sendToBoth("lost too")
				east.leaveToArchive()
				east.eraseAll("Purged")
				east.must(east.b.ops.Changes().DeleteTopic(t.Context(), "Deleted"))
				ofT, ofC := east.generationOf("T"), east.generationOf("C")

				healThird := s.promoteWest()
				west.Send("T", 0, "new")
				west.Send("Purged", 0, "new")
				east.sendToBoth("late")
				east.fill(2)
				time.Sleep(20 * time.Second)
				west.leaveToArchive()
				west.wantQueue("T", "old", "new")
				west.wantQueue("C", "old")
				west.wantQueue("Deleted", "old")
				if missesClaim { // the purge counts only with its claim
					west.wantQueue("Purged", "old", "new")
				} else {
					west.wantQueue("Purged", "new")
				}
				if status := west.b.ops.Archive().Status(); status.Errors > 0 || status.Dropped > 0 {
					t.Errorf("the new master has the status %+v", status)
				}
				east.awaitLogged("another site has taken over")

				healLink()
				healThird()
				west.Send("C", 0, "new", message.PropKeys, "k")
				time.Sleep(2 * time.Minute) // the fork of the promotion closes
				west.must(s.switchTo(t.Context(), "east"))
				time.Sleep(30 * time.Second)
				east.wantQueue("T", "old", "new")
				east.wantQueue("C", "new")
				east.wantQueue("Deleted", "old")
				if !s.hasSegments("Created") || !slices.Contains(s.archivedIn("T", ofT), "lost") || !slices.Contains(s.archivedIn("C", ofC), "lost too") {
					t.Error("messages that only the east had are gone")
				}

				east.eraseAll("T")
				time.Sleep(15 * time.Second)
				if left := s.archivedIn("T", ofT); slices.Index(left, "lost too") != 0 {
					t.Errorf("after the offsets 0 and 1 were erased, the old generation has %q", left)
				}
			})
		})
	}
}

func TestSiteThatReturnsAfterTheRetentionKeepsItsOwnMessages(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSharingSites(t, "", func(t *testing.T, s *sharingSites) {
		healLink := s.cut("east", "west")
		s.east.Send("F", 0, "only in the east")
		healThird := s.promoteWest()
		for range 2 { // the epoch of the promotion leaves the west's log
			s.west.leaveToArchive()
			s.west = s.restartMaster(s.west, "west")
		}
		healLink()
		healThird()
		time.Sleep(40 * time.Second)
		if !slices.ContainsFunc(objectstest.Walk(t, objects.Dir(s.disk, "/east"), "diverged/"), func(name string) bool {
			data, _ := vfs.ReadFile(s.disk, "/east/"+name, 1<<20)
			return strings.Contains(string(data), "only in the east")
		}) {
			t.Error("diverged/ lacks the message")
		}
		if n := s.east.b.replica.Status().SetAside; n > 1000 {
			t.Errorf("%d bytes were set aside for one message", n)
		}
	})
}

func TestBackupFollowsSwitchAndPromotion(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	withSharingSites(t, "backupLocation=/backup backupIntervalMillis=1000", func(t *testing.T, s *sharingSites) {
		s.east.leaveToArchive(s.west)
		for i, m := range []*groupMember{s.west, s.east} {
			site := []string{"west", "east"}[i]
			m.must(s.switchTo(t.Context(), site))
			time.Sleep(15 * time.Second)
			m.Send("T", 0, site)
			if p := m.awaitBackup(); p.Since != 1 {
				t.Errorf("the switch to %s has left a break: %+v", site, p)
			}
		}
		s.west.awaitLogOf(s.east)
		s.cut("east", "west")
		s.east.sendToBoth("lost")
		s.east.leaveToArchive()
		before := time.Now().UnixMilli()
		s.promoteWest()
		s.west.Send("T", 0, "new")
		s.west.awaitBackup()
		s.east.Send("T", 0, "late")
		s.west.leaveToArchive()
		s.west.awaitBackup()
		for last, at := range map[string]int64{"lost": before, "new": 0} {
			restoreTo(t, s.disk, "/"+last, at)
			o := s.options(s.disk, "")
			o.Dir, o.Config.NameServers = "/"+last, nil
			s.startWith(o).wantQueue("T", "old", "west", "east", last)
		}
	})
}

func TestDoctorNamesAStandbyWithoutTheArchive(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSharingSites(t, "", func(t *testing.T, s *sharingSites) {
		cases := []struct{ settings, want string }{
			{"listenPort=11911 archiveLocation=/archive", "is missing the master's claim"}, // on another disk
			{"listenPort=12911 archiveLocation=/store/lock/archive", "/store/lock/archive"},
			{"listenPort=13911", "It has no archiveLocation"},
		}
		for _, c := range cases {
			s.startWith(s.optionsAt("west", nil, c.settings))
		}
		time.Sleep(70 * time.Second)
		findings := slices.Sorted(strings.Lines(s.diagnosed(doctor.ArchiveFails)))
		if len(findings) != len(cases) {
			t.Fatalf("the doctor says %q", findings)
		}
		for i, c := range cases {
			if !strings.Contains(findings[i], "The standby broker at") || !platform.Contains(findings[i], c.want) {
				t.Errorf("with %s the doctor says: %s", c.settings, findings[i])
			}
		}
	})
}
