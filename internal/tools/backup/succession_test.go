package backup

import (
	"strings"
	"testing"
)

func TestRestoredBrokerContinuesTheBackupOfALostOne(t *testing.T) {
	for name, number := range map[string]int64{"the newest restore point": 0, "an earlier one": 1} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				s.put("T", 40)
				original := startMember(s, b, "C/a", 7)
				s.put("T", 40)
				intervals(2)
				original.kill()
				last := b.points()[len(b.points())-1].Number

				// The new controllers count their epochs from 1.
				restored := startMember(openSource(t, b.restore(RestoreOptions{Number: number}), s.clock.Load()+1000), b, "C/a", 1)
				restored.put("U", 5)
				intervals(stalledToContinue + 2)
				if st := restored.Status(); st != (Status{}) {
					t.Errorf("the status is %+v", st)
				}
				b.wantValid()
				b.wantPoint(0, restored.contents())
				b.wantPoint(last, s.contents())
			})
		})
	}
}

func TestRestoredBrokerLeavesTheBackupOfOneThatHasRunSince(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		original := startMember(s, b, "C/a", 0)
		s.put("T", 5)
		intervals(1)
		disk := b.restore(RestoreOptions{})
		s.put("T", 5)
		original.stop()
		restored := startMember(openSource(t, disk, s.clock.Load()), b, "C/a", 0)
		intervals(stalledToFork + 2)
		if st := restored.Status(); !strings.Contains(st.Error, "name a new place") {
			t.Errorf("the status is %+v", st)
		}
		b.wantPoint(0, s.contents())
	})
}

func TestRestoredBrokerLeavesTheBackupOfOneThatHasStoppedCleanly(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		original := startMember(s, b, "C/a", 0)
		s.put("T", 5)
		intervals(1)
		original.stop()
		restored := startMember(openSource(t, b.restore(RestoreOptions{}), s.clock.Load()), b, "C/a", 0)
		restored.put("U", 5)
		intervals(stalledToFork + 2)
		if st := restored.Status(); !strings.Contains(st.Error, "name a new place in backupLocation") || st.Failures == 0 || st.Age == 0 {
			t.Errorf("the status is %+v", st)
		}
		b.wantPoint(0, s.contents())
	})
}
