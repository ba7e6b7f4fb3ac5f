package cli

import (
	"context"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/manual"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// runElsewhere has the sections whose commands need more than the program, each with the file of
// the test that runs them. A name that ends in "#" is the part before the first section.
var runElsewhere = map[string]string{
	"deploy/security.md#Files for a trial":                       "interop/cluster/pages_test.go",
	"operate/backup.md#Recover a whole replica group":            "internal/cli/store_recovery_test.go",
	"start/docker.md#":                                           "interop/containers/manual_test.go",
	"start/docker.md#Docker Compose":                             "interop/containers/manual_test.go",
	"deploy/custom-clusters.md#Try it on one machine":            "interop/cluster/pages_test.go",
	"deploy/custom-clusters.md#Try it without a clone":           "internal/cli/manual_stages_test.go",
	"start/install.md#Install on Linux":                          "interop/cluster/pages_test.go",
	"start/install.md#Run as a systemd service":                  "interop/cluster/operator_test.go",
	"deploy/kubernetes.md#Install":                               "interop/containers/deploy_chart_test.go",
	"deploy/kubernetes.md#A standby site":                        "interop/containers/deploy_sites_test.go",
	"deploy/kubernetes.md#Restore a group":                       "interop/containers/deploy_backup_test.go",
	"deploy/custom-clusters.md#Before you begin":                 "interop/cluster/manual_test.go",
	"deploy/custom-clusters.md#Set up a group":                   "interop/cluster/operator_test.go",
	"deploy/custom-clusters.md#Add a replica":                    "interop/cluster/operator_test.go",
	"deploy/custom-clusters.md#Retire a replica":                 "interop/cluster/operator_test.go",
	"deploy/custom-clusters.md#Replace a disk":                   "interop/cluster/operator_test.go",
	"deploy/custom-clusters.md#Replace a controller":             "interop/cluster/operator_test.go",
	"deploy/custom-clusters.md#Turn a single broker into three":  "interop/cluster/operator_test.go",
	"operate/upgrading.md#Upgrade a custom cluster":              "interop/cluster/operator_test.go",
	"deploy/production.md#Create a CA and the passwords":         "interop/cluster/three_test.go",
	"deploy/production.md#Install and start the cluster":         "interop/cluster/three_test.go",
	"deploy/production.md#Check the cluster and create users":    "interop/cluster/three_test.go",
	"deploy/production.md#Set up metrics and alerts":             "interop/cluster/three_test.go",
	"deploy/production.md#Check the backup and try a restore":    "interop/cluster/three_test.go",
	"deploy/production.md#Rotate the servers' password":          "interop/cluster/three_test.go",
	"deploy/production.md#Renew the certificates":                "interop/cluster/three_test.go",
	"deploy/production.md#Rotate the CA":                         "interop/cluster/three_test.go",
	"project/performance.md#Repeat it":                           "interop/cluster/pages_test.go",
	"develop/go-library.md#Embed the message store in a program": "interop/cluster/pages_test.go",
	"deploy/kubernetes.md#Add sites to a release":                "interop/containers/deploy_sites_test.go",
}

// pagesRunElsewhere has the pages whose commands all need a client or a shell, each with the file of
// the test that runs them.
var pagesRunElsewhere = map[string]string{
	"concepts/comparison.md":            "interop/cluster/guides_test.go",
	"concepts/storage.md":               "interop/cluster/pages_test.go",
	"deploy/cluster.md":                 "interop/cluster/three_test.go",
	"deploy/disaster-recovery.md":       "interop/cluster/standby_test.go",
	"develop/clients/go.md":             "interop/cluster/pages_test.go",
	"develop/clients/http.md":           "interop/shipper/shipper_test.go",
	"develop/clients/java.md":           "interop/cluster/pages_test.go",
	"develop/clients/log-shippers.md":   "interop/shipper/shipper_test.go",
	"develop/clients/node.md":           "interop/cluster/pages_test.go",
	"develop/clients/python.md":         "interop/cluster/pages_test.go",
	"develop/clients/spring-boot.md":    "interop/cluster/pages_test.go",
	"develop/examples/go.md":            "interop/cluster/guides_test.go",
	"develop/examples/java.md":          "interop/cluster/guides_test.go",
	"develop/examples/opentelemetry.md": "interop/cluster/guides_test.go",
	"develop/examples/python.md":        "interop/cluster/guides_test.go",
	"develop/from-sqs.md":               "interop/cluster/sqs_test.go",
	"develop/testing.md":                "interop/packages/packages_test.go",
	"operate/keda.md":                   "interop/cluster/keda_test.go",
	"start/tutorial.md":                 "interop/cluster/pages_test.go",
	"start/tutorial.zh-CN.md":           "internal/testkit/archtest/manual_test.go",
}

// userPages returns the text of the pages of the manual that users read, by their names.
func userPages(t *testing.T) map[string]string {
	docs, pages := os.DirFS(manual.Dir(t)), make(map[string]string)
	for _, pattern := range []string{"*/*.md", "*/*/*.md"} {
		names, _ := fs.Glob(docs, pattern) // the pattern is well formed
		for _, name := range names {
			text, err := fs.ReadFile(docs, name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasPrefix(name, "internals/") {
				pages[name] = string(text)
			}
		}
	}
	return pages
}

// The commands of each page run in their order, after the page's entry in stages has prepared
// what the page takes for granted.
func TestManualCommands(t *testing.T) {
	tier.Slow(t, "starts servers for each page")
	used := make(map[string]bool)
	for page, text := range userPages(t) {
		if pagesRunElsewhere[page] != "" {
			continue
		}
		for name, blocks := range runsOf(page, text) {
			if !slices.ContainsFunc(blocks, hasCommands) {
				continue
			}
			used[name] = true
			t.Run(name, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					r := newPageReader(t, blocks)
					if prepare := stages[name]; prepare != nil {
						prepare(r)
					} else {
						r.openShop()
					}
					r.follow()
				})
			})
		}
	}
	for name := range stages {
		if !used[name] {
			t.Errorf("there is a stage for %q, but the manual has no commands there", name)
		}
	}
}

// runsOf cuts the blocks of a page before each section that has a stage. It leaves out those that run elsewhere.
func runsOf(page, text string) map[string][]manual.Block {
	runs, name := make(map[string][]manual.Block), page
	for _, b := range manual.Parse(text) {
		section := page + "#" + b.Section
		if stages[section] != nil {
			name = section
		}
		if runElsewhere[section] == "" {
			runs[name] = append(runs[name], b)
		}
	}
	return runs
}

func hasCommands(b manual.Block) bool { return b.Language == "sh" || b.Language == "console" }

func TestManualCommandsThatRunElsewhere(t *testing.T) {
	for section, file := range runElsewhere {
		test, err := os.ReadFile(filepath.Join("../..", file))
		if err != nil || !strings.Contains(string(test), `"`+section+`"`) {
			t.Errorf("%s does not read %q: %v", file, section, err)
		}
		if !slices.ContainsFunc(manual.Read(t, section), hasCommands) {
			t.Errorf("%s has no commands", section)
		}
	}
}

// A command in a sentence is a fragment that cannot be run. Its verbs and flags must exist.
func TestManualNamesRealCommands(t *testing.T) {
	inSentence := regexp.MustCompile("`gantry ([^`]+)`")
	verb := regexp.MustCompile(`^[a-z][\w-]*$`)
	root := newBench(t).app(io.Discard, io.Discard).root()
	for name, text := range userPages(t) {
		for _, m := range inSentence.FindAllStringSubmatch(text, -1) {
			cmd := root
			for word := range strings.FieldsSeq(m[1]) {
				if flag, ok := strings.CutPrefix(word, "--"); ok && cmd.Flag(strings.Split(flag, "=")[0]) == nil {
					t.Errorf("%s: %s has no flag %s", name, m[0], word)
				}
				if !cmd.HasSubCommands() || !verb.MatchString(word) {
					continue
				}
				i := slices.IndexFunc(cmd.Commands(), func(sub *cobra.Command) bool { return sub.Name() == word })
				if i < 0 {
					t.Errorf("%s: %s has no verb %s", name, m[0], word)
					break
				}
				cmd = cmd.Commands()[i]
			}
		}
	}
}

// A pageReader types the commands of a page, on a machine that has all addresses of the examples.
type pageReader struct {
	*bench
	t      *testing.T
	home   string // the directory of the package
	blocks []manual.Block

	servers      []*running
	placeholders []string          // pairs of a printed text and what the reader puts in its place
	before       map[string]func() // what the text tells the reader to do before the command that begins so
	exits        map[string]int    // the exit code of the command that begins so, if it is not 0
}

func newPageReader(t *testing.T, blocks []manual.Block) *pageReader {
	home, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	r := &pageReader{bench: newBench(t), t: t, home: home, blocks: blocks, before: map[string]func(){}, exits: map[string]int{}}
	r.network = memnet.New().Host("10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.9", "10.0.0.10", "10.0.0.11")
	withContexts(t)
	t.Chdir(t.TempDir())
	return r
}

func (r *pageReader) follow() {
	for _, b := range r.blocks {
		switch {
		case b.File != "":
			rewrite(r.t, b.File, b.Text)
		case b.Language == "sh":
			for line := range strings.Lines(b.Text) {
				command, _, _ := strings.Cut(line, " # ")
				r.typePrinted(strings.TrimSpace(command))
			}
		case b.Language == "console":
			for _, c := range b.Commands() {
				if got := r.typePrinted(c.Line); !c.Prints(got) {
					r.t.Errorf("%s has printed\n%s\nThe page has\n%s", c.Line, got, strings.Join(c.Output, "\n"))
				}
			}
		}
	}
	if len(r.before)+len(r.exits) > 0 {
		r.t.Errorf("the page no longer has these commands: %v %v", r.before, r.exits)
	}
}

// typePrinted runs a line of the page, and returns its standard output.
func (r *pageReader) typePrinted(line string) string {
	for prefix, do := range r.before {
		if strings.HasPrefix(line, prefix) {
			delete(r.before, prefix)
			do()
		}
	}
	want := exitOK
	for prefix, code := range r.exits {
		if strings.HasPrefix(line, prefix) {
			delete(r.exits, prefix)
			want = code
		}
	}
	got := r.shell(strings.NewReplacer(r.placeholders...).Replace(line))
	r.t.Logf("$ %s\n%s%s", line, got.stdout, got.stderr)
	if got.code != want {
		r.t.Errorf("%s: exit code %d, want %d", line, got.code, want)
	}
	return got.stdout
}

// do runs lines that prepare a page, and returns the output of the last.
func (r *pageReader) do(lines ...string) (stdout string) {
	r.t.Helper()
	for _, line := range lines {
		got := r.shell(line)
		if got.code != exitOK {
			r.t.Fatalf("%s: %+v", line, got)
		}
		stdout = got.stdout
	}
	return stdout
}

var fileContent = regexp.MustCompile(`\$\(cat (\S+)\)`)

// shell knows as much of a shell as the pages use. An exported variable stays set for the rest of the page.
func (r *pageReader) shell(line string) outcome {
	line = fileContent.ReplaceAllStringFunc(line, func(call string) string {
		text, err := os.ReadFile(fileContent.FindStringSubmatch(call)[1])
		if err != nil {
			r.t.Fatal(err)
		}
		return strings.TrimSpace(string(text))
	})
	words, err := split(strings.TrimPrefix(line, "export "))
	if err != nil {
		r.t.Fatal(err)
	}
	for ; len(words) > 0 && strings.Contains(words[0], "="); words = words[1:] {
		name, value, _ := strings.Cut(words[0], "=")
		if !strings.HasPrefix(line, "export ") {
			defer r.t.Setenv(name, os.Getenv(name))
		}
		r.t.Setenv(name, value)
	}
	time.Sleep(time.Second)
	r.now = time.Now()
	switch {
	case len(words) == 0:
		return outcome{}
	case len(words) == 2 && words[0] == "curl":
		r.wantPage(nil, "http://"+strings.TrimPrefix(words[1], "http://"), http.StatusOK, "")
		return outcome{}
	case words[0] != "gantry":
		r.t.Fatalf("%s: run it in another test, and add its section to runElsewhere", line)
	case slices.Contains([]string{"serve", "namesrv", "broker", "controller", "proxy"}, words[1]):
		if words[1] == "serve" { // it needs the ports of the earlier one
			r.stopServers()
		}
		r.servers = append(r.servers, r.server(words[1:]...))
		return outcome{}
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), 15*time.Minute)
	defer cancel()
	var stdout, stderr strings.Builder
	code := r.app(&stdout, &stderr).main(ctx, words[1:])
	if ctx.Err() != nil {
		r.t.Errorf("%s does not end", line)
	}
	return outcome{code, stdout.String(), stderr.String()}
}

func (r *pageReader) stopServers() {
	for _, s := range slices.Backward(r.servers) {
		s.stop()
	}
	r.servers = nil
}

// unpackStore puts a store that Java has written into dir.
func (r *pageReader) unpackStore(dir, name string) {
	work, err := os.Getwd()
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Chdir(r.home)
	defer r.t.Chdir(work)
	if err := golden.UnpackTo(r.fs, dir, name); err != nil {
		r.t.Fatal(err)
	}
}

// printedSettings returns the first block of settings on the page.
func (r *pageReader) printedSettings() string {
	return r.blocks[slices.IndexFunc(r.blocks, func(b manual.Block) bool { return b.Language == "properties" })].Text
}
