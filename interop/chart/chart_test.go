//go:build interop

// Package chart tests what the Helm chart renders. It needs only Helm; package containers runs the pods.
package chart

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var helm = flag.String("helm", "helm", "the `program` Helm")

// render returns the objects of the release gantry, or Helm's error. Helm knows no cluster but
// the one at server, which may be empty.
func render(t *testing.T, server, values string) (out string, ok bool) {
	t.Helper()
	if _, err := exec.LookPath(*helm); err != nil {
		t.Skip(err)
	}
	home := t.TempDir()
	config := filepath.Join(home, "config")
	args := []string{"template", "gantry", "../../deploy/chart", "-f", "-"}
	if server != "" {
		text := "{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: '" + server + "'}}]}"
		if err := os.WriteFile(config, []byte("# a test's cluster\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--dry-run=server", "--is-upgrade", "--disable-openapi-validation")
	}
	cmd := exec.CommandContext(t.Context(), *helm, args...)
	cmd.Env, cmd.Stdin = []string{"HOME=" + home, "KUBECONFIG=" + config}, strings.NewReader(values)
	text, err := cmd.CombinedOutput()
	return string(text), err == nil
}

// wantCounts renders values, and counts the matches of each pattern.
func wantCounts(t *testing.T, values string, counts map[string]int) {
	t.Helper()
	out, ok := render(t, "", values)
	if !ok {
		t.Fatal(out)
	}
	for pattern, want := range counts {
		if got := len(regexp.MustCompile(pattern).FindAllString(out, -1)); got != want {
			t.Errorf("%s: %d times, want %d", pattern, got, want)
		}
	}
}

func TestTopicsAndGroupsTakeEveryField(t *testing.T) {
	wantCounts(t, `
topics: [{name: Chats, type: LITE, perm: 6, attributes: {lite.topic.expiration: 60, reserve.time: null}}, {name: Jobs, type: PRIORITY}]
groups:
  - {name: G, consumeModes: [{topic: Jobs, mode: POP}], groupRetryPolicy: {type: CUSTOMIZED, customizedRetryPolicy: {next: [7200000]}}}
`, map[string]int{"type: (LITE|PRIORITY)": 2, `lite.topic.expiration: 60\n`: 1, "reserve.time: null": 1, `- 7200000\n`: 1, "mode: POP": 1})
}

func TestReadinessIsThatForConsumers(t *testing.T) {
	wantCounts(t, "mode: replicated", map[string]int{`readinessProbe:\s+httpGet: {path: "/readyz\?for=consumers"`: 3})
}

func TestPodsWaitBeforeTheyStop(t *testing.T) {
	wantCounts(t, "mode: replicated", map[string]int{
		`command: \["sleep","5"\]`: 1, `command: \["/gantry","admin","stepDown",.*"--wait=45s"\]`: 1, `command: \["/gantry","admin","canStop",.*"--wait=45s"\]`: 1,
	})
	wantCounts(t, "mode: single", map[string]int{"preStop": 0})
}

func TestBrokersWaitForCachedNames(t *testing.T) {
	wantCounts(t, "{mode: replicated, broker: {warmUpSeconds: null}}", map[string]int{`initialDelaySeconds: 40\n`: 2})
	wantCounts(t, "{mode: replicated, broker: {warmUpSeconds: 0}}", map[string]int{`initialDelaySeconds: 0\n`: 1})
	wantCounts(t, "mode: single", map[string]int{"initialDelaySeconds": 0})
}

func TestEachGroupHasABackupLocation(t *testing.T) {
	for _, c := range []struct {
		location string
		want     []string
	}{
		{"s3://b/p?region=r", []string{"s3://b/p?region=r"}},
		{"s3://b/{group}-2", []string{"s3://b/broker-a-2"}},
		{"s3://b/p/?endpoint=http://h:1", []string{"s3://b/p/?endpoint=http://h:1", "s3://b/p/broker-b?endpoint=http://h:1"}},
		{"/shared", []string{"/shared", "/shared/broker-b"}},
		{"s3://{group}/p", []string{"s3://broker-a/p", "s3://broker-b/p"}},
	} {
		counts := make(map[string]int)
		for _, location := range c.want {
			counts["backupLocation="+regexp.QuoteMeta(location)+`\n`] = 3
		}
		wantCounts(t, fmt.Sprintf("{mode: replicated, broker: {groups: %d, settings: {backupLocation: %q}}}", len(c.want), c.location), counts)
	}
}

func TestGroupSettings(t *testing.T) {
	const values = "{mode: replicated, broker: {groups: 2, settings: {backupLocation: /b, maxMessageSize: 8388608, traceOn: true}, groupSettings: %s}}"
	wantCounts(t, fmt.Sprintf(values, "{broker-a: {backupLocation: /a}, broker-b: {backupLocation: /b, traceOn: false}}"), map[string]int{
		`backupLocation=/a\n`: 3, `backupLocation=/b\n`: 3, "maxMessageSize=8388608": 6, "traceOn=true": 3, "traceOn=false": 3,
	})
	for settings, want := range map[string]string{
		"{broker-c: {traceOn: false}}":     "the groups are broker-a, broker-b",
		"{broker-b: {listenPort: 1}}":      "broker.groupSettings.broker-b.listenPort: the chart decides",
		"{broker-b: {backupLocation: /b}}": "broker-a and broker-b have the same backupLocation",
	} {
		if out, ok := render(t, "", fmt.Sprintf(values, settings)); ok || !strings.Contains(out, want) {
			t.Errorf("%s: want %s, got %.300s", settings, want, out)
		}
	}
}

func TestUsualValues(t *testing.T) {
	wantCounts(t, `
mode: replicated
topics: [{name: T}]
serviceAccount: {create: true, annotations: {role: r}}
external: {withoutAuth: true, externalTrafficPolicy: Local, grpc: {enabled: true}}
controller: {podLabels: {team: queues}}
broker:
  podLabels: {team: queues}
  extraEnvFrom: [{secretRef: {name: bucket}}]
  extraVolumes: [{name: shared, emptyDir: {}}]
  extraVolumeMounts: [{name: shared, mountPath: /shared}]
  extraInitContainers: [{name: before, image: i}]
  extraContainers: [{name: beside, image: i}]
  topologySpreadConstraints: [{maxSkew: 1}]
`, map[string]int{
		"kind: ServiceAccount": 1, `"role":"r"`: 1, `serviceAccountName: "gantry"`: 5, "externalTrafficPolicy: Local": 1, `"team": "queues"`: 2,
		`envFrom: .*"bucket"`: 1, `\n {8}- {"emptyDir":{},"name":"shared"}`: 1, `\n {12}- mountPath: /shared`: 1, `initContainers: .*"before"`: 1,
		`\n {8}- image: i\n +name: beside`: 1, `topologySpreadConstraints: .*maxSkew`: 1,
	})
	for values, want := range map[string]string{
		"broker: {podLabels: {app.kubernetes.io/name: x}}": "selects its pods by",
		"broker: {extraVolumes: [{name: data}]}":           "uses the name data itself",
		"serviceAccount: {annotations: {a: b}}":            "needs serviceAccount.create",
	} {
		if out, ok := render(t, "", values); ok || !strings.Contains(out, want) {
			t.Errorf("%s: want %s, got %.300s", values, want, out)
		}
	}
}

// "helm upgrade --reuse-values" has only the values of the chart that was installed.
func TestValuesOfAnEarlierChart(t *testing.T) {
	wantCounts(t, "{mode: replicated, serviceAccount: null, updateStrategy: null, stopWaitSeconds: null}",
		map[string]int{"type: RollingUpdate": 3, "--wait=45s": 2, "automountServiceAccountToken: false": 4, "serviceAccountName": 0})
}

func TestTheJobsThatSpreadToNewGroups(t *testing.T) {
	const job = `(?s)name: gantry-spread-c\n.*`
	wantCounts(t, "{mode: replicated, auth: {secretName: words}, broker: {groups: 3, spreadToNewGroups: true, spreadExclude: [Pay, '*Log']}}", map[string]int{
		`name: gantry-spread-\w\n`: 2,
		`hook: post-upgrade,post-rollback\n.*\n\s+helm.sh/hook-weight: "-1"`:                                                              2,
		job + `- spread\s+- broker-c\s+- --if-new\s+- --wait=5m\s+- "--exclude=Pay"\s+- "--exclude=\*Log"\s+env:.*GANTRY_SECRET_KEY_FILE`: 1,
	})
	wantCounts(t, "{mode: replicated, broker: {groups: 2, spreadToNewGroups: true, spreadForce: true}}", map[string]int{`- --wait=5m\s+- --force\s+env:`: 1})
	for _, values := range []string{"{mode: replicated, broker: {groups: 3}}", "broker: {spreadToNewGroups: true}"} {
		wantCounts(t, values, map[string]int{"gantry-spread": 0})
	}
}

func TestTheJobThatRetiresBrokers(t *testing.T) {
	const job = `(?s)name: gantry-retire\n.*`
	wantCounts(t, "{mode: replicated, clusterName: C, broker: {groups: 2, replicas: 4}}", map[string]int{
		job + `hook: post-upgrade,post-rollback\n`: 1,
		job + `- retire\s+- --cluster=C\s+- --keep=broker-a,broker-b\s+- --replicas=4\s+- "--only-at=\S+"\s+- --best-effort\s+env:`: 1,
		job + `"runAsNonRoot":true.*"RuntimeDefault".*"allowPrivilegeEscalation":false,"capabilities":{"drop":\["ALL"\]}`:           1,
	})
	wantCounts(t, "{mode: replicated, tls: {secretName: certs, clients: mutual}, auth: {secretName: words}}", map[string]int{
		job + `- --tls\n.*--tls-cert=.*--tls-key=.*--tls-ca=.*GANTRY_SECRET_KEY_FILE.*mountPath: /etc/gantry/tls.*mountPath: /etc/gantry/passwords.*"certs".*"words"`: 1,
	})
	// Without the pods' names in the addresses, nothing tells the release's brokers from others.
	for _, values := range []string{"mode: single", "{mode: replicated, external: {withoutAuth: true, type: NodePort, remoting: {enabled: true, host: node}}}"} {
		wantCounts(t, values, map[string]int{"gantry-retire": 0})
	}
}

func TestTheJobRetiresOnlyTheBrokersOfItsRelease(t *testing.T) {
	for _, external := range []string{"{}", "{withoutAuth: true, remoting: {enabled: true, host: '{pod}.example.com'}}"} {
		values := "mode: replicated\nexternal: " + external + "\n"
		out, _ := render(t, "", values)
		pattern := regexp.MustCompile(`"--only-at=(\S+)"`).FindStringSubmatch(out)
		if pattern == nil {
			t.Fatal(out)
		}
		for more, want := range map[string]bool{"broker: {groups: 3, replicas: 5}": true, "fullnameOverride: gantry-2": false} {
			out, _ := render(t, "", values+more)
			hosts := regexp.MustCompile(`brokerIP1=(\S+)`).FindAllStringSubmatch(out, -1)
			if len(hosts) == 0 {
				t.Fatal(out)
			}
			for _, host := range hosts {
				if got, _ := path.Match(pattern[1], host[1]+":10911"); got != want {
					t.Errorf("%s matches %s: %t", pattern[1], host[1], got)
				}
			}
		}
	}
}

type object = map[string]any

// passwordsIn returns the data of the secret that the chart has made, if any.
func passwordsIn(objects string) map[string]string {
	passwords := make(map[string]string)
	for _, m := range regexp.MustCompile(`(?m)^  (\w+): (\S{43}=)$`).FindAllStringSubmatch(objects, -1) {
		passwords[m[1]] = m[2]
	}
	return passwords
}

// startCluster serves as much of Kubernetes' API as Helm's look-ups need. The release has the layout,
// the passwords and the checksums of installed, and all pods are ready but those that are down.
func startCluster(t *testing.T, installed string, down []string) (url string) {
	checksums := make(map[string]string)
	for _, m := range regexp.MustCompile(`(?s)kind: StatefulSet\nmetadata:\s+name: (\S+).*?checksum/pod: "(\w+)"`).FindAllStringSubmatch(installed, -1) {
		checksums[m[1]] = m[2]
	}
	discovery := map[string]object{"/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"}, "/api": {"versions": []string{"v1"}}}
	var groups []object
	for version, kinds := range map[string][]string{"v1": {"Pod", "ConfigMap", "Secret", "Service"}, "apps/v1": {"StatefulSet"}, "policy/v1": {"PodDisruptionBudget"}, "batch/v1": {"Job"}} {
		var resources []object
		for _, kind := range kinds {
			resources = append(resources, object{"name": strings.ToLower(kind) + "s", "kind": kind, "namespaced": true})
		}
		root := "/api/"
		if group, _, ok := strings.Cut(version, "/"); ok {
			root, groups = "/apis/", append(groups, object{"name": group, "versions": []object{{"groupVersion": version, "version": "v1"}}})
		}
		discovery[root+version] = object{"groupVersion": version, "resources": resources}
	}
	discovery["/apis"] = object{"groups": groups}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		found, name := discovery[r.URL.Path], path.Base(r.URL.Path)
		if name == "secrets" {
			found = object{"apiVersion": "v1", "kind": "SecretList", "items": []object{}}
		}
		switch path.Base(path.Dir(r.URL.Path)) {
		case "secrets":
			if passwords := passwordsIn(installed); len(passwords) > 0 {
				found = object{"apiVersion": "v1", "kind": "Secret", "data": passwords}
			}
		case "statefulsets":
			found = object{"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": object{"annotations": object{"checksum/pod": checksums[name]}}}
		case "configmaps":
			layout := regexp.MustCompile(`layout: \|\n((?: {4}.*\n)+)`).FindStringSubmatch(installed)[1]
			found = object{"apiVersion": "v1", "kind": "ConfigMap", "data": object{"layout": layout, "pod.conf": strings.Join(regexp.MustCompile(`.*Credentials=.*`).FindAllString(installed, 1), "")}}
		case "pods":
			ready := "True"
			if slices.Contains(down, strings.TrimPrefix(name, "gantry-")) {
				ready = "False"
			}
			found = object{"apiVersion": "v1", "kind": "Pod", "status": object{"conditions": []object{{"type": "Ready", "status": ready}}}}
		}
		if found == nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found) // Helm reports a broken response
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestUpgradeKeepsTheMajority(t *testing.T) {
	const replicated, newImage = "mode: replicated\n", "image: {tag: next}\n"
	installed, _ := render(t, "", replicated)
	for _, c := range []struct {
		down, values string
		spares       string // the pod that a rejection names
	}{
		{"", newImage, ""},
		{"broker-a-0", newImage, "broker-a-2"},
		{"controller-1", newImage, "controller-2"},
		{"namesrv-0", newImage, "namesrv-1"},
		{"broker-a-2", newImage, ""},            // it is the first to be replaced
		{"broker-a-0 broker-a-1", newImage, ""}, // the majority is lost already
		{"broker-a-0", newImage + "broker: {minInSyncReplicas: 1}", ""},
		{"broker-a-0", newImage + "updateStrategy: OnDelete", ""},
		{"broker-a-0", "topics: [{name: T}]", ""}, // no pod restarts
	} {
		out, ok := render(t, startCluster(t, installed, strings.Fields(c.down)), replicated+c.values)
		if ok != (c.spares == "") || !ok && !strings.Contains(out, "would stop gantry-"+c.spares+" while gantry-"+c.down) {
			t.Errorf("%q is down, with %q: %.400s", c.down, c.values, out)
		}
	}
}
