package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// emptyTempDir gives the test a directory for temporary files, and fails it if one is left there.
func emptyTempDir(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Setenv("TMP", dir)
	t.Cleanup(func() {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("the temporary directory has %v (%v)", left, err)
		}
	})
}

// startTestServer runs "gantry test-server", and returns when it is ready or has ended. The writer is its standard input.
func (b *bench) startTestServer(args ...string) (*running, io.WriteCloser) {
	stdin, pipe := io.Pipe()
	r := &running{b: b, stdout: &lockedBuffer{lines: make(chan string, 1)}, stderr: new(lockedBuffer), done: make(chan struct{})}
	a := b.app(r.stdout, r.stderr)
	a.stdin = stdin
	go func() {
		defer close(r.done)
		r.out.code = a.main(b.t.Context(), append([]string{"test-server"}, args...))
		r.out.stdout, r.out.stderr = r.stdout.String(), r.stderr.String()
	}()
	b.t.Cleanup(func() {
		pipe.Close()
		r.wait()
	})
	select {
	case line := <-r.stdout.lines:
		if err := json.Unmarshal([]byte(line), &r.at); err != nil {
			b.t.Fatalf("%v in %q", err, line)
		}
	case <-r.done:
	}
	return r, pipe
}

func TestTestServerIsReadyWithItsTopicsAndGroups(t *testing.T) {
	file := filepath.Join(t.TempDir(), "topics.yaml")
	if err := os.WriteFile(file, []byte("topics: [{name: Reminders, type: delay}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	emptyTempDir(t)
	t.Setenv("GANTRY_BROKER_NAME", "production")
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		r, stdin := b.startTestServer("--apply", file, "--topic", "Orders", "--topic", "Steps --type fifo --queues 3",
			"--group", "billing --retries 2", "--set", "maxIndexNum=50000")
		if r.at.GRPC == "" {
			t.Fatalf("it is not ready:\n%s", r.stderr)
		}
		exported := r.must(exitOK, "apply", "--export")
		for _, want := range []string{"Orders", "Steps", "fifo", "queues: 3", "Reminders", "delay", "billing", "retries: 2"} {
			if !strings.Contains(exported, want) {
				t.Errorf("%q is missing in\n%s", want, exported)
			}
		}
		config := strings.Join(strings.Fields(r.must(exitOK, "admin", "getBrokerConfig", "-c", "DefaultCluster")), " ")
		for _, want := range []string{"brokerName = broker-a ", "maxIndexNum = 50000 ", "diskSpaceWarningLevelRatio = 100 ", "flushDiskType = ASYNC_FLUSH "} {
			if !strings.Contains(config, want) {
				t.Errorf("%q is missing in\n%s", want, config)
			}
		}
		resp, err := b.httpClient(nil).Post(r.at.HTTP+"/topics/Orders/messages", "application/json", strings.NewReader(`{"body":"one bicycle"}`))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode >= http.StatusMultipleChoices {
			t.Errorf("a send over HTTP gets %s", resp.Status)
		}
		stdin.Close()
		if out := r.wait(); out.code != exitOK || strings.Contains(out.stderr, "FLUSH") {
			t.Errorf("exit code %d, and the log must not warn of the flush mode:\n%s", out.code, out.stderr)
		}
	})
}

func TestOwnValuesOfATestWinOverItsProductionFile(t *testing.T) {
	file := writeFile(t, "production.yaml", `
topics:
  - {name: Orders, brokers: [east], write-queues: 16, read-queues: 16, retention: 30d, type: normal}
  - {name: Orders, brokers: [west], queues: 8}
  - {name: Steps, type: fifo, queues: 3}
groups:
  - {name: billing, ordered: true, retries: 5, retry-delays: [10m, 1h]}
users:
  - {name: worker, passwordFile: /run/secrets/that-only-production-has}
`)
	emptyTempDir(t)
	inBubble(t, func(t *testing.T) {
		began := time.Now()
		r, _ := newBench(t).startTestServer("--apply", file, "--topic", "Orders --queues 1 --type delay", "--topic", "Steps",
			"--group", "billing --retry-delays 1s --order key")
		if r.at.GRPC == "" || time.Since(began) > time.Second {
			t.Fatalf("it is not ready after %v:\n%s", time.Since(began), r.stderr)
		}
		exported := strings.Join(strings.Fields(r.must(exitOK, "apply", "--export")), " ")
		for _, want := range []string{
			"name: Orders type: delay queues: 1 retention: 30d", "name: Steps type: fifo queues: 3", "name: billing ordered: false order: key retries: 5 retry-delays: 1s",
		} {
			if !strings.Contains(exported, want) {
				t.Errorf("%q is missing in\n%s", want, exported)
			}
		}
	})
}

func TestTestServerCreatesTopicsUnderAccessControl(t *testing.T) {
	password := writeFile(t, "password", "annsecret")
	emptyTempDir(t)
	inBubble(t, func(t *testing.T) {
		file := writeFile(t, "users.yaml", "users: [{name: ann, super: true, passwordFile: '"+password+"'}]")
		r, stdin := newBench(t).startTestServer("--apply", file, "--topic", "Orders", "--set", "authenticationEnabled=true", "--set", "authorizationEnabled=true",
			"--set", `initAuthenticationUser={"username":"root","password":"rootsecret"}`)
		if r.at.GRPC == "" {
			t.Fatalf("it is not ready:\n%s", r.stderr)
		}
		r.must(exitFailed, "topic", "describe", "Orders")
		r.must(exitOK, "topic", "describe", "Orders", "--access-key", "root", "--secret-key", "rootsecret")
		r.must(exitOK, "topic", "describe", "Orders", "--access-key", "ann", "--secret-key", "annsecret")
		io.WriteString(stdin, "\n")
		r.wait()
	})
}

func TestTestServerSaysWhyItDoesNotStart(t *testing.T) {
	emptyTempDir(t)
	for want, args := range map[string][]string{
		`--topic "Orders --type fast": `: {"--topic", "Orders --type fast"},
		`--topic "two words": `:          {"--topic", "two words"},
		`--group "": `:                   {"--group", ""},
		"unknown flag: --namesrv":        {"--group", "billing --namesrv elsewhere:9876"},
		"missing.yaml":                   {"--apply", "missing.yaml"},
		"needs the name of a file":       {"--apply", "-"},
		"give each setting with --set":   {"--config", "broker.conf"},
		"transactionTimeOut":             {"--set", "transactionTimeOut=soon"},
		"transactionTimeOutt":            {"--set", "transactionTimeOutt=500"},
	} {
		inBubble(t, func(t *testing.T) {
			r, stdin := newBench(t).startTestServer(args...)
			stdin.Close()
			if out := r.wait(); out.code != exitUsage || out.stdout != "" || !strings.Contains(out.stderr, want) {
				t.Errorf("%q: exit code %d, want %q in\n%s%s", args, out.code, want, out.stdout, out.stderr)
			}
		})
	}
}
