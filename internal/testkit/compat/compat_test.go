// Package compat_test checks the promises to users: programs, command lines, settings
// and directories of earlier releases still work. testdata/record.sh records a release
// with its own binary. What was recorded is never edited.
package compat_test

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli"
)

var releases = []string{"d561750", "03bff58"}

// patience bounds every wait.
const patience = 2 * time.Minute

// try runs a command line, and returns its exit code and output.
func try(t *testing.T, args ...string) (code int, stdout, stderr string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var out, errs strings.Builder
	code = cli.Main(ctx, args, strings.NewReader(""), &out, &errs)
	return code, out.String(), errs.String()
}

// run returns the output of a command line that has to succeed.
func run(t *testing.T, args ...string) string {
	t.Helper()
	code, stdout, stderr := try(t, args...)
	if code != 0 {
		t.Fatalf("gantry %q: exit code %d\n%s%s", args, code, stdout, stderr)
	}
	return stdout
}

// A server has the addresses of a server command's ready line.
type server struct {
	NameServer, Broker, Controller string

	stop func()
}

// start runs a server command until stop is called or the test ends.
func start(t *testing.T, args ...string) server {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, stdout := io.Pipe()
	code := make(chan int, 1)
	go func() {
		defer stdout.Close()
		code <- cli.Main(ctx, append(args, "--json", "--listen", "127.0.0.1:0", "--grpc-listen", "off"), strings.NewReader(""), stdout, t.Output())
	}()
	s := server{stop: sync.OnceFunc(func() {
		cancel()
		ready.Close()
		if code := <-code; code != 0 {
			t.Errorf("gantry %q: exit code %d", args, code)
		}
	})}
	t.Cleanup(s.stop)
	if err := json.NewDecoder(ready).Decode(&s); err != nil {
		t.Fatalf("gantry %q is not ready: %v", args, err)
	}
	return s
}

func serve(t *testing.T, args ...string) server {
	t.Helper()
	return start(t, append([]string{"serve", "--namesrv-listen", "127.0.0.1:0"}, args...)...)
}

// ask runs a client command against the server.
func (s server) ask(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, append(args, "--namesrv", s.NameServer)...)
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
