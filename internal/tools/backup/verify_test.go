package backup

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

const day = 24 * time.Hour

func verifying(m *member) { m.verifyTime.Store(int64(day)) }

func TestEveryObjectIsRepairedOrReported(t *testing.T) {
	t.Parallel()
	for i, names := 0, 1; i < names; i += tier.Pick(5, 1) {
		for _, how := range spoilers {
			synctest.Test(t, func(t *testing.T) { names = spoilAndRestart(t, i, how) })
		}
	}
}

// spoilAndRestart corrupts the i-th object of a backup, and returns how many there are.
func spoilAndRestart(t *testing.T, i int, how string) int {
	k, b := keep(newSource(t), "DELETE"), newTarget(t)
	k.send("a=1 b=1")
	k.writeTable("users.json", `"ann"`)
	m := startMember(k.source, b, "C/a", 0)
	k.leaveLog()
	intervals(2)
	k.put("T", 1)
	m.stop()
	names := b.names("")
	name := names[i]
	b.spoil(name, how)

	m = startMember(k.source, b, "C/a", 0, verifying)
	intervals(8)
	disk := b.restore(RestoreOptions{})
	wantLines(t, contentsOn(t, disk, 0), k.contents())
	if keptOn(t, disk) != "a=1 b=1" || tableOn(t, disk, "users.json") != `"ann"` {
		t.Fatalf("%s %s: the newest restore point is not whole", name, how)
	}
	checked, err := b.Check(t.Context())
	must(t, err)
	st, isRepaired := m.Status(), len(checked.Findings) == 0
	hasSource := strings.HasPrefix(name, blocksDir) || strings.HasPrefix(name, extentsDir)
	if st.Age > 0 || isRepaired != (st.Damaged == 0) || !isRepaired && (hasSource || !strings.Contains(st.Damage, name)) {
		t.Fatalf("%s %s: the status is %+v, and check finds %v", name, how, st, checked.Findings)
	}

	m.keep.Store(int64(testInterval))
	intervals(4)
	b.wantValid()
	b.wantNoGarbage()
	if st := m.Status(); st != (Status{}) {
		t.Fatalf("%s %s: after pruning the status is %+v", name, how, st)
	}
	return len(names)
}

func TestRunningBrokerRepairsItsBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		s.put("T", 30)
		s.writeTable("users.json", `"ann"`)
		m, want := startMember(s, b, "C/a", 0, verifying), s.contents()
		for _, name := range append(b.names(blocksDir), b.names(packsDir)...) {
			b.spoil(name, "deleted")
		}
		intervals(minVerifyIntervals + 4)
		b.wantValid()
		b.wantPoint(1, want)
		m.wantLogged("repaired an object")
		m.keep.Store(int64(testInterval))
		intervals(2)
		b.wantNoGarbage()
	})
}

func TestDamageThatStaysIsNotHealthy(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		s.put("T", 40)
		m := startMember(s, b, "C/a", 0)
		block := b.names(blocksDir)[0]
		b.spoil(block, "flipped")
		m.target.faults.Inject(objectstest.Rule{Ops: objectstest.Create, Name: block})
		verifying(m)
		intervals(20)
		if st := m.Status(); st.Age < 18*testInterval || st.Damaged != 1 || !strings.Contains(st.Damage, block) {
			t.Errorf("while the repair fails: %+v", st)
		}

		// Later restore points do not need the block, and it has left the broker's log.
		s.expire()
		m.target.faults.Clear()
		intervals(20)
		b.wantPoint(0, s.contents())
		m.wantLogged("cannot be repaired")
		if st := m.Status(); st.Age > 0 || st.Damaged != 1 {
			t.Errorf("after the expiry: %+v", st)
		}
	})
}

func TestExtentThatTheArchiveHasLostTooIsNamed(t *testing.T) {
	for _, policy := range []string{"DELETE", "COMPACTION"} {
		t.Run(policy, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				k := keep(s, policy)
				k.send("a=1 b=1 c=1")
				k.leaveLog()
				m := startMember(s, b, "C/a", 0, func(m *member) { m.target.extentSize = 1 })
				intervals(2)
				away := m.archive.Inject(objectstest.Rule{})
				b.spoil(b.names(extentsDir)[0], "deleted")
				verifying(m)
				intervals(10)
				disk, r, err := b.tryRestore(RestoreOptions{})
				if st := m.Status(); err != nil || len(r.Lacks) != 1 || len(keptOn(t, disk)) != len("a=1 b=1") || st.Age < 8*testInterval || st.Damaged != 1 {
					t.Errorf("%v; the restore lacks %q, and the status is %+v", err, r.Lacks, st)
				}
				away.Remove()
				intervals(40)
				b.wantKept(0, "a=1 b=1 c=1")
				// An old state of a compaction queue cannot be completed from a new one.
				_, r, err = b.tryRestore(RestoreOptions{Number: 3})
				if st := m.Status(); err != nil || st.Age > 0 || int(st.Damaged) != len(r.Holes) || (st.Damaged > 0) != (policy == "COMPACTION") {
					t.Errorf("%v; an old restore point has the holes %q, and the status is %+v", err, r.Holes, st)
				}
			})
		})
	}
}

func TestFailingReadsReplaceNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		s.put("T", 40)
		m := startMember(s, b, "C/a", 0)
		refused := m.target.faults.Inject(objectstest.Rule{Ops: objectstest.Read, Name: b.names(blocksDir)[0]})
		verifying(m)
		intervals(10)
		if st, n := m.Status(), m.target.faults.Counts(); st.Damaged != 1 || st.Age == 0 || n.Deletes > 0 {
			t.Errorf("%+v after %+v", st, n)
		}
		refused.Remove()
		intervals(10)
		if st := m.Status(); st != (Status{}) {
			t.Errorf("%+v", st)
		}
	})
}

func TestPruningBesideVerifyingIsNoDamage(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 0)
		s.put("T", 40)
		intervals(3)
		slow := m.target.faults.Inject(objectstest.Rule{Ops: objectstest.Read, Name: blocksDir, Fault: objectstest.Hang})
		verifying(m)
		intervals(2)
		s.expire()
		m.keep.Store(int64(testInterval))
		intervals(4)
		slow.Remove()
		intervals(1)
		if st := m.Status(); st != (Status{}) || slow.Hits() == 0 || strings.Contains(m.logged.String(), "object") {
			t.Errorf("%+v, and the log is:\n%s", st, m.logged.String())
		}
		b.wantNoGarbage()
	})
}

func TestVerifyingKeepsToItsRate(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *source, b *target) {
		must(t, b.objects.Create(t.Context(), "a", nil))
		const requests = 10_000
		for within, want := range map[time.Duration]time.Duration{day: requests * requestCost * time.Second / minVerifyRate, time.Minute: time.Minute} {
			limit, began := &budget{Store: b.objects}, time.Now()
			limit.begin(requests*requestCost, within)
			for range requests {
				_, err := limit.Read(t.Context(), "a", 0, -1)
				must(t, err)
			}
			if took := time.Since(began); took > want || took < want*9/10 {
				t.Errorf("a pass took %v, want %v", took, want)
			}
		}
	})
}
