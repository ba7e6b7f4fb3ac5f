//go:build interop

package cluster

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// TestCommandsWithManyMessages runs the commands that have batches and flights against each kind of broker that pops.
func TestCommandsWithManyMessages(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const count, firstBorn = 1000, 1796000000000
	type received struct {
		Body          string
		QueueID       int
		BornTimestamp int64
	}
	for _, k := range []kind{gantry, java540} {
		t.Run(string(k), func(t *testing.T) {
			p := newPair(t, k, brokerConfig{})
			p.start(t)
			run, soon := commandsAt(t, p)
			output := func(stdin, line string) string {
				t.Helper()
				var said strings.Builder
				cmd := exec.CommandContext(t.Context(), gantryBinary(t), append(strings.Fields(line), "--namesrv", p.namesrv)...)
				cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &said
				out, err := cmd.Output()
				if err != nil {
					t.Fatalf("%s: %v\n%s", line, err, &said)
				}
				return string(out)
			}
			// receive checks that each number comes once, and after the lower ones of its queue.
			receive := func(topic, flags string) map[int]received {
				t.Helper()
				all, last := make(map[int]received), make(map[int]int)
				for line := range strings.Lines(output("", fmt.Sprintf("receive %s --from-earliest --json --idle 1m -n %d %s", topic, count, flags))) {
					var m received
					err := json.Unmarshal([]byte(line), &m)
					n, _ := strconv.Atoi(m.Body)
					if err != nil || n <= last[m.QueueID] {
						t.Fatalf("%s %s: after %d came %s", topic, flags, last[m.QueueID], line)
					}
					all[n], last[m.QueueID] = m, n
				}
				if len(all) != count {
					t.Fatalf("%s %s: %d different messages", topic, flags, len(all))
				}
				return all
			}
			var lines, export strings.Builder
			for n := 1; n <= count; n++ {
				fmt.Fprintln(&lines, n)
				fmt.Fprintf(&export, `{"topic":"Imported","queueId":%d,"bornTimestamp":%d,"body":"%d"}`+"\n", n%4, firstBorn+int64(n), n)
			}
			soon("cluster status", "name server .* up .* broker-a master .* up ")
			for _, topic := range []string{"Batched", "Single", "Imported"} {
				run("topic create "+topic+" --queues 4", 0, "created")
				soon("admin topicRoute -t "+topic, "")
			}
			output(lines.String(), "send Batched --lines --message-group g")
			receive("Batched", "-g batched")
			output(lines.String(), "send Single --lines --message-group g --property a=b")
			receive("Single", "-g single")
			output(export.String(), "store import")
			for n, m := range receive("Imported", "-g pops --pop --invisible 10s") {
				if m.QueueID != n%4 || m.BornTimestamp != firstBorn+int64(n) {
					t.Fatalf("imported %+v", m)
				}
			}
			run("receive Imported -g pops --pop --idle 40s", 1, "^$") // none was left without its ack
		})
	}
}
