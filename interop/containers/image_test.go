//go:build interop

package containers

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/golden"
)

// removeContainersAfter removes all containers, volumes and networks when the test ends,
// and shows the logs if it has failed.
func removeContainersAfter(t *testing.T) {
	t.Cleanup(func() {
		names, _ := try("podman", "ps", "--all", "--format={{.Names}}")
		for name := range strings.FieldsSeq(names) {
			if t.Failed() {
				log, _ := try("podman", "logs", "--tail=30", name)
				t.Logf("%s:\n%s", name, log)
			}
		}
		must(t, "podman", "rm", "--all", "--force", "--time=0")
		must(t, "podman", "volume", "prune", "--force")
		must(t, "podman", "network", "prune", "--force")
	})
}

// awaitText runs a program until it succeeds and prints a text.
func awaitText(t testing.TB, text, program string, args ...string) {
	t.Helper()
	eventually(t, func() error {
		out, err := try(program, args...)
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("%s %q prints no %q:\n%s", program, args, text, out)
		}
		return err
	})
}

func awaitHealth(t testing.TB, container string) {
	t.Helper()
	awaitText(t, "", "podman", "healthcheck", "run", container)
}

func sendMessage(t testing.TB, nameServer string) {
	t.Helper()
	awaitText(t, "", gantryBinary(), "send", "Kept", "--key=kept", "--body=kept-body", "--namesrv="+nameServer)
}

func awaitMessage(t testing.TB, nameServer string) {
	t.Helper()
	awaitText(t, "kept-body", gantryBinary(), "query", "Kept", "kept", "--namesrv="+nameServer)
}

// startContainer runs one container in the background, until it is healthy.
func startContainer(t *testing.T, args ...string) (id string) {
	t.Helper()
	id = must(t, "podman", append([]string{"run", "--detach", "--network=podman", "--publish=9876:9876"}, args...)...)
	awaitHealth(t, id)
	return id
}

// stopContainer expects a clean end.
func stopContainer(t *testing.T, id string) {
	t.Helper()
	must(t, "podman", "stop", "--time=60", id)
	if code := must(t, "podman", "wait", id); code != "0" {
		t.Errorf("exit code %s", code)
	}
}

// statedSize returns the bytes that the manual gives as the bound of the image's size.
func statedSize(t *testing.T) int {
	t.Helper()
	stated := regexp.MustCompile(`less than (\d+) MB`).FindStringSubmatch(must(t, "cat", repository+"/docs/start/docker.md"))
	if stated == nil {
		t.Fatal("the page on containers does not state the image's size")
	}
	megabytes, err := strconv.Atoi(stated[1])
	if err != nil {
		t.Fatal(err)
	}
	return megabytes * 1e6
}

func TestImageContents(t *testing.T) {
	size, err := strconv.Atoi(must(t, "podman", "image", "inspect", "--format={{.Size}}", image))
	t.Logf("the image has %.1f MB", float64(size)/1e6)
	if bound := statedSize(t); err != nil || size >= bound {
		t.Errorf("the manual says less than %d MB; %v", bound/1e6, err)
	}
	must(t, "podman", "run", "--rm", image, "bash", "-euxc", `
		test $(id -u) = 3000
		mktemp
		test $(grep -c 'BEGIN CERTIFICATE' /etc/ssl/certs/ca-certificates.crt) -gt 100
		ls /usr/share/doc/{busybox-static,bash-static,ca-certificates}/{copyright,version} /usr/share/doc/gantry/LICENSE /usr/share/common-licenses/GPL-2
		for name in $(find /bin -type l ! -name sh); do busybox --list | grep -Fx "${name#/bin/}"; done`)
	// The exit code of a command is that of the container.
	if _, err := try("podman", "run", "--rm", image, "sh", "-c", "sleep 1000 & exit 7"); err == nil || !strings.Contains(err.Error(), "exit status 7") {
		t.Errorf("want exit code 7: %v", err)
	}
}

// No server needs root or another writable directory than the image's volume.
func TestImageReadOnly(t *testing.T) {
	removeContainersAfter(t)
	for _, command := range []string{
		"", "namesrv", "controller", "proxy --namesrv=127.0.0.1:9876", "broker --namesrv=127.0.0.1:9876",
		"sh mqnamesrv", "sh mqcontroller -c ../conf/controller/controller-standalone.conf", "sh mqproxy", "sh mqbroker --enable-proxy",
	} {
		user := "--user=" + []string{"3000", "12345:0"}[len(command)%2]
		stopContainer(t, startContainer(t, append([]string{user, "--read-only", "--read-only-tmpfs=false", "--cap-drop=all", image}, strings.Fields(command)...)...))
	}
}

func TestImageHealth(t *testing.T) {
	removeContainersAfter(t)
	for want, script := range map[string]string{
		"no server runs yet": "sleep 1000; sh mqnamesrv",
		"[broker] of process": "sh mqnamesrv & sh mqbroker enableControllerMode=true controllerAddr=127.0.0.1:9878 >/tmp/out & " +
			"until grep success /tmp/out; do sleep 1; done; wait",
	} {
		id := must(t, "podman", "run", "--detach", image, "sh", "-c", script)
		awaitText(t, want, "podman", "exec", id, "sh", "-c", "! gantry image health")
		if _, err := try("podman", "healthcheck", "run", id); err == nil {
			t.Errorf("healthy: %s", script)
		}
	}
}

// The first image ran "gantry serve --data /data" as user 65532, with the container's arguments.
func TestImageEarlierVolume(t *testing.T) {
	removeContainersAfter(t)
	dir := t.TempDir()
	must(t, gantryBinary(), "store", "put", dir, "Kept", "--key=kept", "--body=kept-body")
	if err := os.WriteFile(dir+"/broker.conf", []byte("storePathRootDir=/home/rocketmq/store\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	must(t, "sh", "-c", "chmod 755 $0 && chown -R 65532:65532 $0", dir)
	volume, args := "--volume="+dir+":/data", []string{"--advertise", "127.0.0.1:20911", "--config", "data/broker.conf"}

	if out, err := try("podman", append([]string{"run", "--rm", volume, image}, args...)...); err == nil || !strings.Contains(out, "--user 65532:65532") {
		t.Errorf("no advice for the image's user: %v\n%s", err, out)
	}
	id := startContainer(t, append([]string{volume, "--user=65532:65532", "--publish=20911:10911", image}, args...)...)
	awaitText(t, "storePathRootDir=/home/rocketmq/store is not used", "podman", "logs", id)
	awaitText(t, "kept-body", "podman", "exec", id, "gantry", "store", "query", "--live", "/data", "Kept", "kept")
	sendMessage(t, "127.0.0.1:9876")
	stopContainer(t, id)

	must(t, "podman", "run", "--rm", "--user=0", volume, image, "chown", "-R", "3000:3000", "/data")
	id = startContainer(t, volume, image, "sh", "-c", "sh mqnamesrv & sh mqbroker")
	awaitMessage(t, "127.0.0.1:9876")
	awaitText(t, "", "podman", "exec", id, "/gantry", "admin", "topicStatus", "-t", "Kept")
}

// A store that a Java broker has written, as user 3000, opens under the commands of both images.
func TestImageJavaVolume(t *testing.T) {
	removeContainersAfter(t)
	const name = "5.4.0-broker-dir"
	dir, m := golden.Unpack(t, name), golden.MustLoad(t, name).Messages[0]
	must(t, "sh", "-c", "chmod 755 $0 && chown -R 3000:3000 $0", dir)
	for _, command := range [][]string{{"sh", "-c", "sh mqnamesrv & exec sh mqbroker"}, nil} {
		id := startContainer(t, append([]string{"--volume=" + dir + ":/home/rocketmq/store", "--hostname=broker-a", image}, command...)...)
		awaitText(t, m.Topic, "podman", "exec", id, "sh", "mqadmin", "queryMsgByOffset", "-b", "broker-a", "-t", m.Topic, "-i", fmt.Sprint(m.QueueID), "-o", fmt.Sprint(m.QueueOffset))
		must(t, "podman", "stop", "--time=60", id)
		must(t, gantryBinary(), "store", "info", dir) // it fails after a crash
	}
}

// Settings are not overruled by the image.
func TestImageSettings(t *testing.T) {
	removeContainersAfter(t)
	id := startContainer(t, image, "--set=storePathRootDir=/tmp/store", "--set=listenPort=10811")
	awaitText(t, ":10811, data /tmp/store", "podman", "logs", id)
	awaitText(t, "/tmp/store is on no volume", "podman", "logs", id)
	sendMessage(t, "127.0.0.1:9876")
	awaitText(t, "Kept", "podman", "run", "--rm", "--network=container:"+id, image, "admin", "topicList")
}

// TestImageTimeUntilReady prints the time from the request to start a container until
// its broker has stored a message, beside what the engine needs for an empty command.
func TestImageTimeUntilReady(t *testing.T) {
	removeContainersAfter(t)
	for _, command := range [][]string{{"true"}, {"serve"}, {"sh", "-c", "sh mqnamesrv & sh mqbroker --enable-proxy"}} {
		var times []time.Duration
		for range 5 {
			id := must(t, "podman", append([]string{"create", "--network=host", image}, command...)...)
			began := time.Now()
			must(t, "podman", "start", id)
			for command[0] != "true" && exec.Command(gantryBinary(), "send", "Kept", "--body=first").Run() != nil {
				if time.Since(began) > time.Minute {
					t.Fatalf("%q is not ready", command)
				}
			}
			times = append(times, time.Since(began))
			if command[0] == "true" { // podman fails to remove a container that ends meanwhile
				must(t, "podman", "wait", id)
			}
			must(t, "podman", "rm", "--force", "--volumes", "--time=0", id)
		}
		slices.Sort(times)
		t.Logf("%q: %v, the median of %d", command, times[len(times)/2].Round(time.Millisecond), len(times))
	}
}
