package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// TestMan: each command has a page with what its help says.
func TestMan(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	b := newBench(t)
	dir := filepath.Join(t.TempDir(), "man1")
	if got := b.run("man", dir); got.code != exitOK {
		t.Fatalf("%+v", got)
	}
	a := &app{console: newConsole(nil, nil)}
	n := 0
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		name := strings.ReplaceAll(cmd.CommandPath(), " ", "-") + ".1"
		page, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Error(err)
			return
		}
		n++
		words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
		text := words(strings.NewReplacer(`\&`, "", `\\`, `\`, "\n.PP\n", " ").Replace(string(page)))
		wanted := slices.Concat([]string{cmd.Short, cmd.Example}, strings.Split(strings.ReplaceAll(cmd.Long, "`", ""), "\n"))
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if _, usage := pflag.UnquoteUsage(f); !f.Hidden {
				wanted = append(wanted, "--"+f.Name, usage)
			}
		})
		for _, want := range wanted {
			if !strings.Contains(text, words(want)) {
				t.Errorf("%s lacks %q", name, want)
			}
		}
		for l := range strings.Lines(string(page)) {
			request, _, _ := strings.Cut(strings.TrimSpace(l), " ")
			if (strings.HasPrefix(l, ".") || strings.HasPrefix(l, "'")) && !strings.Contains(".nh .TH .SH .PP .EX .EE", request) {
				t.Errorf("%s: %q is taken for a request", name, l)
			}
		}
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				walk(sub)
			}
		}
	}
	walk(a.root())
	if files, err := os.ReadDir(dir); err != nil || len(files) < n {
		t.Errorf("%d pages for %d commands, %v", len(files), n, err)
	}
}

// TestHelp: every command has an example and ends its sentences.
func TestHelp(t *testing.T) {
	a := &app{console: newConsole(nil, nil)}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Short == "" || cmd.Long == "" || !strings.HasSuffix(cmd.Long, ".") {
			t.Errorf("%s: its help is not complete", cmd.CommandPath())
		}
		for l := range strings.Lines(cmd.Example) {
			if !strings.HasPrefix(l, "  ") || !strings.Contains(l, "gantry ") {
				t.Errorf("%s: example %q", cmd.CommandPath(), l)
			}
		}
		if cmd.Example == "" {
			t.Errorf("%s has no example", cmd.CommandPath())
		}
		for l := range strings.Lines(cmd.Long) {
			if len([]rune(l)) > 101 {
				t.Errorf("%s: a line of %d characters", cmd.CommandPath(), len([]rune(l)))
			}
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(a.root())
}
