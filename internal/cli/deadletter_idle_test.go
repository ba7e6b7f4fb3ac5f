package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestDeadLettersOfAnIdleGroupAreNamedBeforeAndAfterTheirLoss(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve("--set", "cleanResourceInterval=1000", "--set", "fileReservedTime=0")
		s.must(exitOK, "send", "Pay", "--body", "first")
		s.must(exitOK, "receive", "Pay", "--group", "pay", "-n", "1")
		s.must(exitOK, "topic", "create", "%DLQ%pay", "--queues", "1")
		s.must(exitOK, "send", "%DLQ%pay", "--body", "dead")
		if list := s.must(exitOK, "deadletter", "list", "pay"); !strings.Contains(list, "never") {
			t.Errorf("of a group in use:\n%s", list)
		}

		time.Sleep(11 * time.Minute)
		if got := s.ask("deadletter", "list", "pay"); strings.Contains(got.stdout, "never") || strings.Contains(got.stdout, "?") || !strings.Contains(got.stderr, "group pay is idle") {
			t.Errorf("of an idle group:\n%s%s", got.stdout, got.stderr)
		}
		wantReport := func(pattern string) {
			t.Helper()
			if report := s.ask("doctor").stdout; !regexp.MustCompile(pattern).MatchString(report) {
				t.Errorf("want %s in\n%s", pattern, report)
			}
		}
		wantReport(`(?s)WARNING.*Idle groups with dead letters on broker broker-a: 1.*They are pay\..*gantry deadletter list pay`)

		s.sendBacklog("Logs")
		disk := b.fs.(*memfs.FS)
		disk.SetCapacity(disk.Used() * 100 / 80)
		time.Sleep(time.Minute)
		wantReport(`(?s)before idle groups read them.*Lost on broker-a: 1,.*Dead letters of pay are among them`)
	})
}
