package convert

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// Each case changes two members of a group of three that have committed a to g under n1.
func TestMembers(t *testing.T) {
	for _, c := range []struct {
		name         string
		change       func(n0, n1 *testMember)
		chosen, more string
		says         string // in the reason or the error
	}{
		{"equal logs", func(_, _ *testMember) {}, "n1", "", "voted leader"},
		{"the leader is lost, and n0 has restarted", func(n0, n1 *testMember) { n0.commit("n0").send("T", "h"); n1.send("T", "h").commit("n2") }, "n1", "h", "latest commit"},
		{"longer log", func(n0, n1 *testMember) { n0.send("T", "hi"); n1.send("T", "h") }, "n0", "hi", "highest index, 8"},
		{"term before length", func(n0, n1 *testMember) { n0.term++; n0.send("T", "h"); n1.send("T", "xyz") }, "n0", "h", "highest term, 2"},
		{"one term, two entries", func(n0, n1 *testMember) { n0.send("T", "h"); n1.send("T", "x") }, "", "", "disagree: entry 7"},
		{"committed entry replaced", func(n0, n1 *testMember) { n0.term++; n0.send("T", "h"); n1.send("T", "x").commit("n1") }, "", "", "disagree: entry 7"},
		{"the only copy of a committed entry is torn", func(n0, _ *testMember) {
			n0.send("T", "h").commit("n1").writeLog(n0.starts[7], make([]byte, 60))
		}, "", "", "--accept lost-tail"},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := memfs.New()
			n0 := newTestMember(t, mem, "n0").send("T", "abcdefg").commit("n1")
			n1 := newTestMember(t, mem, "n1").send("T", "abcdefg").commit("n1")
			c.change(n0, n1)
			o := testOptions(mem, n0.dir, n1.dir)
			o.Setting = settingsOf(map[string]string{settingPeers: "n0-a:1;n1-b:1;n2-c:1"})
			report, err := Convert(t.Context(), o)
			if c.chosen == "" {
				if err == nil || !strings.Contains(err.Error(), c.says) {
					t.Fatalf("got %v, want %q", err, c.says)
				}
				return
			}
			must(t, err)
			if got := content(t, mem); got != "T@0:abcdefg"+c.more || report.Source[1:] != c.chosen || !strings.Contains(report.Choice, c.says) {
				t.Errorf("%s, %+v", got, report)
			}
		})
	}
}

func TestCrashedMemberNeedsMajority(t *testing.T) {
	mem := memfs.New()
	m := newTestMember(t, mem, "n0").send("T", "a").commit("n0")
	m.text("abort", "")
	o := testOptions(mem, m.dir)
	o.Setting = settingsOf(map[string]string{settingPeers: "n0-a:1;n1-b:1;n2-c:1"})
	if report, err := Convert(t.Context(), o); err == nil || report.Obstacles[0].Name != obstacleMinority {
		t.Errorf("%v, %+v", err, report)
	}
}

func TestLogThatMayBeShortIsNotedForItsConsumers(t *testing.T) {
	for name, c := range map[string]struct {
		peers, leader string
		crashed, want bool
	}{
		"the only replica":              {"n0-a:1", "n0", false, false},
		"the only replica, crashed":     {"n0-a:1", "n0", true, true},
		"one of three that has led":     {"n0-a:1;n1-b:1;n2-c:1", "n0", false, true},
		"one of three that is accepted": {"n0-a:1;n1-b:1;n2-c:1", "n1", false, true},
	} {
		mem := memfs.New()
		m := newTestMember(t, mem, "n0").send("T", "a").commit(c.leader)
		m.text("config/consumerOffset.json", `{"offsetTable":{"T@G":{0:1}}}`)
		if c.crashed {
			m.text("abort", "")
		}
		o := testOptions(mem, m.dir)
		o.Setting, o.Accept = settingsOf(map[string]string{settingPeers: c.peers}), []string{obstacleMinority}
		_, err := Convert(t.Context(), o)
		must(t, err)
		end, ok := checkpoint.ReadRecoveredEnd(mem, o.Out, nil)
		if mayBeShort := ok && !end.IsClean; mayBeShort != c.want || ok && end.At != openResult(t, mem).Recovery().EndOffset {
			t.Errorf("%s: got %+v, %v", name, end, ok)
		}
	}
}
