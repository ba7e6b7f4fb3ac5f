package ops

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// elsewhere is one other broker, which has the subscription "a || b" of G to T.
type elsewhere struct {
	silent atomic.Bool
	asked  atomic.Int64
}

func (e *elsewhere) Absent(context.Context) ([]rosterwire.Broker, time.Duration, error) {
	return nil, time.Hour, nil
}

func (e *elsewhere) Having(context.Context, string) ([]string, error) { return []string{"other"}, nil }

func (e *elsewhere) VersionsAt(context.Context, string) (metadata.VersionTable, error) {
	e.asked.Add(1)
	if e.silent.Load() {
		return nil, errors.New("no response")
	}
	return metadata.VersionTable{"G": {metadata.VersionOf(must(membership.NewSubscription("T", "a || b", remoting.ExpressionTag)).Data())}}, nil
}

func silentBroker() *elsewhere {
	e := new(elsewhere)
	e.silent.Store(true)
	return e
}

// beside is the option that starts a rig with e as its other broker.
func (e *elsewhere) beside(o *options) { o.others = e }

func TestNothingIsSkippedUntilTheOtherBrokersHaveResponded(t *testing.T) {
	other := silentBroker()
	deploying(t, func(r *rig) {
		r.sendTags("c0 a1 b2")
		held := r.subscriberOf("a").beginPop(20*time.Second, false)
		time.Sleep(5 * time.Second)
		other.silent.Store(false)
		held("a1")
		r.subscriberOf("a").pops("")
		r.subscriberOf("a || b").pops("b2")
		r.wantConflicts(0, 0)
	}, other.beside)
}

func TestSkipsAreCountedWhileAnotherBrokerIsSilent(t *testing.T) {
	deploying(t, func(r *rig) {
		old := r.member("a")
		r.sendTags("b0 a1")
		old.pulls("T", "", 0)
		time.Sleep(testWait + time.Second)
		old.beat().pulls("T", "a1", 2)
		r.wantConflicts(0, 1)

		time.Sleep(conflict.SpreadGrace) // brokers that never reach each other continue
		r.sendTags("c2 a3")
		old.beat().pulls("T", "a3", 4)
		r.wantConflicts(0, 1)
	}, silentBroker().beside)
}

func TestOtherBrokersAreAskedAgainAboutATopicThatIsMadeAgain(t *testing.T) {
	other := silentBroker()
	deploying(t, func(r *rig) {
		other.silent.Store(false)
		r.subscriberOf("a").pops("")
		r.want(r.DeleteTopic(r.t.Context(), "T"), nil)
		r.createTopic("T", 1)
		other.silent.Store(true)
		r.sendTags("c0 a1")
		r.subscriberOf("a").pops("")
	}, other.beside)
}

func TestBacklogFromTheTimeOfADoubtIsCounted(t *testing.T) {
	deploying(t, func(r *rig) {
		r.member("a")
		other := silentBroker()
		r.restart(other.beside)
		old := r.member("a")
		time.Sleep(conflict.Grace + time.Second)
		r.sendTags("b0 a1")
		old.pulls("T", "a1", 2) // a broker that knows the group's subscriptions lets nothing wait longer
		r.wantConflicts(0, 1)

		r.sendTags("b2")
		time.Sleep(time.Hour)
		r.sendTags("c3 a4")
		old.beat().pulls("T", "a4", 5)
		r.wantConflicts(0, 2)

		time.Sleep(30 * time.Second) // the interval between two attempts
		synctest.Wait()              // the last attempt may be due at this very moment
		asked := other.asked.Load()
		if time.Sleep(time.Hour); other.asked.Load() != asked {
			r.t.Error("the inquiry goes on after the group has read all that it concerns")
		}
	})
}

func TestInquiryWithoutAResponseIsNotDone(t *testing.T) {
	for name, steps := range map[string][2]func(*rig){
		"the topic is made again": {func(r *rig) { r.want(r.DeleteTopic(r.t.Context(), "T"), nil) }, func(r *rig) { r.createTopic("T", 1) }},
		"the group waits again":   {func(r *rig) { r.setAttributes("-subscription.conflict", "") }, func(r *rig) { r.setAttributes("+subscription.conflict", "wait") }},
	} {
		t.Run(name, func(t *testing.T) {
			deploying(t, func(r *rig) {
				r.subscriberOf("a").pops("")
				steps[0](r)
				time.Sleep(time.Hour)
				steps[1](r)
				r.sendTags("b0 a1")
				r.subscriberOf("a").pops("")
			}, silentBroker().beside)
		})
	}
}
