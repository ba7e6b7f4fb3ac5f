package roles

import "testing"

func (m *member) wantMark(want string) {
	m.t.Helper()
	if got := must(m.restoredMark()); string(got) != want {
		m.t.Errorf("the mark of a restore is %q, want %q", got, want)
	}
}

func TestSlaveHasTheMarkOfItsMaster(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		mirror := slave.ExactMirror(master.peer())
		for _, mark := range []string{"restored", ""} {
			master.check(master.copyRestoredMark([]byte(mark)))
			slave.copyAll(mirror)
			slave.wantMark(mark)
		}
	})
}

func TestMasterKeepsOnlyAMarkOfItsOwn(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		marked := newMember(master.t)
		marked.check(marked.copyRestoredMark([]byte("restored")))
		marked.check(marked.CatchUpRestoredMark(marked.t.Context(), slave.peer()))
		marked.wantMark("restored")

		master.check(master.CatchUpRestoredMark(master.t.Context(), marked.peer()))
		master.wantMark("restored")
		master.check(master.CatchUpRestoredMark(master.t.Context(), slave.peer()))
		master.wantMark("")
	})
}
