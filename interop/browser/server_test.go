package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A server is a running "gantry serve".
type server struct {
	NameServer, Broker, Console string // from its ready line

	t      *testing.T
	binary string
}

// serve builds the binary, unless the environment names one, and starts it.
func serve(t *testing.T, args ...string) *server {
	s := &server{t: t, binary: os.Getenv("GANTRY_TEST_BINARY")}
	if s.binary == "" {
		s.binary = filepath.Join(t.TempDir(), "gantry")
		s.run(exec.Command("go", "build", "-C", "../..", "-o", s.binary, "./cmd/gantry"))
	}
	cmd := exec.CommandContext(t.Context(), s.binary, append([]string{
		"serve", "--json", "--data", t.TempDir(), "--listen", "127.0.0.1:0", "--namesrv-listen", "127.0.0.1:0", "--http", "127.0.0.1:0",
		"--set", "mappedFileSizeCommitLog=16MiB",
	}, args...)...)
	ready, err := cmd.StdoutPipe()
	check(t, err)
	s.start(cmd)
	check(t, json.NewDecoder(ready).Decode(s))
	return s
}

func (s *server) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), s.binary, args...)
	cmd.Env = append(os.Environ(), "NAMESRV_ADDR="+s.NameServer)
	return cmd
}

// start lets cmd run until the test ends.
func (s *server) start(cmd *exec.Cmd) {
	check(s.t, cmd.Start())
	s.t.Cleanup(func() { _ = cmd.Wait() }) // its context has killed it
}

func (s *server) run(cmd *exec.Cmd) {
	s.t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
}

func (s *server) send(topic string, n int, flags ...string) {
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, `{"order":%d,"customer":"Ada Lovelace","items":["tea","scones"],"total":12.5}`+"\n", 4700+i)
	}
	cmd := s.command(append([]string{"send", topic, "--lines"}, flags...)...)
	cmd.Stdin = strings.NewReader(lines.String())
	s.run(cmd)
}

func (s *server) createTopics(names []string) {
	var list []string
	for _, name := range names {
		list = append(list, fmt.Sprintf(`{"topicName":%q,"readQueueNums":4,"writeQueueNums":4,"perm":6}`, name))
	}
	file := filepath.Join(s.t.TempDir(), "topics.json")
	check(s.t, os.WriteFile(file, []byte("["+strings.Join(list, ",")+"]"), 0o600))
	s.run(s.command("admin", "updateTopicList", "-b", s.Broker, "-f", file))
}
