package nouncmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestErasureLeavesNoDeadLetterAndNoTimer(t *testing.T) {
	withRig(t, func(r *rig) {
		r.PutDeadLetter(r.A, "secret", message.PropUniqKey, "U1")
		r.PutDelayed(r.A, "U2", message.PropTimerDelaySec, "60")
		r.SetOffset("G", r.A, 0, 1)
		r.prints("deadletter list", `\nG 1 `)
		r.refuses("topic purge T --erase", "up to 1 message with a delay")
		r.prints("topic delete T --erase --force", "deleted")
		r.noted("dead letters")
		r.prints("topic create T", "")
		r.refuses("deadletter export G", "no such dead letters")
		r.PutDeadLetter(r.A, "new", message.PropUniqKey, "U3")
		r.prints("deadletter list", `\nG 1 `)
		r.prints("deadletter export G", `^\{.*"body":"new".*\}\n$`)
		r.prints("deadletter resend G", `^U3 sent to \S+\n$`)
		time.Sleep(2 * time.Minute)
		r.prints("topic purge T --dry-run", `broker-a: .* purged: 1\b`)
	})
}

func TestSeekAfterARestoreCoversEndedRetries(t *testing.T) {
	fails := map[string]func(*rig, []message.Ext){
		"pop": func(r *rig, sent []message.Ext) {
			for _, invisible := range []time.Duration{0, time.Hour} {
				for failed := 0; failed < len(sent); {
					for _, m := range r.Pop(r.A, int32(len(sent)-failed), false) {
						_, err := r.Invoke(r.t.Context(), r.A.Addr(), client.ChangeRequest("G", "T", m.Handle, invisible))
						r.Must(err)
						failed++
					}
				}
			}
		},
		"pull": func(r *rig, sent []message.Ext) {
			for _, m := range sent {
				h := &remoting.SendBackRequest{Group: "G", Offset: int64(m.PhysicalOffset), DelayLevel: 18, MaxReconsumeTimes: 16}
				r.Must(r.Do(r.t.Context(), r.A.Addr(), remoting.ReqConsumerSendMsgBack, h, nil))
			}
			r.SetOffset("G", r.A, 0, 6)
		},
	}
	for name, fail := range fails {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.Put(r.A, 0, "done", message.PropUniqKey, "done")
				r.SetOffset("G", r.A, 0, 1)
				var sent []message.Ext
				for i := range 5 {
					sent = append(sent, r.Put(r.A, 0, fmt.Sprint("m", i), message.PropUniqKey, fmt.Sprint("U", i)))
				}
				fail(r, sent)
				r.Put(r.A, 0, "unread")
				r.prints("topic purge T --force", "their retries: 5")
				r.SetOffset("G", r.A, 0, 7)
				out := r.prints("topic restore T", "group G has gone past 6 messages, including those whose retries")
				r.prints(strings.TrimPrefix(regexp.MustCompile(`gantry group seek .*`).FindString(out), "gantry "), "")
				var got []string
				for _, popped := range r.Pop(r.A, 32, false) {
					m, err := popped.Decode("T")
					r.Must(err)
					got = append(got, string(m.Body))
				}
				if want := []string{"m0", "m1", "m2", "m3", "m4", "unread"}; !slices.Equal(got, want) {
					t.Errorf("the group gets %q, want %q", got, want)
				}
			})
		})
	}
}
