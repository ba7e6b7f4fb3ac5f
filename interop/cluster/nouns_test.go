//go:build interop

package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// commandsAt returns functions that run a command against a pair and compare its output. soon
// repeats a command until it succeeds.
func commandsAt(t *testing.T, p *pair) (run func(line string, code int, pattern string), soon func(line, pattern string)) {
	try := func(line string, code int, pattern string) error {
		cmd := exec.CommandContext(t.Context(), gantryBinary(t), append(strings.Fields(line), "--namesrv", p.namesrv)...)
		cmd.Stdin = strings.NewReader(strings.Repeat("x\n", 8))
		out, _ := cmd.CombinedOutput() // the exit code is compared
		if got := cmd.ProcessState.ExitCode(); got != code || !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(string(out)), " ")) {
			return fmt.Errorf("%s: exit code %d, want %d and %s\n%s", line, got, code, pattern, out)
		}
		return nil
	}
	run = func(line string, code int, pattern string) {
		t.Helper()
		if err := try(line, code, pattern); err != nil {
			t.Error(err)
		}
	}
	soon = func(line, pattern string) {
		t.Helper()
		await(t, time.Minute, line, func() (bool, error) {
			err := try(line, 0, pattern)
			return err == nil, err
		})
	}
	return run, soon
}

// TestMessageAndUserCommands redelivers to groups that pull and pop, and changes a user's rights.
func TestMessageAndUserCommands(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, k := range []kind{gantry, java540} {
		t.Run(string(k), func(t *testing.T) {
			const auth = "org.apache.rocketmq.auth."
			p := newPair(t, k, brokerConfig{set: map[string]string{
				"authenticationMetadataProvider": auth + "authentication.provider.LocalAuthenticationMetadataProvider",
				"authorizationMetadataProvider":  auth + "authorization.provider.LocalAuthorizationMetadataProvider",
			}})
			p.start(t)
			run, soon := commandsAt(t, p)
			soon("cluster status", "name server .* up .* broker-a master .* up ")
			run("topic create Orders --queues 1", 0, "created")
			soon("admin topicRoute -t Orders", "")
			out, err := exec.CommandContext(t.Context(), gantryBinary(t), "send", "Orders", "--key", "k", "--body", "once", "--json", "-n", p.namesrv).Output()
			var sent struct{ MsgID string }
			if err := cmp.Or(err, json.Unmarshal(out, &sent)); err != nil {
				t.Fatal(err)
			}
			soon("message search --topic Orders --key k", " k once$")
			run("message get "+sent.MsgID, 0, "once$")
			const pull, pop = "receive Orders --oneline --from-earliest --group pulls", "receive Orders --oneline --from-earliest --group pops --pop"
			const onlyTheNote = `^gantry: group \w+ has begun Orders already, .* moves the group back$`
			soon(pull+" --idle 8s", " k once$")
			soon(pop+" --idle 3s", " k once$")
			run("message redeliver "+sent.MsgID+" --group pops", 0, "%RETRY%pops_Orders")
			run(pop+" -n 1 --idle 30s", 0, " k once$")
			run(pull+" --idle 3s", 1, onlyTheNote)
			run("message redeliver "+sent.MsgID+" --group pulls", 0, "%RETRY%pulls")
			run(pull+" -n 1 --idle 30s", 0, " k once$")
			run(pop+" --idle 3s", 1, onlyTheNote)
			run("message trace k --topic Orders", 0, "stored")
			run("deadletter list", 0, "RESENT$")
			if k == gantry { // it has users only while it asks for credentials
				run("user list", 3, "authenticationEnabled=true")
				return
			}

			run("user create shop --password secret", 0, "created")
			run("user allow shop --topic Orders --actions pub", 0, "none allow pub")
			run("user allow shop --topic Orders --group pulls --actions sub", 0, "allow pub allow pub,sub,get")
			run("user deny shop --topic Orders --actions pub", 0, "allow sub,get")
			run("user update shop --enabled=false", 0, "enabled disabled")
			run("user list shop", 0, "shop normal disabled all allow sub,get on Group:pulls allow sub,get on Topic:Orders$")
			run("user delete shop", 0, "in cluster DefaultCluster")
			run("user list shop", 1, "no user")
		})
	}
}

// TestTopicAndGroupCommands runs the life of a topic and a group on each kind of broker.
func TestTopicAndGroupCommands(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, k := range []kind{gantry, java540, java494} {
		t.Run(string(k), func(t *testing.T) {
			p := newPair(t, k, brokerConfig{})
			p.start(t)
			run, soon := commandsAt(t, p)
			soon("topic list", "LAST MESSAGE gantry: there are no topics")
			run("topic create Orders --queues 4", 0, "created on .* queues 4")
			soon("admin topicRoute -t Orders", "")
			run("group create billing --retries 3", 0, "retries 3")
			run("send Orders --lines", 0, "SEND_OK")
			soon("topic list", "Orders - 4 8 ")
			run("topic update Orders --queues 2", 3, "hide 4 messages")
			run("group seek billing --topic Orders --to latest", 3, "skip 8 messages")
			run("group seek billing --topic Orders --to latest --force", 0, "8 skipped")
			run("group seek billing --to earliest", 0, "8 to consume again")
			run("group describe billing", 0, "retries 3 .* Orders 8 ")
			run("topic describe Orders", 0, "queues 4 .* billing 8 ")
			run("group list", 0, "billing 0 8 ")
			if k == java494 {
				run("topic update Orders --type fifo", 3, "has type unspecified instead of fifo")
			} else {
				run("topic update Orders --type fifo --retention 30d", 0, "type unspecified fifo retention default 30d")
				run("topic update Orders --queues 8", 3, "overtake 8 messages")
				run("group update billing --ordered", 0, "AFTER ordered false true( order topic unset)?$")
				run("group update billing --ordered=false", 3, "8 messages")
			}
			run("group update billing --retries 5", 0, "AFTER retries 3 5$")
			run("topic update Orders --permission read-only", 0, "AFTER permission read-write read-only$")
			run("topic delete Orders", 3, "delete 8 unread messages")
			run("group delete billing", 3, "8 messages")
			run("group delete billing --force", 0, "deleted")
			run("topic delete Orders --force", 0, "deleted")
			run("topic describe Orders", 1, "does not exist")
		})
	}
}
