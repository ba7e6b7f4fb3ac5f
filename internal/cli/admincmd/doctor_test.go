package admincmd

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/cli/nouncmd"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/remoting"
)

const quickDoctor = "doctor --window 1ms --patience 24h"

// findings returns the causes that the doctor finds, and their commands.
func (r *rig) findings(flags string) (causes, commands []string) {
	r.t.Helper()
	out, err := r.run(quickDoctor + " --json " + flags)
	for line := range strings.Lines(out) {
		var f doctor.Finding
		r.Must(json.Unmarshal([]byte(line), &f))
		if f.Cause != "" {
			causes, commands = append(causes, string(f.Cause)), append(commands, f.Commands...)
		}
	}
	if errors.Is(err, ErrFindings) != (len(causes) > 0) || err != nil && len(causes) == 0 {
		r.t.Fatalf("%v\n%s", err, out)
	}
	return causes, commands
}

func TestDoctorsCommandsMend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := exec.LookPath("sh"); err != nil {
			t.Skip(err)
		}
		r := newRig(t)
		r.both(quickDoctor, `^No findings. Examined in .*: brokers 2, topics 1, groups 1.\n$`, `^{"brokers":2,"findings":0,`)

		r.prints("updateTopic -b $A -t T -r 1 -w 2 -a +message.type=FIFO", "success")
		r.Put(r.A, 1, "hidden")
		r.SetOffset("G", r.B, 0, 70)
		off := remoting.NewGroupConfig("Off")
		off.ConsumeEnable, off.RetryMaxTimes, off.RetryPolicy = false, 3, remoting.RawJSON(`{"type":"EXPONENTIAL"}`)
		r.AddGroup(off)
		r.Must(r.Do(t.Context(), r.A.Addr(), remoting.ReqHeartBeat, nil, remoting.EncodeBody(&remoting.Heartbeat{
			ClientID: "c", Consumers: []remoting.ConsumerData{{GroupName: "Off"}},
		})))
		for flags, want := range map[string]string{
			"":                              "unreadable-queues group-disabled offset-beyond-end topic-differs",
			"-g Off":                        "group-disabled",
			"-t T --skip unreadable-queues": "offset-beyond-end topic-differs",
		} {
			if causes, _ := r.findings(flags); strings.Join(causes, " ") != want {
				t.Errorf("%q: %v, want %s", flags, causes, want)
			}
		}
		platform.SkipUnderWine(t, "sh, which comes with Git on Windows")
		_, commands := r.findings("")
		for _, command := range commands {
			words, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+command).Output()
			r.Must(err)
			args := strings.Split(string(words), "\n")
			root := r.root(io.Discard)
			root.AddCommand(nouncmd.Commands(func(*cobra.Command) verbs.Env {
				return verbs.Env{Out: io.Discard, Note: r.note, Now: time.Now, JSON: new(bool), Connect: r.connect, Exit: func(err error) error { return err }}
			})...)
			root.SetArgs(args[1:slices.Index(args, "-n")]) // the rig connects by itself
			if err := root.ExecuteContext(t.Context()); err != nil {
				t.Errorf("%s: %v", command, err)
			}
		}
		if causes, _ := r.findings(""); len(causes) > 0 {
			t.Errorf("after\n%s\nremain %v", strings.Join(commands, "\n"), causes)
		}
		r.prints("getConsumerConfig -g Off", `(?s)retryMaxTimes = 3.*EXPONENTIAL`)
	})
}

func TestDoctorPrintsClientsTextAsText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for _, c := range []*client.Client{r.Connect(), r.Connect()} {
			r.Must(admin.New(c).Do(t.Context(), r.A.Addr(), remoting.ReqHeartBeat, nil, remoting.EncodeBody(&remoting.Heartbeat{
				ClientID: "a\x1b[2J\nb", Consumers: []remoting.ConsumerData{{GroupName: "G", Model: remoting.Clustering}},
			})))
		}
		out := r.refuses(quickDoctor, ErrFindings.Error())
		for _, part := range []string{"CRITICAL shared-client-id: Several clients", "\n  Evidence: The id a", "\n  Harm: ", "\n    gantry admin consumerConnection -g G -n ", "NOT CHECKED: ", "Findings: 1."} {
			if !strings.Contains(out, part) || strings.Contains(out, "\x1b") || strings.Contains(out, "\nb") {
				t.Fatalf("want %q and no control character in\n%s", part, out)
			}
		}
	})
}

func TestDoctorRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.refuses("doctor --skip hot", "none of the causes: unreachable-address")
		r.refuses("doctor --window 0s", "such as 30s")
		r.refuses(quickDoctor+" -g None", `group "None" does not exist`)
		r.refuses(quickDoctor+" -t None", `topic "None" does not exist`)
		r.StartBroker("broker-c", "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`)
		if out := r.refuses(quickDoctor, "incomplete"); !strings.Contains(out, "NOT CHECKED on broker-c: ") {
			t.Error(out)
		}
	})
}
