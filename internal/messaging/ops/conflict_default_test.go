package ops

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// stay lets time pass while the members continue sending heartbeats.
func (r *rig) stay(d time.Duration, members ...*subscriber) {
	for ; d > 0; d -= 30 * time.Second {
		r.pass(min(d, 30*time.Second))
		for _, m := range members {
			m.beat()
		}
	}
}

// isPlain reports whether a pull of s reads without the referee, and so may leave its records in the log.
func (s *subscriber) isPlain() bool {
	p := &pull{b: s.r.Broker, req: s.request("T", 0)}
	s.r.want(p.admit(), nil)
	return p.asker == nil && !p.hasToFollowGroup()
}

func TestDeploymentSkipsNothingByDefault(t *testing.T) {
	for _, c := range [][2]string{{"a", "a || b"}, {"a", "*"}, {"TAGS = 'a'", "TAGS IN ('a', 'b')"}} {
		t.Run("pull "+c[1], func(t *testing.T) {
			byDefault(t, func(r *rig) {
				old := r.member(c[0])
				held := r.beginPull(old.request("T", 15*time.Second))
				fresh := r.member(c[1])
				r.sendTags("b0 a1")
				if res := must(held()); res.Next != 0 {
					r.t.Errorf("the pull that was held before the deployment has passed b0: %+v", res)
				}
				old.pulls("T", "", 0)
				fresh.pulls("T", "b0 a1", 2)
				if g, _ := r.env.Groups.Get("G"); len(g.Attributes) > 0 {
					r.t.Errorf("the group has got the attributes %v", g.Attributes)
				}
			})
		})
		t.Run("pop "+c[1], func(t *testing.T) {
			byDefault(t, func(r *rig) {
				held := r.subscriberOf(c[0]).beginPop(15*time.Second, false)
				fresh := r.subscriberOf(c[1]) // pops need no heartbeats
				fresh.pops("")
				r.sendTags("b0 a1")
				held("")
				fresh.pops("b0 a1")
			})
		})
	}
}

func TestPullConsumersDifferByTheirRequests(t *testing.T) {
	byDefault(t, func(r *rig) {
		pull := func(s *subscriber, expression string) message.QueueOffset {
			req := s.request("T", 0)
			req.OwnSubscription, req.Expression = true, expression
			return r.pull(req).Next
		}
		old, fresh := r.subscriberOf("*"), r.subscriberOf("*")
		for _, s := range []*subscriber{old, fresh} {
			s.data.Type, s.data.Subscriptions[0].SubVersion = remoting.ConsumeActively, 0
			s.beat()
		}
		pull(r.subscriberOf(""), "*") // a tool
		pull(fresh, "a || b")
		r.sendTags("c0 b1")
		if next := pull(old, "a"); next != 1 {
			r.t.Errorf("the pull ends at %d, want 1", next)
		}
	})
}

// Some pull consumers name their topics with "*" and a subVersion, like a member that wants every message.
func TestPullConsumerDoesNotWaitForItsOwnHeartbeat(t *testing.T) {
	byDefault(t, func(r *rig) {
		r.member("*")
		req := r.member("*").request("T", 0)
		req.OwnSubscription, req.Expression = true, "a"
		r.sendTags("b0 a1")
		if res := r.pull(req); res.Next != 2 {
			r.t.Errorf("the pull ends at %d, want 2", res.Next)
		}
	})
}

func TestOnlyMemberMayChangeItsFilter(t *testing.T) {
	byDefault(t, func(r *rig) {
		m := r.member("a")
		m.data.Subscriptions[0].SubString, m.data.Subscriptions[0].SubVersion = "b", 2
		r.sendTags("a0 b1 c2")
		m.beat().pulls("T", "b1", 3)
		for _, expression := range []string{"a", "c", "a"} {
			req := m.request("T", 0)
			req.OwnSubscription, req.Expression, req.Offset = true, expression, 0
			if res := r.pull(req); res.Next != 3 {
				r.t.Errorf("the pull for %s ends at %d, want 3", expression, res.Next)
			}
		}
	})
}

func TestReadNoticesAMemberThatJoinsAfterItsAdmission(t *testing.T) {
	byDefault(t, func(r *rig) {
		old := r.member("a")
		p := &pull{b: r.Broker, req: old.request("T", 0)}
		r.want(p.admit(), nil)
		req := old.popRequest(0, false)
		r.want(r.admitPop(&req), nil)
		group, _ := r.env.Groups.Get("G")
		r.followGroupInPop(&req, group, false)

		fresh := r.member("a || b")
		r.sendTags("b0 a1")
		if res := must(p.read()); res.Next != 0 || res.size() > 0 {
			r.t.Errorf("the pull has %+v", res)
		}
		if res := must(r.pops.Pop(&req)); len(res.Messages) > 0 {
			r.t.Errorf("the pop has %+v", res)
		}
		fresh.pops("b0 a1")
	})
}

func TestMessageOfAPresentMemberBecomesADeadLetter(t *testing.T) {
	for name, read := range map[string]func(*subscriber) bool{
		"pull": func(s *subscriber) bool {
			res := s.r.pull(s.request("T", 20*time.Second))
			s.r.commit("G", "T", 0, int64(res.Next))
			return res.Next == 4
		},
		"pop":         func(s *subscriber) bool { return s.popsAny(false) },
		"ordered pop": func(s *subscriber) bool { return s.popsAny(true) },
		"pop by key": func(s *subscriber) bool {
			s.r.setAttributes("+consume.order", "key")
			return s.popsAny(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			byDefault(t, func(r *rig) {
				old, fresh := r.member("a"), r.member("a || b")
				r.sendTags("b0 c1 b2 a3")
				began := time.Now()
				for !read(old.beat()) && time.Since(began) < time.Hour {
					fresh.beat()
				}
				r.wantElapsed(began, metadata.DefaultSubscriptionWait)
				r.wantDead("b0 b2")
				r.wantConflicts(0, 0)
			})
		})
	}
}

func (s *subscriber) popsAny(ordered bool) bool {
	return len(must(s.r.Pop(s.r.t.Context(), s.popRequest(20*time.Second, ordered))).Messages) > 0
}

func TestRetryOfAPresentMemberBecomesADeadLetter(t *testing.T) {
	byDefault(t, func(r *rig) {
		r.setAttributes("+subscription.wait", "10s")
		old := r.member("a")
		r.member("a || b")
		for _, word := range []string{"b0", "c1"} {
			r.sendTo("%RETRY%G", 0, word, message.PropTags, word[:1], propRetryTopic, "T")
		}
		old.pulls("%RETRY%G", "", 0)
		r.pass(10 * time.Second)
		old.pulls("%RETRY%G", "", 0)
		r.wantDead("b0")
		old.pulls("%RETRY%G", "c1", 2) // nobody wants it, and a retry is never skipped
	})
}

func TestGroupThatAgreesPaysNothing(t *testing.T) {
	for name, restart := range map[string]func(*rig){
		"restart":   func(r *rig) { r.restart() },
		"promotion": func(r *rig) { r.StopPop(); r.want(r.StartPop(r.t.Context()), nil) },
	} {
		t.Run(name, func(t *testing.T) {
			byDefault(t, func(r *rig) {
				first, second := r.member("a || b"), r.member("b || a")
				second.leave()
				r.want(r.Save(), nil)
				restart(r)
				began := time.Now()
				first.beat()
				r.sendTags("c0 a1")
				if !second.isPlain() {
					r.t.Error("the pull has left the plain path")
				}
				second.pulls("T", "a1", 2) // without a heartbeat of its own
				first.pops("")
				r.sendTags("c2 b3")
				if res, err := r.popAtOnce(first.popRequest(0, false)); err != nil || len(res.Messages) != 1 {
					r.t.Errorf("the pop has left the fast path: %+v", res)
				}
				r.wantElapsed(began, 0)
				changes := r.env.Versions.Changes()
				r.stay(3*time.Minute, first)
				r.want(r.Save(), nil)
				if n := r.env.Versions.Changes() - changes; n > 0 {
					r.t.Errorf("the stored subscriptions have changed %d times", n)
				}
			})
		})
	}
}

func TestGroupThatAgreesAllocatesAsOneThatSkips(t *testing.T) {
	r := newRig(t)
	r.createTopic("T", 1)
	m := r.member("a")
	r.sendTags("b0 a1")
	m.pulls("T", "a1", 2)
	req := m.request("T", 0)
	req.Offset = 0
	allocations := func() float64 {
		return testing.AllocsPerRun(200, func() {
			r.pull(req)
			_, _ = r.popAtOnce(m.popRequest(0, false))
		})
	}
	byDefault := allocations()
	r.setAttributes("+subscription.conflict", "skip")
	if skipping := allocations(); byDefault > skipping {
		t.Errorf("a pull and a pop allocate %v times, and %v times with subscription.conflict=skip", byDefault, skipping)
	}
}

func TestAbsentSubscriptionHoldsAQueueForAMinuteAtMost(t *testing.T) {
	for name, visit := range map[string]func(*rig){
		"member": func(r *rig) { r.member("a || b").leave() },
		"pop":    func(r *rig) { r.subscriberOf("b").beginPop(time.Millisecond, false)("") },
	} {
		t.Run(name, func(t *testing.T) {
			byDefault(t, func(r *rig) {
				old := r.member("a")
				visit(r)
				began := time.Now()
				r.sendTags("b0 a1")
				old.beginPop(MaxPopWait, false)("a1")
				if took := time.Since(began); took < 50*time.Second || took > time.Minute {
					r.t.Errorf("the queue has stopped for %v", took)
				}
				r.wantDead("")
				r.wantConflicts(0, 1)

				r.stay(90*time.Second, old)
				r.want(r.Save(), nil)
				if stored := r.env.Versions.Table(); !old.isPlain() || len(stored["G"]) > 1 {
					r.t.Errorf("the group has not returned to the plain path; it has stored %v", stored)
				}
			})
		})
	}
}

func TestDeploymentOutlastsTheBroker(t *testing.T) {
	byDefault(t, func(r *rig) {
		old, fresh := r.member("a"), r.member("a || b")
		r.crash(memfs.LoseUnsynced)
		r.sendTags("c0 b1 a2")
		old.beat().pulls("T", "", 1)
		r.restart()
		fresh.beat()
		// The group's subscription is the new one, and the old client would drop b1.
		r.want(errOf(r.Pull(r.t.Context(), old.request("T", 0), nil)), membership.ErrNotSubscribed)
		fresh.pulls("T", "b1 a2", 3)
	}, crashable)
}

func TestDeploymentThatBeginsInARestartSkipsNothing(t *testing.T) {
	byDefault(t, func(r *rig) {
		old := r.member("a")
		r.want(r.Save(), nil)
		r.restart()
		fresh := r.member("a || b")
		r.sendTags("b0 a1")
		// The old client would drop b0, and commit an offset after it.
		r.want(errOf(r.Pull(r.t.Context(), old.request("T", 0), nil)), membership.ErrNotSubscribed)
		old.beat().pulls("T", "", 0)
		fresh.pulls("T", "b0 a1", 2)
	})
}

// restartAfter restarts a broker that has known one member of G, and returns that member when it is back.
func (r *rig) restartAfter(expression string) *subscriber {
	old := r.member(expression)
	r.restartAndWatch()
	return old.beat()
}

func (r *rig) restartAndWatch() {
	r.want(r.Save(), nil)
	r.restart()
	ctx, cancel := context.WithCancel(r.t.Context())
	var watch sync.WaitGroup
	watch.Go(func() { r.WatchLatecomers(ctx) })
	r.t.Cleanup(func() { cancel(); watch.Wait() })
	synctest.Wait()
}

// The new member has started while the broker was down, so nothing tells the broker of it before its heartbeat.
func TestMemberThatArrivesLateAfterARestartMissesNothing(t *testing.T) {
	for _, c := range [][3]string{{"a", "a || b", "b0 b3"}, {"a", "*", "b0 c2 b3"}, {"TAGS = 'a'", "TAGS IN ('a', 'b')", "b0 b3"}} {
		t.Run("pull "+c[1], func(t *testing.T) {
			byDefault(t, func(r *rig) {
				old := r.restartAfter(c[0])
				r.sendTags("b0 a1 c2 b3")
				old.pulls("T", "a1", 4)
				r.pass(30 * time.Second)
				fresh := r.member(c[1])
				r.sendTags("b4 a5")
				fresh.pulls("T", "b4 a5", 6)
				r.stay(time.Minute, old, fresh)
				r.wantDead(c[2])
			})
		})
		t.Run("pop "+c[1], func(t *testing.T) {
			byDefault(t, func(r *rig) {
				old := r.restartAfter(c[0])
				r.sendTags("b0 a1 c2 b3")
				old.pops("a1")
				r.sendTags("b4 a5")
				r.subscriberOf(c[1]).pops("b4 a5")
				r.pass(time.Minute)
				r.wantDead(c[2])
			})
		})
	}
}

func TestLatecomersGetOnlyWhatNoMemberHasGot(t *testing.T) {
	byDefault(t, func(r *rig) {
		old := r.restartAfter("a")
		r.sendTags("b0 a1 c2 d3 b4")
		old.pulls("T", "a1", 5)
		r.commit("G", "T", 0, 4) // the queue changes hands before the old member has committed all
		first := r.member("a || b")
		first.pulls("T", "b4", 5)
		r.pass(5 * time.Second)
		second := r.member("b || c")
		r.stay(time.Minute, old, first, second)
		r.member("d") // it cannot have run since the restart
		r.pass(time.Minute)
		r.wantDead("b0 c2")
	})
}

// Each change of the filter is an entry in the history of reads, which keeps only the latest ones.
func TestLatecomerMissesNothingWhileMembersTakeTurns(t *testing.T) {
	byDefault(t, func(r *rig) {
		old, fresh := r.restartAfter("a"), r.subscriberOf("a || b")
		r.sendTags("b0 a1 b2")
		old.pops("a1")
		for range 100 {
			r.sendTags("b")
			fresh.pops("b")
			r.sendTags("a")
			old.pops("a")
		}
		r.pass(time.Minute)
		r.wantDead("b0 b2")
	})
}

func TestLatecomerOfABroadcastingGroupGetsNoDeadLetters(t *testing.T) {
	byDefault(t, func(r *rig) {
		old, fresh := r.subscriberOf("a"), r.subscriberOf("a || b")
		old.data.Model, fresh.data.Model = remoting.Broadcasting, remoting.Broadcasting
		old.beat()
		r.restartAndWatch()
		r.sendTags("b0 a1")
		old.beat().pulls("T", "a1", 2)
		r.stay(time.Minute, old, fresh.beat())
		r.wantDead("")
	})
}

func TestWorkerThatReturnsAfterARestartIsNoLatecomer(t *testing.T) {
	byDefault(t, func(r *rig) {
		old, worker := r.member("a"), r.subscriberOf("b")
		beatAsWorker := func() {
			must(r.env.Clients.Heartbeat(worker, remoting.LanguageHTTP, 0, &remoting.Heartbeat{ClientID: "worker", Consumers: []remoting.ConsumerData{worker.data}}))
			r.AfterHeartbeat("G")
		}
		beatAsWorker()
		worker.leave()
		r.stay(2*time.Minute, old)
		r.restartAndWatch()
		r.sendTags("b0 a1")
		old.beat().beginPop(10*time.Second, false)("a1")
		r.wantDead("b0")
		beatAsWorker()
		r.pass(time.Minute)
		r.wantDead("b0")
	})
}

func TestLatecomerWaitsUntilItsDeadLettersCanBeStored(t *testing.T) {
	byDefault(t, func(r *rig) {
		old := r.restartAfter("a")
		r.sendTags("b0 a1 b2")
		old.pulls("T", "a1", 3)
		r.setDeadLettersPerm(remoting.PermRead)
		r.member("a || b")
		r.pass(time.Minute)
		r.wantDead("")
		r.setDeadLettersPerm(remoting.PermRead | remoting.PermWrite)
		r.pass(time.Minute)
		r.wantDead("b0 b2")
	})
}

func (r *rig) setDeadLettersPerm(perm int32) {
	r.createTopic("%DLQ%G", 1, func(t *remoting.TopicConfig) { t.Perm = perm })
}

func TestGroupWithoutAFilterStoresNoSubscription(t *testing.T) {
	byDefault(t, func(r *rig) {
		r.member("*")
		r.want(r.Save(), nil)
		if stored := r.env.Versions.Table(); len(stored) > 0 {
			r.t.Errorf("it has stored %v", stored)
		}
	})
}

func TestRollbackLeavesTheSubscriptionOfTheRemainingMembers(t *testing.T) {
	byDefault(t, func(r *rig) {
		old, fresh := r.member("a || b"), r.subscriberOf("a")
		fresh.data.Subscriptions[0].SubVersion += 100
		fresh.beat().leave()
		r.stay(3*time.Minute, old)
		r.sendTags("b0")
		if !old.isPlain() {
			r.t.Error("the pull has not returned to the plain path")
		}
		old.pulls("T", "b0", 1)
	})
}

func TestAddedTopicKeepsItsMessagesByDefault(t *testing.T) {
	byDefault(t, func(r *rig) {
		r.createTopic("Added", 1)
		old, fresh := r.member("a"), r.member("a", "Added")
		if _, ok := r.env.Offsets.Query("G", "Added", 0); !ok {
			r.t.Error("a queue that falls to the old member has no offset")
		}
		r.sendTo("Added", 0, "x")
		old.beat()
		fresh.pulls("Added", "x", 1)
	})
}
