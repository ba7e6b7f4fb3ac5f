//go:build interop && linux

package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/testkit/manual"
	"github.com/gantrymq/gantry/interop/artifacts"
)

// KEDA itself is not run. Its module has the schemas of a ScaledObject and of each trigger.
const (
	kedaModule = "github.com/kedacore/keda/v2@v2.20.2"
	kedaSum    = "h1:SR60v8uIcelbveS8n/1jcl8tLdBBIbHMxmdOHw8tKqA="
)

func readKEDAPage(t *testing.T) (r *reader, manifest string) {
	r = newBlankReader(t)
	for _, b := range manual.Read(t, "operate/keda.md") {
		r.read(b)
	}
	return r, filepath.Join(r.dir, "scaledobject.yaml")
}

func TestPageOfKEDAManifest(t *testing.T) {
	r, manifest := readKEDAPage(t)
	download := exec.Command("go", "mod", "download", "-json", kedaModule)
	download.Dir = r.dir
	out, err := download.Output()
	var module struct{ Dir, Sum string }
	if err != nil || json.Unmarshal(out, &module) != nil || module.Sum != kedaSum {
		t.Fatalf("want %s with the sum %s: %v\n%s", kedaModule, kedaSum, err, out)
	}
	r.check(artifacts.Run(t.Context(), r.dir, "bash", "-c", "python3 -m venv .venv && .venv/bin/pip install jsonschema==4.26.0 PyYAML==6.0.3"))
	validate := func() error {
		return artifacts.Run(t.Context(), "testdata", filepath.Join(r.dir, ".venv/bin/python"), "validate_keda.py", module.Dir, manifest)
	}
	r.check(validate())

	printed := readText(t, manifest)
	for _, slip := range []manual.Edit{{Old: "minReplicaCount", New: "minReplicas"}, {Old: "ignoreNullValues", New: "ignoreNull"}, {Old: `"100"`, New: "100"}} {
		writeText(t, manifest, printed)
		r.edit(slip)
		if validate() == nil {
			t.Errorf("the manifest is valid with %s in place of %s", slip.New, slip.Old)
		}
	}
}

// The query runs in a real Prometheus, which scrapes a master with its slave, and a standalone broker.
// The group has no member whenever the query is checked.
func TestPageOfKEDAQuery(t *testing.T) {
	r, manifest := readKEDAPage(t)
	var object struct {
		Spec struct {
			Triggers []struct{ Metadata map[string]string }
		}
	}
	r.check(yaml.Unmarshal([]byte(readText(t, manifest)), &object))
	query := object.Spec.Triggers[0].Metadata["query"]

	ns := newNamesrv(t, gantry)
	ns.start(t)
	master := newBroker(t, gantry, brokerConfig{namesrv: ns.namesrvs})
	slave := newBroker(t, gantry, brokerConfig{namesrv: ns.namesrvs, set: map[string]string{"brokerId": "1", "brokerRole": "SLAVE"}})
	slave.brokerName = "" // start waits for masters only
	lone := newBroker(t, gantry, brokerConfig{namesrv: ns.namesrvs, name: "broker-b"})
	var targets []string
	for _, s := range []*server{master, slave, lone} {
		addr := fmt.Sprint("127.0.0.1:", freePort(t))
		s.argv, targets = append(s.argv, "--http", addr), append(targets, addr)
		s.start(t)
	}
	prom := startPrometheus(t, "", targets)
	r.check(os.Symlink(gantryBinary(t), filepath.Join(r.bin, "gantry")))
	env := []string{"PATH=" + r.bin + ":" + os.Getenv("PATH"), "HOME=" + r.home, "NAMESRV_ADDR=" + ns.namesrvs[0]}
	run := func(line string) {
		t.Helper()
		r.check(artifacts.Run(t.Context(), r.dir, "env", append(env, "bash", "-c", line)...))
	}
	// scalar gives NaN unless the query has exactly one result, which KEDA requires too.
	lagIs := func(n int) string { return fmt.Sprintf("vector(scalar(%s)) == %d", query, n) }

	run("gantry topic create Orders --queues 2")
	r.install(r.dir, env...)
	prom.await(t, lagIs(0))

	run("seq 250 | gantry send Orders --lines")
	prom.await(t, lagIs(250)+` and count(rocketmq_consumer_lag_messages{consumer_group="billing"} > 0) == 3`)
	run("gantry receive Orders --group billing --pop -n 250")
	prom.await(t, lagIs(0))

	// A consumer that cannot print its message does not acknowledge it. The retry must start a pod.
	run("gantry send Orders --body fails && ! gantry receive Orders --group billing --pop --invisible 10s -n 1 >/dev/full")
	prom.await(t, lagIs(1)+` and sum(rocketmq_consumer_inflight_messages) > 0`)
	prom.await(t, lagIs(1)+` and sum(rocketmq_consumer_ready_messages{is_retry="true"}) > 0`)

	master.stop(t)
	lone.stop(t)
	prom.await(t, "absent("+query+") and sum(up) == 1")
	master.start(t)
	lone.start(t)
	prom.await(t, lagIs(1)+" and sum(up) == 3")
}
