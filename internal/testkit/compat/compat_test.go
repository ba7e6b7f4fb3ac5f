// Package compat_test checks the promises to users: the programs, command lines and settings of the
// last release still work, and so do the directories of every release. testdata/record.sh records a release
// with its own binary. What was recorded is never edited.
package compat_test

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cli"
	"github.com/gantrymq/gantry/internal/storage/retention"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// releases has the commit of each release, the oldest first. a6646012 is 0.1.0, 6ee19cd3 is 0.2.0,
// 12eddb56 is 0.3.0, 2b162693 is 0.4.0, and 93e358a9 is 0.5.0.
var releases = []string{"d561750", "03bff58", "a6646012", "6ee19cd3", "12eddb56", "2b162693", "93e358a9"}

// The recorded programs and settings have the default limits, which reject messages on a crowded disk.
func init() { retention.IgnoreDiskUse.Store(true) }

// since runs a test in virtual time with the directories of a release, and of each later one.
func since(t *testing.T, first string, test func(t *testing.T, r recorded)) {
	t.Parallel()
	for _, release := range releases[slices.Index(releases, first):] {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) { test(t, unpack(t, release)) })
		})
	}
}

// patience bounds every wait.
const patience = 2 * time.Minute

// A machine runs command lines. It has real files, and a network in memory.
type machine struct{ network vnet.Network }

func newMachine() machine { return machine{memnet.New().Host()} }

// inBubble runs a test of servers in virtual time. That time begins at the present, because
// the timers that the releases have left must be due.
func inBubble(t *testing.T, test func(t *testing.T)) {
	present := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(present))
		test(t)
	})
}

// try runs a command line, and returns its exit code and output.
func (m machine) try(t *testing.T, args ...string) (code int, stdout, stderr string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var out, errs strings.Builder
	code = cli.MainOn(ctx, m.network, args, strings.NewReader(""), &out, &errs)
	return code, out.String(), errs.String()
}

// run returns the output of a command line that has to succeed.
func (m machine) run(t *testing.T, args ...string) string {
	t.Helper()
	code, stdout, stderr := m.try(t, args...)
	if code != 0 {
		t.Fatalf("gantry %q: exit code %d\n%s%s", args, code, stdout, stderr)
	}
	return stdout
}

// A server has the addresses of a server command's ready line.
type server struct {
	machine
	NameServer, Broker, Controller string

	stop func()
}

// start runs a server command until stop is called or the test ends.
func (m machine) start(t *testing.T, args ...string) server {
	t.Helper()
	return m.launch(t, append(args, "--listen", "127.0.0.1:0")...)()
}

// launch is start for servers that wait for each other. The function that it returns waits until this one is ready.
func (m machine) launch(t *testing.T, args ...string) (await func() server) {
	ctx, cancel := context.WithCancel(context.Background())
	ready, stdout := io.Pipe()
	code := make(chan int, 1)
	go func() {
		defer stdout.Close()
		code <- cli.MainOn(ctx, m.network, append(args, "--json", "--grpc-listen", "off"), strings.NewReader(""), stdout, t.Output())
	}()
	s := server{machine: m, stop: sync.OnceFunc(func() {
		cancel()
		ready.Close()
		if code := <-code; code != 0 {
			t.Errorf("gantry %q: exit code %d", args, code)
		}
	})}
	t.Cleanup(s.stop)
	return func() server {
		t.Helper()
		if err := json.NewDecoder(ready).Decode(&s); err != nil {
			t.Fatalf("gantry %q is not ready: %v", args, err)
		}
		return s
	}
}

func (m machine) serve(t *testing.T, args ...string) server {
	t.Helper()
	return m.start(t, append([]string{"serve", "--namesrv-listen", "127.0.0.1:0"}, args...)...)
}

// ask runs a client command against the server.
func (s server) ask(t *testing.T, args ...string) string {
	t.Helper()
	return s.run(t, append(args, "--namesrv", s.NameServer)...)
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
