package admincmd

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/cli/columns"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/remoting"
)

func (r *rig) runAtTop(line string) (string, error) {
	var out strings.Builder
	words := strings.Fields(line)
	cmd := AtTop(words[0], verbs.Env{
		Input: func(context.Context, string) io.ReadCloser { return io.NopCloser(strings.NewReader(r.stdin)) },
		Out:   &out, Note: r.note, Now: time.Now, JSON: new(bool), ScreenRows: func() int { return 0 }, Connect: r.connect, Exit: func(err error) error { return err },
	})
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(words[1:])
	err := cmd.ExecuteContext(r.t.Context())
	return out.String(), err
}

func TestApplyAtTheTopRefusesHarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		apply := func(manifest, flags string) (string, error) {
			r.Must(os.WriteFile("m.yaml", []byte(manifest), 0o600))
			out, err := r.runAtTop("apply -f m.yaml " + flags)
			return strings.Join(strings.Fields(out), " "), err
		}
		announced := func() int {
			return strings.Count(r.notes.String(), "about to run apply in cluster DefaultCluster (name server ")
		}
		r.Put(r.B, 1, "x")
		r.SetOffset("G", r.B, 1, 0)
		if out, err := apply("groups: [{name: G, ordered: true}]", ""); err != nil || !strings.Contains(out, "group G broker-b ordered false true") {
			t.Errorf("a harmless change: %s, %v", out, err)
		}
		for manifest, stake := range map[string]string{
			"topics: [{name: N}, {name: T, queues: 1}]":                "topic T: fewer queues would hide 1 message",
			"topics: [{name: N}, {name: T, perm: 2}]":                  "topic T: the loss of the read permission would hide 1 message",
			"groups: [{name: G, retryQueueNums: 0}]":                   "group G: fewer retry queues",
			"topics: [{name: N}]\ngroups: [{name: G, ordered: false}]": "group G: a group that is no longer ordered",
		} {
			if _, err := apply(manifest, "--wait 1h"); err == nil || !strings.Contains(err.Error(), stake) {
				t.Errorf("%s: %v", manifest, err)
			}
			if _, err := apply(manifest, "--dry-run"); err != nil {
				t.Errorf("%s: %v", manifest, err)
			}
		}
		if announced() != 1 {
			t.Errorf("only the harmless change was made, but the notes are: %s", r.notes.String())
		}
		r.refuses("topicRoute -t N", "does not exist")
		if _, err := apply("topics: [{name: T, queues: 1}]", "--force --broker broker-b"); err != nil {
			t.Error(err)
		}
		r.prints("topicRoute -t T -l", "Total: 2 3 3")
		r.StartBroker("broker-x", "brokerClusterName=Other")
		if _, err := apply("topics: [{name: N}]", ""); err == nil || !strings.Contains(err.Error(), "name one with -c") {
			t.Errorf("with two clusters: %v", err)
		}
	})
}

func TestTablesAtTheTopFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		topic, group := strings.Repeat("t", 80), strings.Repeat("g", 80)
		r.AddTopic(topic, 1, 1)
		r.AddGroup(remoting.NewGroupConfig(group))
		r.Must(r.Commit(t.Context(), group, admin.QueueRef{Topic: topic, Addr: r.A.Addr()}, 0))
		for _, line := range []string{"lag", "top --count 1 -c DefaultCluster"} {
			out, err := r.runAtTop(line)
			if err != nil || !strings.Contains(out, group) {
				t.Errorf("%s: %s, %v", line, out, err)
			}
			for l := range strings.Lines(out) {
				if len(l) > columns.Width+1 {
					t.Errorf("%s: a line of %d", line, len(l))
				}
			}
		}
	})
}
