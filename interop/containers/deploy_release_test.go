//go:build interop

package containers

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/manual"
)

// A release is the release gantry in a namespace of its own.
type release struct {
	namespace
	cluster *cluster
	t       *testing.T
	chart   string
	// warmUp keeps the time for which a new broker is not ready. Tests whose sends may fail meanwhile save it.
	warmUp bool
}

// newRelease lets its test run beside the others, since they mostly wait. It installs nothing yet.
func (c *cluster) newRelease(t *testing.T, name string) *release {
	t.Parallel()
	return c.anotherRelease(t, name)
}

// anotherRelease is newRelease for a test that has one already.
func (c *cluster) anotherRelease(t *testing.T, name string) *release {
	r := &release{namespace: c.newNamespace(t, name), cluster: c, t: t, chart: chart}
	t.Cleanup(func() {
		if t.Failed() {
			r.logState()
		}
		r.kubectl("delete", "statefulsets,jobs,pods", "--all", "--grace-period=1", "--wait=false")
	})
	return r
}

func (r *release) logState() {
	for _, args := range []string{
		"get pods -o wide", "get events --field-selector=type=Warning,reason!=Unhealthy", "logs --prefix --tail=25 --ignore-errors -l app.kubernetes.io/instance=gantry",
	} {
		out, _ := r.try("kubectl", strings.Fields("-n "+r.name+" "+args)...) // it has the error too
		r.t.Log(out)
	}
}

// check reports an error, and the test continues.
func (r *release) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Error(err)
	}
}

func (r *release) kubectl(args ...string) string {
	r.t.Helper()
	return r.must(r.t, "kubectl", append([]string{"-n", r.name}, args...)...)
}

// install installs or upgrades the release, waits for its pods and its Job, and returns Helm's notes.
func (r *release) install(values string, set ...string) (string, error) {
	return r.installWith("--wait", values, set...)
}

func (r *release) installWith(flag, values string, set ...string) (string, error) {
	return r.try("helm", "upgrade", "--install", "gantry", r.chart, "-n", r.name, flag, "--timeout=7m",
		"-f", writeIn(r.t, r.t.TempDir(), "values.yaml", values), "--set", r.forTheNode(set...))
}

// forTheNode returns the argument of --set with these values, and those that the test's node needs.
func (r *release) forTheNode(set ...string) string {
	repository, tag, _ := strings.Cut(image, ":")
	// All releases share a small node. No client here keeps its routes, so a broker need not linger.
	set = append(set, "image.repository="+repository, "image.tag="+tag, "broker.lingerSeconds=1", "broker.settings.mappedFileSizeCommitLog=16777216",
		"broker.resources.requests.memory=64Mi", "broker.resources.requests.cpu=20m", "nameServer.resources.requests.cpu=20m", "controller.resources.requests.cpu=20m")
	if !r.warmUp {
		set = append(set, "broker.warmUpSeconds=0")
	}
	return strings.Join(set, ",")
}

func (r *release) mustInstall(values string, set ...string) string {
	r.t.Helper()
	notes, err := r.install(values, set...)
	if err != nil {
		r.t.Fatal(err)
	}
	return notes
}

// inPod runs gantry in a pod, with these flags after its arguments.
func (r *release) inPod(name string, flags ...string) command {
	return func(args ...string) (string, error) {
		return r.try("kubectl", slices.Concat([]string{"-n", r.name, "exec", name, "--", "/gantry"}, args, flags)...)
	}
}

// startClient starts a pod that no upgrade restarts. Its commands use the Service for clients.
func (r *release) startClient() command {
	eventually(r.t, func() error { // the namespace's service account comes a little later
		return r.call("POST", r.path("pods"), object{"metadata": object{"name": "client"}, "spec": object{
			"securityContext": object{"runAsNonRoot": true, "seccompProfile": object{"type": "RuntimeDefault"}},
			"containers": []object{{
				"name": "client", "image": image, "command": []string{"sleep", "3600"},
				"securityContext": object{"allowPrivilegeEscalation": false, "capabilities": object{"drop": []string{"ALL"}}},
			}},
		}}, nil)
	})
	return r.inPod("client", "--namesrv", "gantry."+r.name+".svc:9876")
}

// sendDuring sends messages until change returns. None of them may fail.
func (r *release) sendDuring(l *ledger, change func() error) {
	r.t.Helper()
	done := make(chan error)
	go func() { done <- change() }()
	for {
		if err := l.sendOnce(); err != nil {
			r.t.Errorf("%s: %v", time.Now().Format(time.TimeOnly), err)
		}
		select {
		case err := <-done:
			if err != nil {
				r.t.Fatal(err)
			}
			return
		case <-time.After(2 * time.Second):
		}
	}
}

// awaitEndpoints waits until a Service's port leads to count pods, and returns their addresses.
func (r *release) awaitEndpoints(service, port string, count int) (addrs []string) {
	r.t.Helper()
	eventually(r.t, func() (err error) {
		if addrs, err = r.endpoints(service, port); err == nil && len(addrs) != count {
			return fmt.Errorf("port %s of %s leads to %v, want %d", port, service, addrs, count)
		}
		return err
	})
	return addrs
}

// awaitInSync waits until broker-a has count members in sync, and returns what the controllers know of it.
func (r *release) awaitInSync(count int, flags ...string) string {
	r.t.Helper()
	line := "admin getSyncStateSet -b broker-a -a gantry-controller-0.gantry-controller." + r.name + ".svc.cluster.local:9878"
	return r.inPod("gantry-controller-0", flags...).prints(r.t, line, `\nInSyncReplica.*alive=true`, count)
}

func (r *release) pod(name string) (p pod) {
	r.t.Helper()
	eventually(r.t, func() error { return r.call("GET", r.path("pods/"+name), nil, &p) })
	return p
}

func (r *release) awaitPod(name, state string, reached func(p pod) bool) {
	r.t.Helper()
	eventually(r.t, func() error {
		if !reached(r.pod(name)) {
			return fmt.Errorf("%s is not %s", name, state)
		}
		return nil
	})
}

// kill ends a pod's process by SIGKILL, and waits until the kubelet has started it again.
func (r *release) kill(name string) {
	r.t.Helper()
	killed := r.pod(name).Status.ContainerStatuses[0]
	must(r.t, "ctr", ctrArgs(r.cluster.dir, "tasks", "kill", "--signal=SIGKILL", strings.TrimPrefix(killed.ContainerID, "containerd://"))...)
	r.awaitPod(name, "restarted", func(p pod) bool { return p.Status.ContainerStatuses[0].RestartCount > killed.RestartCount })
}

// breakDown kills a pod's process. It cannot open its directory when it restarts, until repair.
func (r *release) breakDown(name string) {
	r.t.Helper()
	r.check(os.Chmod(r.dataDir(name), 0))
	r.kill(name)
	r.awaitPod(name, "down", func(p pod) bool { return !p.isReady() })
}

func (r *release) repair(name string) {
	r.t.Helper()
	r.check(os.Chmod(r.dataDir(name), 0o770))
	r.replace(name)
}

func (r *release) dataDir(pod string) string {
	return r.cluster.volumeDir(r.kubectl("get", "pvc", "data-"+pod, "-o=jsonpath={.spec.volumeName}")) + "/gantry"
}

// replace deletes pods, and waits until their successors are ready. Those have other addresses.
func (r *release) replace(names ...string) {
	r.t.Helper()
	r.kubectl(append([]string{"delete", "pod"}, names...)...)
	for _, name := range names {
		r.awaitPod(name, "ready", pod.isReady)
	}
}

// wantNoFailedHooks fails if a pod has stopped although the others could not do without it.
func (r *release) wantNoFailedHooks() {
	r.t.Helper()
	if pods := r.kubectl("get", "events", "--field-selector=reason=FailedPreStopHook", "-o=jsonpath={.items[*].involvedObject.name}"); pods != "" {
		r.t.Errorf("the hook before a stop has failed in %s", pods)
	}
}

// manualScripts returns the count blocks of commands in a section of the manual, with the image under test.
func manualScripts(t *testing.T, section string, count int) []string {
	repository, tag, _ := strings.Cut(image, ":")
	scripts := manual.Scripts(t, section, count)
	for i := range scripts {
		scripts[i] = strings.NewReplacer("registry.example.com/gantry:v1", image, "registry.example.com/gantry", repository, "tag=v1", "tag="+tag).Replace(scripts[i])
	}
	return scripts
}

// tryShell runs a script as an operator would: in the repository, with the release's namespace as the default.
func (r *release) tryShell(script string) (string, error) {
	home := r.t.TempDir()
	config := strings.Replace(must(r.t, "cat", r.config), "context: {cluster:", "context: {namespace: "+r.name+", cluster:", 1)
	return try("env", "--chdir", repository, "HOME="+home, "KUBECONFIG="+writeIn(r.t, home, "kubeconfig", config),
		"PATH="+kubernetesProgram("")+":"+os.Getenv("PATH"), "sh", "-ec", script)
}

func (r *release) shell(script string) string {
	r.t.Helper()
	out, err := r.tryShell(script)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}
