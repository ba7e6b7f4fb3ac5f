package cli

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A site is a cluster of two brokers under load: a producer sends the tags a and b to T all the time,
// and the group "load" reads T and X.
type site struct {
	*admintest.Cluster
	t        *testing.T
	b        *bench
	stopLoad func()

	mu   sync.Mutex
	sent []string            // bodies
	got  map[string][]string // bodies by group
}

func withSite(t *testing.T, test func(*site), settings ...string) {
	inBubble(t, func(t *testing.T) {
		s := &site{t: t, b: newBench(t), got: make(map[string][]string)}
		s.Cluster = admintest.StartOn(t, s.b.network, settings...)
		s.AddTopic("X", 2, 2)
		s.consume("load", "*", "T", "X")
		p, err := client.NewProducer(s.Connect(), client.ProducerOptions{Group: "loader"})
		s.Must(err)
		ctx, cancel := context.WithCancel(t.Context())
		var sending sync.WaitGroup
		sending.Go(func() {
			for i := 0; base.Sleep(ctx, time.Second); i++ {
				tag := string(rune('a' + i%3/2))
				m := &message.Message{Topic: "T", Body: fmt.Append(nil, tag, i), Properties: message.NewProperties(message.PropTags, tag)}
				if _, err := p.Send(t.Context(), m); err != nil {
					t.Errorf("a send has failed: %v", err)
					return
				}
				s.mu.Lock()
				s.sent = append(s.sent, fmt.Sprint(tag, i))
				s.mu.Unlock()
			}
		})
		s.stopLoad = func() { cancel(); sending.Wait() }
		defer s.stopLoad()
		time.Sleep(time.Second)
		synctest.Wait() // the first send has fetched a route with both brokers, so the load reaches one that drains
		test(s)
		s.wantAll("load", "")
	})
}

func (s *site) note(group string, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got[group] = append(s.got[group], string(body))
}

// wantAll ends the load, and checks that a group has got all of it that has a tag, and these bodies.
func (s *site) wantAll(group, tag string, bodies ...string) {
	s.t.Helper()
	s.stopLoad()
	time.Sleep(5 * time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	sent := slices.DeleteFunc(slices.Clone(s.sent), func(body string) bool { return !strings.HasPrefix(body, tag) })
	if missed := slices.DeleteFunc(append(sent, bodies...), func(body string) bool { return slices.Contains(s.got[group], body) }); len(missed) > 0 {
		s.t.Errorf("group %s has missed %q", group, missed)
	}
}

// member starts a member of a group whose client id is not that of a command.
func (s *site) member(group, tags string, handle func(context.Context, message.Ext) client.Result, topics ...string) (stop func()) {
	c, err := client.New(client.Options{NameServers: s.NameServers(), Network: s.Network, ClientID: "app@" + group})
	s.Must(err)
	s.t.Cleanup(func() { c.Close() })
	opts := client.ConsumerOptions{Group: group, From: remoting.FromFirstOffset, Subscriptions: make(map[string]client.Expression), Handler: handle}
	for _, topic := range topics {
		opts.Subscriptions[topic] = client.Expression{Text: tags}
	}
	cons, err := client.NewConsumer(s.t.Context(), c, opts)
	s.Must(err)
	return func() { s.Must(cons.Close()) }
}

func (s *site) consume(group, tags string, topics ...string) (stop func()) {
	return s.member(group, tags, func(_ context.Context, m message.Ext) client.Result {
		s.note(group, m.Body)
		return client.Consumed()
	}, topics...)
}

func (s *site) pop(addr string, invisible time.Duration, ordered bool) []popwire.Message {
	got, _ := s.Client.Pop(s.t.Context(), addr, "", &remoting.PopMessageRequest{
		ConsumerGroup: "G", Topic: "T", QueueID: -1, MaxMsgNums: 32, InvisibleTime: invisible.Milliseconds(), Order: ordered, BornTime: time.Now().UnixMilli(),
	})
	return got.Messages
}

// popFor12Hours lets a consumer of G die with a message of broker-b, and starts the next one.
func (s *site) popFor12Hours(ordered bool) {
	s.Put(s.B, 0, "hidden")
	if len(s.pop(s.B.Addr(), 12*time.Hour, ordered)) == 0 {
		s.t.Fatal("nothing was popped")
	}
	go func() {
		for base.Sleep(s.t.Context(), time.Second) {
			for _, addr := range []string{s.A.Addr(), s.B.Addr()} {
				for _, m := range s.pop(addr, time.Minute, ordered) {
					if stored, err := message.Decode(m.Record); err == nil {
						s.note("G", stored.Body)
					}
					_ = s.Client.Ack(s.t.Context(), addr, "G", "T", m.Handle) // the drain waits for a message that stays in flight
				}
			}
		}
	}()
}

func (s *site) putAtB(topic string, queueID int32, body string, properties ...string) {
	_, err := s.B.Store().Put(s.t.Context(), &message.Message{Topic: topic, QueueID: queueID, Body: []byte(body), Properties: message.NewProperties(properties...)})
	s.Must(err)
	time.Sleep(time.Millisecond)
}

var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

// shell runs a command line as a shell would.
func (s *site) shell(line string) (code int, output string) {
	var out lockedBuffer
	args := admin.Map(shellWord.FindAllString(line, -1)[1:], func(word string) string { return strings.Trim(word, "'") })
	return s.b.app(&out, &out).main(s.t.Context(), args), out.String()
}

// do runs a command at the site, which must end with a code and print these texts.
func (s *site) do(want int, command string, texts ...string) string {
	s.t.Helper()
	code, out := s.shell("gantry " + command + " --namesrv " + s.NameServers()[0])
	flat := strings.Join(strings.Fields(out), " ")
	if code != want || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(flat, text) }) {
		s.t.Fatalf("gantry %s: exit code %d, want %d and %q\n%s", command, code, want, texts, out)
	}
	return out
}

// follow runs the first command in an output that matches, exactly as it is printed.
func (s *site) follow(output, pattern string) string {
	s.t.Helper()
	line := regexp.MustCompile(`(?m)^ +(?:\$ )?(gantry ` + pattern + `.*)$`).FindStringSubmatch(output)
	if line == nil {
		s.t.Fatalf("there is no command %q in\n%s", pattern, output)
	}
	code, out := s.shell(line[1])
	if code != exitOK && (code != exitFound || pattern != "doctor") {
		s.t.Fatalf("%s: exit code %d\n%s\nIt is from\n%s", line[1], code, out, output)
	}
	return out
}

func TestEveryRemedyOfADrainWorksUnderLoad(t *testing.T) {
	tier.Slow(t, "it drains a broker under load for each remedy")
	const force, wait = "cluster drain .*--force", "cluster drain .*--wait"
	light := []string{"enableLmq=true", "enableMultiDispatch=true"}
	in := func(d time.Duration) string { return strconv.FormatInt(time.Now().Add(d).UnixMilli(), 10) }
	abandon := func(s *site) {
		s.SetOffset("G", s.B, 0, 0)
		s.Put(s.B, 0, "unread")
	}
	timerOfDeletedTopic := func(s *site) {
		s.AddTopic("Y", 1, 1)
		s.putAtB("Y", 0, "orphan", message.PropUniqKey, "orphan", message.PropTimerDeliverMS, in(24*time.Hour))
		s.do(exitOK, "topic delete Y --force")
	}
	deadLetter := func(s *site) {
		s.consume("G", "*", "T")
		time.Sleep(time.Second)
		s.PutDeadLetter(s.B, "dead")
	}
	for name, c := range map[string]struct {
		plant    func(*site)
		remedies []string // each is from the output of another run of the drain
		check    func(*site)
		settings []string
	}{
		"a group without members, skipped": {plant: abandon, remedies: []string{"group seek"}},
		"a group without members, deleted": {plant: abandon, remedies: []string{"group delete"}},
		"a topic without a group": {remedies: []string{"topic purge"}, plant: func(s *site) {
			s.AddTopic("Y", 1, 1)
			s.putAtB("Y", 0, "unread")
		}},
		"offsets without their group": {remedies: []string{"admin deleteSubGroup"}, plant: func(s *site) {
			abandon(s)
			s.Must(s.DeleteGroupAt(s.t.Context(), s.A.Addr(), "G", false))
			s.Must(s.DeleteGroupAt(s.t.Context(), s.B.Addr(), "G", false))
		}},
		"a group that only another broker has": {remedies: []string{"group create", "group seek"}, plant: func(s *site) {
			s.do(exitOK, "group create H --broker broker-a")
			s.SetOffset("H", s.A, 0, 0)
			s.Put(s.B, 0, "unread")
		}},
		"a broker that forbids reading": {remedies: []string{"settings set"}, plant: func(s *site) {
			s.do(exitOK, "admin updateBrokerConfig -b "+s.B.Addr()+" -k brokerPermission -v 2")
		}},
		"a disabled group": {remedies: []string{"group update"}, check: func(s *site) { s.wantAll("G", "") }, plant: func(s *site) {
			s.consume("G", "*", "T")
			s.do(exitOK, "group update G --consume=false --broker broker-b --force")
		}},
		"a forbidden group": {remedies: []string{"group seek"}, plant: func(s *site) {
			abandon(s)
			req := remoting.NewRequest(remoting.ReqUpdateAndGetGroupForbidden, nil)
			req.Ext = remoting.Fields{{Name: "group", Value: "G"}, {Name: "topic", Value: "T"}, {Name: "readable", Value: "false"}}
			_, err := s.Invoke(s.t.Context(), s.B.Addr(), req)
			s.Must(err)
		}},
		"a write-only topic": {remedies: []string{"topic update"}, check: func(s *site) { s.wantAll("load", "", "hidden") }, plant: func(s *site) {
			s.do(exitOK, "topic update X --permission write-only --broker broker-b --force")
			time.Sleep(time.Minute)
			s.putAtB("X", 0, "hidden")
		}},
		"messages beyond the read queues": {remedies: []string{"topic update"}, check: func(s *site) { s.wantAll("load", "", "hidden") },
			plant: func(s *site) { s.putAtB("X", 5, "hidden") }},
		"a paused group": {remedies: []string{"group resume"}, check: func(s *site) { s.wantAll("G", "") }, plant: func(s *site) {
			s.do(exitOK, "group pause G")
			s.consume("G", "*", "T")
		}},
		"a group with a low rate": {remedies: []string{"group update"}, check: func(s *site) { s.wantAll("G", "") }, plant: func(s *site) {
			s.do(exitOK, "group update G --rate 1 --broker broker-b")
			s.consume("G", "*", "T")
			for range 1000 {
				s.putAtB("T", 0, "slow")
			}
		}},
		"a consumer that hangs": {remedies: []string{"doctor", "group seek"}, plant: func(s *site) {
			s.member("G", "*", func(ctx context.Context, _ message.Ext) client.Result {
				select {
				case <-ctx.Done():
				case <-s.t.Context().Done():
				}
				return client.Consumed()
			}, "T")
		}},
		"a message popped for 12 hours": {remedies: []string{"group release"}, check: func(s *site) { s.wantAll("G", "", "hidden") },
			plant: func(s *site) { s.popFor12Hours(false) }},
		"an ordered pop for 12 hours": {remedies: []string{"group release"}, check: func(s *site) { s.wantAll("G", "", "hidden") },
			plant: func(s *site) { s.popFor12Hours(true) }},
		"more far timers than a list has": {remedies: []string{"topic move-timers"}, settings: []string{"timerMaxDelaySec=2592000"}, plant: func(s *site) {
			for i := range waitwire.MaxMax + 50 {
				s.putAtB("T", 0, "far", message.PropUniqKey, fmt.Sprint("far", i), message.PropTimerDeliverMS, in(5*24*time.Hour))
			}
			s.PutDelayed(s.B, "soon", message.PropTimerDeliverMS, in(15*time.Minute))
		}, check: func(s *site) {
			s.do(exitOK, "admin delayed -t T --summary --json", `"brokerName":"broker-a","topic":"T","count":1051`)
			s.wantAll("load", "")
			s.mu.Lock()
			early := slices.Contains(s.got["load"], "soon")
			s.mu.Unlock()
			time.Sleep(15 * time.Minute)
			s.mu.Lock()
			defer s.mu.Unlock()
			if timers := slices.DeleteFunc(slices.Clone(s.got["load"]), func(body string) bool { return body != "soon" && body != "far" }); early || len(timers) != 1 {
				s.t.Errorf("these timers have come: %q; too early: %v", timers, early)
			}
		}},
		"a timer of a deleted topic, given up": {plant: timerOfDeletedTopic, remedies: []string{force}},
		"a timer of a deleted topic, kept": {remedies: []string{"topic create", "topic move-timers"}, plant: func(s *site) {
			timerOfDeletedTopic(s)
			s.do(exitOK, "topic create Y --broker broker-a")
		}},
		"a long delay level": {remedies: []string{wait}, settings: []string{"messageDelayLevel=1s 12m"}, check: func(s *site) { s.wantAll("load", "", "late") },
			plant: func(s *site) { s.Put(s.B, 0, "late", message.PropDelay, "2") }},
		"a transaction without a producer": {remedies: []string{"topic give-up-transactions", "message search", force},
			plant: func(s *site) { s.Prepare(s.B, "gone", "open", time.Now()) }},
		"dead letters": {plant: deadLetter, remedies: []string{"deadletter export", "deadletter resend", force}},
		"a lite topic": {remedies: []string{"topic purge"}, settings: light, plant: func(s *site) {
			s.do(exitOK, "topic create Chat --type lite --queues 1")
			s.do(exitOK, "group create H --attribute lite.bind.topic=Chat --attribute lite.sub.wildcard=true")
			s.putAtB("Chat", 0, "unread", message.PropInnerMultiDispatch, message.LiteQueue("Chat", "room"))
			s.do(exitFound, "cluster drain broker-b --force --wait 0")
		}},
		"an LMQ": {remedies: []string{"topic delete"}, settings: light,
			plant: func(s *site) { s.putAtB("X", 0, "unread", message.PropInnerMultiDispatch, "%LMQ%x") }},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				c.plant(s)
				for _, remedy := range c.remedies {
					out := s.do(exitFound, "cluster drain broker-b --wait 100s")
					for _, d := range jsonLines[struct {
						Items []struct {
							Kind, Remedy string
							Blocks       bool
						}
					}](t, strings.SplitAfter(s.do(exitFound, "cluster drain broker-b --wait 0 --json"), "\n")[0]) {
						for _, i := range d.Items {
							if i.Blocks && i.Remedy == "" {
								t.Errorf("%s blocks without a remedy", i.Kind)
							}
						}
					}
					s.follow(out, remedy)
				}
				if c.remedies[len(c.remedies)-1] != force {
					s.do(exitOK, "cluster drain broker-b --wait 2m")
				}
				if c.check != nil {
					c.check(s)
				}
			}, c.settings...)
		})
	}
}

func TestCommandsThatEndAWaitTouchNothingElse(t *testing.T) {
	withSite(t, func(s *site) {
		s.Put(s.B, 0, "in work")
		s.pop(s.B.Addr(), 5*time.Minute, false)
		s.do(exitOK, "group release G", "released: 0", "--hidden-for 0 releases them too")
		s.do(exitOK, "group release G --hidden-for 0 --topic X", "released: 0")
		s.do(exitOK, "group release G --hidden-for 0 --dry-run", "would be released")
		s.do(exitOK, "admin inFlight -g G --json", `"group":"G"`)
		s.do(exitFound, "group release Typo", "does not exist")

		s.Prepare(s.B, "loader", "open", time.Now())
		s.do(exitFailed, "topic give-up-transactions T --group loader", "nothing was changed")
		s.do(exitFailed, "topic give-up-transactions T --group loader --force", "abandoned: 0", "1 of them stay open")
		s.do(exitOK, "topic give-up-transactions T --group other --force", "abandoned: 0")

		s.PutDelayed(s.B, "near", message.PropTimerDelaySec, "30")
		s.PutDelayed(s.B, "far", message.PropTimerDelaySec, "3600")
		s.do(exitFound, "topic move-timers T --from broker-x", "is not among the brokers")
		s.do(exitOK, "admin updateBrokerConfig -b "+s.B.Addr()+" -k recallMessageEnable -v false")
		s.do(exitFailed, "topic move-timers T --from broker-b", "does not recall timers")
		s.do(exitOK, "admin updateBrokerConfig -b "+s.B.Addr()+" -k recallMessageEnable -v true")
		s.do(exitOK, "topic move-timers T --from broker-b", "broker-b: 1", "nearly due: 1")
		time.Sleep(time.Second)
		s.do(exitOK, "topic move-timers T --from broker-b", "broker-b: 0")
		s.do(exitOK, "topic update X --permission read-only --broker broker-a")
		s.do(exitFailed, "topic move-timers X --from broker-b", "no other broker")
	})
}

func TestALookHarmsNoGroup(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for _, conflict := range []string{"default", "wait --subscription-wait 1h", "skip"} {
		for _, look := range []string{"receive T --group G -n 1", "receive T --group G --tag b --idle 3s -n 3", "receive T --group G --pop -n 1", "tail T --count 1"} {
			t.Run(conflict+", "+look, func(t *testing.T) {
				withSite(t, func(s *site) {
					s.do(exitOK, "group update G --subscription-conflict "+conflict)
					stop := s.consume("G", "a", "T")
					time.Sleep(10 * time.Second)
					s.do(exitOK, look)
					time.Sleep(10 * time.Second)
					stop()
					time.Sleep(10 * time.Second)
					before := s.Offsets("G")
					s.do(exitOK, look)
					if after := s.Offsets("G"); after != before {
						t.Errorf("the offsets of the stopped group have moved from %s to %s", before, after)
					}
					s.consume("G", "a", "T")
					time.Sleep(10 * time.Second)
					s.wantAll("G", "a")
				})
			})
		}
	}
}

func TestReceivePeeksFromTheOffsetsOfTheGroup(t *testing.T) {
	withSite(t, func(s *site) {
		s.putAtB("X", 0, "first")
		s.putAtB("X", 0, "second")
		s.do(exitOK, "receive X --group G --from-earliest -n 1", "first")
		for range 2 {
			s.do(exitOK, "receive X --group G --peek -n 1", "second")
		}
		s.do(exitOK, "receive X --group G -n 1", "second")
		s.do(exitFound, "receive X --group G --peek --idle 1s")
		s.do(exitOK, "receive X --group new --peek --from-earliest -n 1", "first")
		s.do(exitUsage, "receive X --peek --join")
	})
}

func TestReceiveConsumesInAGroupWithOneSubscription(t *testing.T) {
	withSite(t, func(s *site) {
		s.stopLoad()
		const receive = "receive T --group G --tag a --from-earliest --idle 3s"
		s.do(exitOK, receive)
		s.do(exitFound, receive) // nothing is left, so the first has not merely peeked
	})
}

func TestReceiveLeavesAGroupToAnApplicationThatStarts(t *testing.T) {
	withSite(t, func(s *site) {
		time.AfterFunc(3*time.Second, func() { s.consume("G", "*", "X") })
		time.AfterFunc(30*time.Second, func() { s.putAtB("X", 0, "zero"); s.putAtB("X", 1, "one") })
		s.do(exitOK, "receive X --group G -n 2 --idle 1m", `has the member "app@G", so this only looks`)
		s.wantAll("G", "none", "zero", "one")
	})
}

func TestASubscriptionWithoutMembersIsListedAndForgotten(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, adviser := range []struct {
		command string
		code    int
	}{{"doctor -g G", exitFound}, {"group subscriptions G", exitOK}} {
		withSite(t, func(s *site) {
			s.do(exitOK, "group update G --subscription-conflict skip")
			s.do(exitFound, "group subscriptions G", "has --subscription-conflict skip")
			s.do(exitOK, "group update G --subscription-conflict wait --subscription-wait 1h")
			s.do(exitFound, "receive T --group G --join --tag 'c || b' --idle 1ms")
			s.consume("G", "a", "T")
			time.Sleep(time.Minute)
			s.do(exitOK, "group describe G", "wait for a member with another subscription: 4")
			s.do(exitOK, "group subscriptions G", "T TAG a in use broker-a, broker-b", "T TAG c || b for 59m")
			s.do(exitFailed, "group forget-subscription G --topic T --tag a --force", "stop that consumer first")
			s.do(exitFound, "group forget-subscription G --topic T --tag b --force", "no such subscription")
			s.do(exitUsage, "group forget-subscription G --topic T")
			s.do(exitFailed, "group forget-subscription G --topic T --tag b||c", "--force")
			s.do(exitOK, "group forget-subscription G --topic T --tag b||c --dry-run", "would be forgotten")
			s.follow(s.do(adviser.code, adviser.command), "group forget-subscription")
			s.wantAll("G", "a")
			if out := s.do(exitOK, "group subscriptions G"); strings.Contains(out, "||") {
				t.Errorf("it still counts:\n%s", out)
			}
		})
	}
}
