package broker

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestUnreadMessagesThatEndedBeforeACrashAreLogged(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, "")
		for _, text := range []string{"a", "b", "c"} {
			m.Send("T", 0, text)
		}
		m.b.offsets.Commit("Late", "T", 0, 1)
		m.b.offsets.Commit("Current", "T", 0, 3)
		m.b.offsets.Commit("Elsewhere", "T", 1, 0)
		m.must(m.b.ops.Save())
		m.fill(2)
		m.set("fileReservedTime", "0")
		m.expireTo(1)
		crashed := m.b.opts.FS.(*memfs.FS).CrashClone(memfs.KeepAll)

		wantLines := func(m *groupMember, start string) {
			t.Helper()
			text := m.logText()
			if strings.Count(text, start+" is behind the start of its queues") != 1 || strings.Count(text, start+" has no offset in queues") != 1 ||
				!strings.Contains(text, "group=Late topic=T messages=2") || !strings.Contains(text, "group=Elsewhere topic=T messages=3") {
				t.Errorf("want two lines with %s:\n%s", start, text)
			}
			m.stop()
		}
		wantLines(g.start(m.stop(), ""), `INFO msg="a group`)
		wantLines(g.start(crashed, ""), `WARN msg="after a crash, a group`)
	})
}
