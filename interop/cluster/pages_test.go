//go:build interop && linux

package cluster

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/manual"
	"github.com/gantrymq/gantry/interop/artifacts"
)

// The tutorial and the pages for clients are run as a reader would follow them; package manual
// describes their blocks. A block of sh installs something, so it runs first, with this machine's
// network. The commands of console run in a network namespace, so that the printed ports are free.

var runPages = flag.Bool("pages", false, "run the tutorial and the pages for clients as printed (Linux; needs root, unshare, nsenter and ip)")

// commandLimit bounds a printed command; the longest compiles a client, or waits for Java's next route.
const commandLimit = 5 * time.Minute

// The README's last block runs the tests, and is the part "test" of .ci/run.
func TestPageReadme(t *testing.T) {
	r := newBlankReader(t)
	scripts := manual.Scripts(t, "../README.md", 3)
	build, serve, _ := strings.Cut(strings.TrimSpace(scripts[0]), "\n")
	use := strings.Split(strings.TrimSpace(scripts[1]), "\n")
	// The server's data must not end up in the repository, so the command runs in a copy.
	r.check(artifacts.Run(t.Context(), filepath.Dir(manual.Dir(t)), "bash", "-c", `set -o pipefail; git ls-files -z ':!testdata' | xargs -0 cp --parents -t "$0"`, r.dir))
	tm := r.newTerminal(t)
	r.check(artifacts.Run(t.Context(), r.dir, "bash", "-c", build))
	server := tm.begin(manual.Command{Line: serve, Output: []string{"gantry is ready: name server 127.0.0.1:9876, … gRPC 127.0.0.1:8081, …127.0.0.1:8080…"}})
	server.awaitOutput()
	outputs := [][]string{{"Orders … SEND_OK …"}, {`{"stored":1,…`}, {"…", "  body (5 bytes): …", "…", "  body (5 bytes): …", "…"}}
	for i, line := range use {
		tm.begin(manual.Command{Line: line, Output: outputs[i]}).finish()
	}
	server.Interrupted = true
	server.finish()
}

func TestPageTutorial(t *testing.T) {
	r := newReader(t, "start/tutorial.md")
	r.installs = append(r.installs, manual.Scripts(t, "start/install.md#Install on Linux", 1)...)
	r.install(filepath.Dir(manual.Dir(t)), "GOBIN="+r.bin)
	r.follow(t, r.commands)
}

func TestPageOfControllers(t *testing.T) {
	r := newReader(t, "deploy/custom-clusters.md#Try it on one machine")
	r.check(os.Symlink(gantryBinary(t), filepath.Join(r.bin, "gantry")))
	r.check(os.Symlink(filepath.Join(manual.Dir(t), "..", "deploy"), filepath.Join(r.dir, "deploy")))
	r.follow(t, r.commands)
}

func TestPageOfStorage(t *testing.T) {
	r := newBlankReader(t)
	for _, b := range manual.Read(t, "concepts/storage.md") {
		if isPicture := b.Language == "mermaid" || b.Language == "text"; !isPicture {
			r.read(b)
		}
	}
	if len(r.commands) == 0 {
		t.Fatal("the page has no commands")
	}
	r.check(os.Symlink(gantryBinary(t), filepath.Join(r.bin, "gantry")))
	r.follow(t, r.commands)
}

func TestPageOfPerformance(t *testing.T) {
	r := newReader(t, "project/performance.md#Repeat it")
	r.check(os.Symlink(gantryBinary(t), filepath.Join(r.bin, "gantry")))
	r.follow(t, r.commands)
}

func TestPageOfGoLibrary(t *testing.T) {
	r := newReader(t, "develop/go-library.md#Embed the message store in a program")
	r.installs[0] = strings.Replace(r.installs[0], "PATH/OF/THE/CLONE", filepath.Dir(manual.Dir(t)), 1)
	r.install(r.dir)
	r.follow(t, r.commands)
}

func TestPageOfClient(t *testing.T) {
	pages, err := filepath.Glob("../../docs/develop/clients/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	for _, page := range pages {
		if name := filepath.Base(page); name == "http.md" || name == "log-shippers.md" { // package shipper runs them
			continue
		}
		t.Run(filepath.Base(page), func(t *testing.T) {
			r := newReader(t, "develop/clients/"+filepath.Base(page))
			r.check(os.Symlink(gantryBinary(t), filepath.Join(r.bin, "gantry")))
			if filepath.Base(page) == "node.md" { // the lock pins what the client depends on
				for _, name := range []string{"package.json", "package-lock.json"} {
					r.check(artifacts.Run(t.Context(), grpcProject(t, "node"), "cp", name, r.dir))
				}
			}
			r.install(r.dir, "PIP_CONSTRAINT="+filepath.Join(grpcProject(t, "python"), "requirements.txt"))
			if len(r.commands) < 3 || len(r.commands)%2 == 0 {
				t.Fatalf("%d commands; want the server, and pairs of a producer and a consumer", len(r.commands))
			}
			t.Run("as printed", func(t *testing.T) { r.follow(t, r.commands) })
			for pair := range slices.Chunk(r.commands[1:], 2) {
				t.Run("consumer first", func(t *testing.T) { r.consumerFirst(t, r.commands[0], pair[0], pair[1]) })
			}
			t.Run("users and TLS", r.followSecured)
		})
	}
}

// securedSection is the section of a client's page that changes its programs for a closed server.
const securedSection = "Users and TLS"

// followSecured closes a server and creates a user as the page on access control says. Then it
// changes the programs and runs them.
func (r *reader) followSecured(t *testing.T) {
	s := &reader{t: t, dir: r.dir, bin: r.bin, home: r.home, files: r.files}
	for _, b := range r.secured {
		s.read(b)
	}
	if len(s.commands) == 0 {
		t.Fatalf("the page has no commands under %q", securedSection)
	}
	recipe := manual.Read(t, "deploy/security.md#Enable authentication and TLS")
	s.read(recipe[0])
	s.installs = append(s.installs, manual.Scripts(t, "deploy/security.md#Files for a trial", 1)...)
	s.install(s.dir)

	createUser := manual.Read(t, "deploy/security.md#Create a user and give it permissions")[0].Text
	asRoot, _, _ := strings.Cut(createUser, "\n")
	anything := []string{"…"}
	commands := []manual.Command{{Line: recipe[1].Text, Output: anything}, {Line: "set -e\n" + createUser, Output: anything}}
	for _, c := range s.commands {
		if strings.HasPrefix(c.Line, "gantry ") {
			c.Line = asRoot + "\n" + c.Line
		}
		commands = append(commands, c)
	}
	s.follow(t, commands)
}

// A reader has the files and commands of one page.
type reader struct {
	t              *testing.T
	dir, bin, home string
	files          []string
	installs       []string
	commands       []manual.Command
	secured        []manual.Block // those of securedSection, which are not read yet
}

func newBlankReader(t *testing.T) *reader {
	if !*runPages {
		t.Skip("needs -pages")
	}
	t.Parallel()
	return &reader{t: t, dir: t.TempDir(), bin: t.TempDir(), home: t.TempDir()}
}

// newReader reads a page, or one of its sections.
func newReader(t *testing.T, name string) *reader {
	r := newBlankReader(t)
	for _, b := range manual.Read(t, name) {
		if b.Section == securedSection {
			r.secured = append(r.secured, b)
		} else {
			r.read(b)
		}
	}
	if len(r.commands) == 0 {
		t.Fatalf("%s has no commands", name)
	}
	return r
}

func (r *reader) read(b manual.Block) {
	switch {
	case b.File != "":
		file := filepath.Join(r.dir, b.File)
		r.check(os.MkdirAll(filepath.Dir(file), 0o700))
		writeText(r.t, file, b.Text)
		r.files = append(r.files, file)
	case b.Language == "diff":
		for _, e := range b.Edits() {
			r.edit(e)
		}
	case b.Language == "sh":
		r.installs = append(r.installs, b.Text)
	case b.Language == "console":
		r.commands = append(r.commands, b.Commands()...)
	default:
		r.t.Fatalf("the test would not run this block:\n%s", b.Text)
	}
}

// edit changes each saved file that has the old text.
func (r *reader) edit(e manual.Edit) {
	found := false
	for _, file := range r.files {
		if text := readText(r.t, file); strings.Contains(text, e.Old) {
			writeText(r.t, file, strings.ReplaceAll(text, e.Old, e.New))
			found = true
		}
	}
	if !found {
		r.t.Fatalf("no file of the page has %q", e.Old)
	}
}

func (r *reader) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *reader) install(dir string, env ...string) {
	r.check(artifacts.Run(r.t.Context(), dir, "env", append(env, "bash", "-e", "-c", strings.Join(r.installs, "\n"))...))
}

// A terminal runs commands in a network namespace of its own.
type terminal struct {
	*reader
	t      *testing.T
	prefix []string
}

// newTerminal begins without the data of earlier servers.
func (r *reader) newTerminal(t *testing.T) terminal {
	tm := terminal{reader: r, t: t}
	// cat keeps the namespace until its standard input is closed.
	holder, stdin, err := start("the namespace", os.DevNull, []string{"unshare", "--net", "sh", "-c", "ip link set lo up && echo ready && exec cat"}, nil, anyLine)
	if err == nil {
		t.Cleanup(func() { stdin.Close() })
		_, err = holder.waitReady(t.Context())
	}
	goEnv, goErr := exec.Command("go", "env", "GOCACHE", "GOMODCACHE").Output()
	if err = errors.Join(err, goErr, os.RemoveAll(filepath.Join(r.dir, "gantry-data"))); err != nil {
		t.Fatal(err)
	}
	caches := strings.Split(string(goEnv), "\n")
	// The clients write their logs below the home directory. Ctrl-C reaches a whole process group.
	tm.prefix = []string{
		"nsenter", "--net", "--target", fmt.Sprint(holder.cmd.Process.Pid), "setsid", "env", "--default-signal=INT", "--chdir", r.dir, "--unset", "NAMESRV_ADDR",
		"PATH=" + r.bin + ":" + os.Getenv("PATH"), "HOME=" + r.home,
		"JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.home=" + r.home, "GOCACHE=" + caches[0], "GOMODCACHE=" + caches[1], "no_proxy=*",
		"bash", "-c",
	}
	return tm
}

// A typedCommand is a printed command that runs.
type typedCommand struct {
	manual.Command
	t *testing.T
	p *process

	mu     sync.Mutex
	stdout string
}

func (tm terminal) begin(printed manual.Command) *typedCommand {
	c, log := &typedCommand{Command: printed, t: tm.t}, filepath.Join(tm.t.TempDir(), "log")
	var err error
	c.p, _, err = start(c.Line, log, append(slices.Clone(tm.prefix), c.Line), nil, func(line string) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stdout += line + "\n"
		return false
	})
	if err != nil {
		tm.t.Fatal(err)
	}
	tm.t.Cleanup(func() {
		c.signal(syscall.SIGKILL)
		logTail(tm.t, c.Line, log)
	})
	return c
}

func (c *typedCommand) ended() bool {
	select {
	case <-c.p.done:
		return true
	default:
		return false
	}
}

func (c *typedCommand) signal(s syscall.Signal) {
	if !c.ended() {
		_ = syscall.Kill(-c.p.cmd.Process.Pid, s) // it may just have ended
	}
}

func (c *typedCommand) soFar() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stdout
}

// awaitOutput returns when a command that continues running has printed something, and that is as on the page.
func (c *typedCommand) awaitOutput() {
	c.t.Helper()
	await(c.t, commandLimit, "the output of "+c.Line, func() (bool, error) {
		if c.ended() {
			c.t.Fatalf("%s has ended: %v", c.Line, c.p.err)
		}
		got := c.soFar()
		return got != "" && c.Prints(got), fmt.Errorf("it has printed\n%s", got)
	})
}

func (c *typedCommand) awaitEnd() {
	c.t.Helper()
	await(c.t, commandLimit, "the end of "+c.Line, func() (bool, error) { return c.ended(), nil })
}

// finish waits for the end of the command, or interrupts it, as the page says.
func (c *typedCommand) finish() {
	c.t.Helper()
	if c.Interrupted {
		c.awaitOutput()
		c.signal(syscall.SIGINT)
	}
	c.awaitEnd()
	if !c.Interrupted && c.p.err != nil || !c.Prints(c.soFar()) {
		c.t.Errorf("%s ends with %v and has printed\n%s\nThe page has\n%s", c.Line, c.p.err, c.soFar(), strings.Join(c.Output, "\n"))
	}
}

// follow runs commands one after the other. The server continues beside them.
func (r *reader) follow(t *testing.T, commands []manual.Command) {
	tm := r.newTerminal(t)
	var server *typedCommand
	for _, c := range commands {
		switch {
		case c.Line == "":
			server.Interrupted = true
			server.finish()
		case strings.HasPrefix(c.Line, "gantry serve"), strings.HasPrefix(c.Line, "deploy/cluster.sh"):
			server = tm.begin(c)
			server.awaitOutput()
		case c.Line == "kill -9 $(cat gantry-data/abort)": // the server holds its lock until it has ended
			tm.begin(c).finish()
			server.awaitEnd()
		default:
			tm.begin(c).finish()
		}
	}
}

// consumerFirst starts the producer when the consumer has asked a new server for the route of its topic.
func (r *reader) consumerFirst(t *testing.T, serve, produce, consume manual.Command) {
	tm := r.newTerminal(t)
	server := tm.begin(serve)
	server.awaitOutput()
	consumer := tm.begin(consume)
	await(t, commandLimit, "the consumer's first request", func() (bool, error) {
		log, err := os.ReadFile(server.p.log)
		return missingTopic.Match(log) || consumer.ended(), err
	})
	tm.begin(produce).finish()
	consumer.finish()
}

var missingTopic = regexp.MustCompile(`topic=(Orders|Payments) `)
