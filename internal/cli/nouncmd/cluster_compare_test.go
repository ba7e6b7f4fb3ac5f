package nouncmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// followLacks checks that the drain of broker-b is rejected, runs the printed commands that begin with
// prefix, and checks that the drain could then begin.
func (r *rig) followLacks(pattern, prefix string) {
	r.t.Helper()
	out := r.refuses("cluster drain broker-b", "nothing was changed")
	if !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(out), " ")) {
		r.t.Errorf("%swant %s", out, pattern)
	}
	for _, line := range regexp.MustCompile(`(?m)^  gantry (`+prefix+`.*)`).FindAllStringSubmatch(out, -1) {
		r.prints(strings.ReplaceAll(line[1], "'", ""), "")
	}
	r.prints("cluster drain broker-b --dry-run", "A drain would turn")
}

// followWarnings checks that the drain of broker-b could begin with warnings, and that their commands end them.
func (r *rig) followWarnings(pattern string) {
	r.t.Helper()
	r.prints("cluster drain broker-b --dry-run", "A drain would turn")
	notes := r.notes.String()
	if !regexp.MustCompile("(?s)warning: .*" + pattern).MatchString(notes) {
		r.t.Errorf("%swant %s", notes, pattern)
	}
	for _, line := range regexp.MustCompile(`(?m)^to avoid that: gantry (.*)`).FindAllStringSubmatch(notes, -1) {
		r.prints(strings.ReplaceAll(line[1], "'", ""), "")
	}
	if r.prints("cluster drain broker-b --dry-run", "A drain would turn"); strings.Contains(r.notes.String(), "warning") {
		r.t.Errorf("after its commands, the drain still says\n%s", r.notes.String())
	}
}

func TestDrainUndoesASpreadUnderARate(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withRig(t, func(r *rig) {
		r.prints("group update G --rate 100", "")
		r.StartBroker("broker-c")
		r.prints("cluster spread broker-c", "spread to broker-c")
		r.prints("cluster drain broker-c", "can be switched off")
		r.noted("warning: Without broker-c, the rate of G falls from 300 to 200")
	})
}

func TestDrainNeedsForceOnlyForALoss(t *testing.T) {
	for change, needsForce := range map[string]bool{
		"group update G --retries 3":                  false,
		"group update G --retry-delays 5s":            false,
		"group update G --broadcast=false":            false,
		"group pause G":                               false,
		"topic update T --retention 6h":               false,
		"topic update T --retention 30d":              true,
		"group update G --keep-unread":                true,
		"group update G --subscription-conflict wait": true,
	} {
		withRig(t, func(r *rig) {
			r.prints(change+" --broker broker-b", "")
			_, err := r.run("cluster drain broker-b --dry-run")
			if warns := strings.Contains(r.notes.String(), "warning: "); (err != nil) != needsForce || warns == needsForce {
				t.Errorf("after %s: %v\n%s", change, err, r.notes.String())
			}
		})
	}
}

func TestSpreadNeedsForceOnlyForALoss(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for setting, needsForce := range map[string]bool{
		"maxMessageSize=1048576":            false,
		"autoCreateSubscriptionGroup=false": false,
		"enablePropertyFilter=false":        false,
		"recallMessageEnable=false":         false,
		"timerMaxDelaySec=3600":             false,
		"timerWheelEnable=false":            false,
		"fileReservedTime=1":                true,
		"messageDelayLevel=1s":              true,
	} {
		withRig(t, func(r *rig) {
			r.StartBroker("broker-c", setting)
			name, _, _ := strings.Cut(setting, "=")
			if needsForce {
				r.refuses("cluster spread broker-c", name)
				return
			}
			r.prints("cluster spread broker-c", "spread to broker-c")
			r.noted("warning: " + name)
		})
	}
}

func TestDrainNamesTheGroupsAndPropertiesThatOnlyItsBrokerHas(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("group create Plain --broker broker-b", "created")
		r.prints("cluster drain broker-b --dry-run", "is not draining\n\nA drain would")

		r.prints("group create Billing --retries 3 --broker broker-b", "created")
		r.followLacks("are on broker-b, but not on broker-a: Billing\\.", "cluster spread")
		r.prints("group describe Billing", "group Billing on broker-a, broker-b")

		r.prints("group update Billing --retries 5 --keep-unread --subscription-conflict wait --broker broker-b", "")
		r.prints("group pause Billing --broker broker-b", "")
		r.prints("topic update T --retention 30d --broker broker-b", "")
		r.followLacks("T has retention=30d on broker-b, but not on broker-a.* Billing has retries=5, keep-unread=true, paused=true", "(?:group|topic) ")
	})
}

func TestEveryCommandTakesTheSameTopicsForOrdered(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic update T --type normal", "")
		r.Put(r.B, 0, "m")
		r.StartBroker("broker-c")
		r.prints("cluster spread broker-c --dry-run", "T topic create")
		r.Consume(true)
		time.Sleep(time.Second)
		r.prints("cluster spread broker-c", "T topic leave-out ordered: G reads it in order")
		r.refuses("topic update T --queues 4", "could overtake")
		if out := r.refuses("cluster drain broker-b", "nothing was changed"); !strings.Contains(strings.Join(strings.Fields(out), " "), "read it in order: G.") {
			t.Errorf("the drain says\n%s", out)
		}
	})
}

func TestDrainAndSpreadNameTheSumsOfLimits(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withRig(t, func(r *rig) {
		r.prints("topic update T --send-rate 100", "")
		r.prints("group update G --rate 10", "")
		r.followWarnings("the send-rate of T falls from 200 to 100 a second.*--send-rate 200 --broker broker-a.*the rate of G falls from 20 to 10")
		r.prints("topic update T --send-rate unlimited --broker broker-b", "")
		r.followWarnings("T has no send-rate on broker-b. Without that broker, the cluster allows 200")

		r.StartBroker("broker-c")
		r.prints("cluster spread broker-c --dry-run", "")
		r.noted("the rate of G rises from 30 to 50")
		if out := r.prints("cluster drain broker-b", "can be switched off"); strings.Contains(out, "falls") {
			t.Errorf("a drain that has begun says\n%s", out)
		}
	})
}

func TestCommandsWarnWhileAReplicaCannotKeepWhatIsAsked(t *testing.T) {
	withRig(t, func(r *rig) {
		says := func(line, text string, want bool) {
			t.Helper()
			if out := strings.Join(strings.Fields(r.prints(line, "")+r.notes.String()), " "); strings.Contains(out, text) != want {
				t.Errorf("%s: want %q: %v\n%s", line, text, want, out)
			}
		}
		slave := r.StartBroker("broker-b", "brokerRole=SLAVE", "brokerId=1")
		says("group pause G", "no effect", false)
		r.Network = admintest.Hiding(r.Network, slave.Addr(), admintest.AsRocketMQ)
		says("group resume G", "no effect", false)
		const warning = "of broker-b runs RocketMQ. After a failover to it, this has no effect: "
		says("group pause G", warning+"G paused=true", true)
		says("group describe G", warning+"G paused=true", true)
		says("topic update T --queues 8", "no effect", false)
		says("topic update T --send-rate 5 --broker broker-b", warning+"T send-rate=5", true)
		says("cluster drain broker-b --dry-run --force", warning+"gantry cluster drain", true)

		r.Network = admintest.Hiding(r.Network, r.A.Addr(), admintest.AsRocketMQ)
		says("group describe G", "of broker-a runs RocketMQ, under which this has no effect: G paused=true", true)
	})
}

func TestSpreadToJavaIsRefusedForWhatJavaIgnores(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create Kept --retention 30d --broker broker-a", "created")
		r.Network = admintest.Hiding(r.Network, r.B.Addr(), admintest.AsRocketMQ)
		r.refuses("cluster spread broker-b", "runs RocketMQ, under which this has no effect: Kept retention=30d")
	})
}

// ASYNC_FLUSH is RocketMQ's default and SYNC_FLUSH is Gantry's, so every such move meets that difference.
func TestDefaultFlushModesHinderNoMoveBetweenJavaAndGantry(t *testing.T) {
	for _, isJava := range []bool{true, false} {
		withRig(t, func(r *rig) {
			r.prints("topic create New --broker broker-a", "created")
			r.prints("settings set flushDiskType=ASYNC_FLUSH --broker broker-b", "")
			if isJava {
				r.Network = admintest.Hiding(r.Network, r.B.Addr(), admintest.AsRocketMQ)
			}
			for line, leadsToAsync := range map[string]bool{
				"cluster spread broker-a": false, "cluster drain broker-b": false, "cluster spread broker-b": true, "cluster drain broker-a": true,
			} {
				out, err := r.run(line + " --dry-run")
				if said := fmt.Sprint(out, err, r.notes.String()); strings.Contains(said, "flushDiskType") != (leadsToAsync && !isJava) {
					t.Errorf("Java %t, %s: %s", isJava, line, said)
				}
			}
		})
	}
}
