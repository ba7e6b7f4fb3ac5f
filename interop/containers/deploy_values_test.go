//go:build interop

package containers

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/testkit/manual"
)

const chart = repository + "/deploy/chart"

// This control plane has no node, so its hundreds of pods do not run.
func TestDeployValues(t *testing.T) {
	skipWithoutDeploy(t)
	c := startControlPlane(t)
	t.Run("refused", c.testRefusedValues)
	t.Run("admitted", c.testAdmission)
}

// render returns the objects of the release mq with these values.
func (ns namespace) render(t *testing.T, values string) (string, error) {
	return ns.try("helm", "template", "mq", chart, "-n", ns.name, "-f", writeIn(t, t.TempDir(), "values.yaml", values))
}

func (c *controlPlane) testRefusedValues(t *testing.T) {
	const open = "external: {withoutAuth: true, "
	for values, want := range map[string]string{
		"mode: cluster":                                                 "/mode.*'single', 'replicated'",
		"brokers: {}":                                                   "'brokers' not allowed",
		"broker: {storage: {size: 20GB}}":                               "/broker/storage/size",
		"broker: {groups: 2}":                                           "needs mode: replicated",
		"broker: {settings: {listenPort: 1}}":                           "broker.settings.listenPort: the chart decides",
		"broker: {settings: {deleteWhen: [1]}}":                         "/broker/settings/deleteWhen",
		"controller: {replicas: 2}":                                     "/controller/replicas.*1, 3, 5",
		"{mode: replicated, broker: {replicas: 2}}":                     "minInSyncReplicas must be less",
		"topics: [{name: a b}]":                                         "/topics/0/name",
		"topics: [{name: T, type: fast}]":                               "/topics/0/type",
		"groups: [{name: G}, {name: G}]":                                "groups: G is listed twice",
		"auth: {enabled: false, users: [{name: u}]}":                    "needs access control",
		"auth: {secretName: s, users: [{name: root}]}":                  "makes the user root itself",
		"tls: {clients: mutual}":                                        "mutual needs tls.secretName",
		"proxyProtocol: true":                                           "needs trustedProxies",
		"trustedProxies: [10.0.0.1]":                                    "/trustedProxies/0",
		"metrics: {alerts: {enabled: true}}":                            "needs metrics.serviceMonitor",
		"{auth: {enabled: false}, external: {grpc: {enabled: true}}}":   "anybody read",
		open + "remoting: {enabled: true}}":                             "host is missing",
		open + "remoting: {enabled: true, host: 'h:1'}}":                "/external/remoting/host",
		open + "type: NodePort, sourceRanges: [10.0.0.0/8]}":            "no effect on a NodePort",
		open + "remoting: {enabled: true, host: mq}}\nmode: replicated": "must contain {pod}",
	} {
		if out, err := (namespace{c, "default"}).render(t, values); err == nil || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s: want %s, got %.300s", values, want, out)
		}
	}
}

// everything has the values that neither the manual nor the tests that run pods have.
const everything = `
fullnameOverride: a-name-of-forty-characters-which-is-long
clusterDomain: example.internal
priorityClassName: system-cluster-critical
spread: {required: true, topologyKey: topology.kubernetes.io/zone}
image: {pullSecrets: [registry], pullPolicy: Never}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
broker:
  replicas: 5
  storage: {className: fast}
  extraArgs: [--verbose]
  extraEnv: [{name: TZ, value: UTC}]
  podAnnotations: {a: b}
  podLabels: {team: queues}
  extraVolumes: [{name: scratch, emptyDir: {}}]
  extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
  extraEnvFrom: [{secretRef: {name: bucket}}]
  extraInitContainers: [{name: before, image: i, securityContext: &restricted {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
  extraContainers: [{name: beside, image: i, securityContext: *restricted}]
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {team: queues}}}]
  nodeSelector: {disk: ssd}
  tolerations: [{operator: Exists}]
controller: {replicas: 1}
nameServer: {affinity: {podAntiAffinity: {}}}
tls: {secretName: tls, caKey: "", clients: optional}
console: {secretName: console, readOnly: true}
trustedProxies: [10.0.0.0/8, "fd00::/8"]
proxyProtocol: true
metrics: {serviceMonitor: {enabled: true}, alerts: {enabled: true}}
updateStrategy: OnDelete
serviceAccount: {create: true}
external: {withoutAuth: true, externalTrafficPolicy: Local, grpc: {enabled: true}, remoting: {enabled: true, host: "{pod}.example.com"}}
topics: [{name: "007"}]
`

// Every variant is admitted in both modes, and the controllers of Kubernetes can make its pods.
func (c *controlPlane) testAdmission(t *testing.T) {
	c.must(t, "helm", "lint", "--strict", chart)
	variants := []string{"{}", everything, closedValues}
	for _, block := range manual.Read(t, "deploy/kubernetes.md") {
		if block.Language == "yaml" {
			variants = append(variants, block.Text)
		}
	}
	admitted := 0
	for _, variant := range variants {
		var values object
		if err := yaml.Unmarshal([]byte(variant), &values); err != nil {
			t.Fatal(err)
		}
		if values["sites"] != nil {
			values["site"] = "east"
		}
		modes := []any{"single", "replicated"}
		if values["mode"] != nil {
			modes = []any{values["mode"]}
		}
		for _, values["mode"] = range modes {
			text, _ := yaml.Marshal(values) // it came from YAML
			if err := c.newNamespace(t, fmt.Sprint("variant", admitted)).admit(t, string(text)); err != nil {
				t.Errorf("%s%v", text, err)
			}
			admitted++
		}
	}
	t.Logf("%d variants", admitted)
	if err := c.newNamespace(t, "as-root").admit(t, "podSecurityContext: {runAsUser: 0}"); !strings.Contains(fmt.Sprint(err), "PodSecurity") {
		t.Errorf("a pod that runs as root: %v", err)
	}
}

func (ns namespace) admit(t *testing.T, values string) error {
	objects, err := ns.render(t, values)
	if err != nil {
		return err
	}
	// The next variant may want the same node ports.
	defer ns.call("DELETE", ns.path("services"), nil, nil)
	_, err = ns.try("kubectl", "-n", ns.name, "create", "--validate=strict", "--warnings-as-errors", "-f", writeIn(t, t.TempDir(), "all.yaml", objects))
	if err != nil {
		return err
	}
	want := strings.Count(objects, ".conf: |") + strings.Count(objects, "\nkind: Job")
	return retry(func() error {
		pods, err := ns.pods()
		if err == nil && len(pods) != want {
			return fmt.Errorf("%d pods of %d", len(pods), want)
		}
		return err
	})
}
