package nouncmd

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/client"
)

// A rig runs commands against a cluster with two brokers, the topic T and the group G.
type rig struct {
	*admintest.Cluster
	t     *testing.T
	stdin string
	notes strings.Builder // of the last command

	connect func() *client.Client // if not nil, the commands use it instead of the Cluster
}

// withRig runs a test in virtual time. The brokers have these settings, each "name=value".
func withRig(t *testing.T, test func(r *rig), settings ...string) {
	synctest.Test(t, func(t *testing.T) { test(&rig{Cluster: admintest.Start(t, settings...), t: t}) })
}

func (r *rig) root(out io.Writer) *cobra.Command {
	root := &cobra.Command{Use: "gantry", SilenceErrors: true, SilenceUsage: true}
	env := verbs.Env{
		In: strings.NewReader(r.stdin), Out: out, Now: time.Now, JSON: root.PersistentFlags().Bool("json", false, ""),
		Note:    func(format string, args ...any) { fmt.Fprintf(&r.notes, format+"\n", args...) },
		Connect: func() (*client.Client, error) { return r.Connect(), nil },
		Exit:    func(err error) error { return err },
	}
	if r.connect != nil {
		env.Connect = func() (*client.Client, error) { return r.connect(), nil }
	}
	root.PersistentFlags().StringArray("set", nil, "")
	root.SetOut(out)
	root.SetErr(io.Discard)
	root.AddCommand(Commands(func(*cobra.Command) verbs.Env { return env })...)
	return root
}

func (r *rig) run(line string) (string, error) {
	var out strings.Builder
	r.notes.Reset()
	root := r.root(&out)
	root.SetArgs(strings.Fields(line))
	synctest.Wait() // for what the brokers write after their responses
	err := root.ExecuteContext(r.t.Context())
	synctest.Wait() // for what the verb has set off
	return out.String(), err
}

// prints runs a command that must succeed with output that matches. Runs of spaces count as one.
func (r *rig) prints(line, pattern string) string {
	r.t.Helper()
	out, err := r.run(line)
	if err != nil || !regexp.MustCompile(pattern).MatchString(regexp.MustCompile(` +`).ReplaceAllString(out, " ")) {
		r.t.Errorf("%s: %v\n%s%swant %s", line, err, out, r.notes.String(), pattern)
	}
	return out
}

// refuses runs a command that must fail with an error that contains text.
func (r *rig) refuses(line, text string) string {
	r.t.Helper()
	out, err := r.run(line)
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Errorf("%s: %v, want an error with %q\n%s", line, err, text, out)
	}
	return out
}

// both is prints for the text and for the JSON of a command.
func (r *rig) both(line, text, object string) {
	r.t.Helper()
	r.prints(line, text)
	for l := range strings.Lines(r.prints(line+" --json", object)) {
		if !json.Valid([]byte(l)) || l[0] != '{' {
			r.t.Errorf("%s --json: %q is no JSON object", line, l)
		}
	}
}

// noted checks the standard error of the last command.
func (r *rig) noted(text string) {
	r.t.Helper()
	if !strings.Contains(r.notes.String(), text) {
		r.t.Errorf("notes %q, want %q", r.notes.String(), text)
	}
}
