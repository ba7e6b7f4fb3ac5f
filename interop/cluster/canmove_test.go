//go:build interop

package cluster

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// gantryPrints runs a command, and checks its exit code and parts of its output.
func gantryPrints(t *testing.T, line string, code int, parts ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), gantryBinary(t), strings.Fields(line)...)
	out, err := cmd.CombinedOutput()
	t.Logf("gantry %s\n%s", line, out)
	if cmd.ProcessState.ExitCode() != code || strings.Contains(string(out), "managersecret") {
		t.Errorf("%v, want exit code %d and no password", err, code)
	}
	for _, part := range parts {
		if !strings.Contains(string(out), part) {
			t.Errorf("%q is missing", part)
		}
	}
}

// can-move judges Apache's brokers under access control, over the wire and by the directory that they hold.
func TestCanMove(t *testing.T) {
	skipIfShort(t)
	for k, model := range map[kind]string{java494: "accounts in plain_acl.yml", java540: "users and policies"} {
		t.Run(string(k), func(t *testing.T) {
			g := newGuardedPair(t, k, k, nil)
			g.start(t)
			onCluster(t, g.gantry, append([]string{"updateTopic -t Orders", "updateSubGroup -g billing"}, accessModels[k]...)...)
			await(t, time.Minute, "the statistics, which RocketMQ 4.9 lacks just after its start", func() (bool, error) {
				return !g.gantry("brokerStatus", "-b", g.broker).failed(), nil
			})
			anonymous := " --namesrv " + g.namesrv
			manager := anonymous + " --access-key manager --secret-key managersecret"
			gantryPrints(t, "can-move"+anonymous, 3, "Unknown", "--access-key")
			gantryPrints(t, "can-move"+manager, 0, "RocketMQ "+k.version(), model, "topics: Orders\n", "groups: billing\n")
			conf := g.last().argv[len(g.last().argv)-1]
			gantryPrints(t, "can-move --config "+conf+" --set aclFile="+g.aclFile, 0, filepath.Dir(conf), model, "topics: Orders\n", "Stop the Java broker")
			if k == java540 {
				gantryPrints(t, "send Orders --body x --property TIMER_DELAY_SEC=3600"+manager, 0)
				onCluster(t, g.gantry, "updateTopic -t Prices -a +cleanup.policy=COMPACTION")
				gantryPrints(t, "can-move"+manager, 0, "timers, which", "Prices")
			}
		})
	}
}

func TestCanMoveAfterConversion(t *testing.T) {
	skipIfShort(t)
	for k, set := range map[kind]map[string]string{
		java494: {"enableDLegerCommitLog": "true", "dLegerGroup": "g", "dLegerSelfId": "n0", "dLegerPeers": fmt.Sprint("n0-127.0.0.1:", freePort(t))},
		java540: {"storeType": "defaultRocksDB"},
	} {
		t.Run(string(k), func(t *testing.T) {
			p := newPair(t, k, brokerConfig{set: set})
			p.start(t)
			onCluster(t, gantryAdmin(t, p.namesrv, t.TempDir()), "updateTopic -t Orders")
			for _, subject := range []string{"--namesrv " + p.namesrv, "--config " + p.last().argv[len(p.last().argv)-1]} {
				gantryPrints(t, "can-move "+subject, 1, "topics: Orders\n", "gantry store convert", "Yes, after")
			}
		})
	}
}
