package lite

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
)

var x, y, otherGroup = Client{"G", "T", "x"}, Client{"G", "T", "y"}, Client{"H", "T", "x"}

// A rig is a registry for four subscriptions. The parent T has the lite topics a and b.
type rig struct {
	*Registry
	t         *testing.T
	now       int64
	woken     []Client
	displaced []string // as id:name
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t}
	r.Registry = newRegistry(registryEnv{
		Wake:             func(c Client) { r.woken = append(r.woken, c) },
		Queues:           func(string) []string { return queues("a b") },
		MaxSubscriptions: func() int { return 4 },
		Now:              func() int64 { return r.now },
	})
	return r
}

func queues(names string) (all []string) {
	for name := range strings.FieldsSeq(names) {
		all = append(all, message.LiteQueue("T", name))
	}
	return all
}

func nameOf(queue string) string {
	_, name, _ := message.ParseLiteQueue(queue)
	return name
}

func (r *rig) change(c Client, names string, exclusive bool) Change {
	return Change{c, queues(names), exclusive, func(queue string) { r.displaced = append(r.displaced, c.ID+":"+nameOf(queue)) }}
}

func keepOffset(string, bool) error { return nil }

func (r *rig) want(err, kind error) {
	r.t.Helper()
	if !errors.Is(err, kind) {
		r.t.Fatalf("error %v, want %v", err, kind)
	}
}

// drain takes all candidates of a client, and expects their names.
func (r *rig) drain(c Client, want string) {
	r.t.Helper()
	var got []string
	for queue, ok := r.Next(c); ok; queue, ok = r.Next(c) {
		got = append(got, nameOf(queue))
	}
	if strings.Join(got, " ") != want {
		r.t.Errorf("%v has the candidates %v, want %q", c, got, want)
	}
}

func TestEverySubscriberGetsItsOwnCandidateOnce(t *testing.T) {
	r := newRig(t)
	for c, names := range map[Client]string{x: "a b", y: "a", otherGroup: "a"} {
		r.want(r.Replace(r.change(c, names, false)), nil)
		r.drain(c, names)
	}
	for _, queue := range append(queues("b a b c"), "%LMQ%a", "T") {
		r.Arrived(queue)
	}
	r.drain(x, "b a")
	r.drain(y, "a")
	r.drain(otherGroup, "a")

	r.woken = nil
	r.Unblocked("H", queues("a")[0])
	r.drain(x, "")
	r.drain(otherGroup, "a")
	if !slices.Equal(r.woken, []Client{otherGroup}) {
		t.Errorf("woken were %v", r.woken)
	}
}

func TestEndedSubscriptionLeavesNoCandidate(t *testing.T) {
	r := newRig(t)
	r.want(r.Replace(r.change(x, "a b c", false)), nil)
	r.want(r.Replace(r.change(x, "b c d", false)), nil)
	var left []string
	r.want(r.Remove(x, queues("a c"), func(queue string) error { left = append(left, queue); return nil }), nil)
	r.PutBack(x, queues("c")...) // by a pop that ran meanwhile
	r.drain(x, "b d")
	if !slices.Equal(left, queues("c")) {
		t.Errorf("the client has left %v", left)
	}
}

func TestOnlyAnAddDisplaces(t *testing.T) {
	r := newRig(t)
	r.want(r.Replace(r.change(x, "a b", true)), nil)
	r.want(r.Replace(r.change(otherGroup, "a", true)), nil)
	var positioned []string
	r.want(r.Add(r.change(y, "a c a", true), func(queue string, taken bool) error {
		inGroup := slices.DeleteFunc(r.Subscribers(queue), func(c Client) bool { return c.Group != "G" })
		positioned = append(positioned, fmt.Sprint(nameOf(queue), " ", taken, len(inGroup)))
		return nil
	}), nil)
	r.want(r.Replace(r.change(x, "a b", true)), nil) // it has missed the notice
	if !slices.Equal(positioned, []string{"a true 0", "c false 0"}) || !slices.Equal(r.displaced, []string{"x:a", "x:a"}) {
		t.Errorf("positioned %q, displaced %q", positioned, r.displaced)
	}
	r.drain(x, "b")
	r.drain(y, "a c")
	r.drain(otherGroup, "a")
}

func TestFullRegistryRefusesOnlyGrowth(t *testing.T) {
	r := newRig(t)
	r.want(r.Replace(r.change(x, "a b c d", true)), nil)
	r.want(r.Add(r.change(y, "a e", true), keepOffset), ErrTooManySubscriptions)
	r.want(r.Replace(r.change(x, "b c d e f", true)), ErrTooManySubscriptions)
	r.drain(x, "a b c d") // a rejected change has no effect
	r.want(r.Add(r.change(y, "a", true), keepOffset), nil)
	r.want(r.Replace(r.change(x, "e f g", true)), nil)
	if clients, pairs := r.Len(); clients != 2 || pairs != 4 {
		t.Errorf("%d clients have %d subscriptions", clients, pairs)
	}
}

func TestWildcardGroupGetsOldAndNewLiteTopicsOfItsParent(t *testing.T) {
	r, everyone := newRig(t), Client{"G", "T", Everyone}
	r.SubscribeAll("G", "T")
	r.Arrived(message.LiteQueue("T", "new"))
	r.Arrived(message.LiteQueue("T2", "other"))
	r.drain(everyone, "a b new")
	r.SubscribeAll("G", "T")
	r.drain(everyone, "")
}

func TestOnlyRecentAttemptsAreRepeated(t *testing.T) {
	r := newRig(t)
	r.want(r.Replace(r.change(x, "a b", false)), nil)
	batches := []Batch{{queues("a")[0], 2}, {queues("b")[0], 1}}
	for i := range maxAttempts + 1 {
		r.Delivered(x, fmt.Sprint(i), batches)
	}
	r.Delivered(x, "", batches)
	r.want(r.Replace(r.change(x, "b", false)), nil)
	for id, want := range map[string][]Batch{"0": nil, "1": batches[1:], "": nil} {
		if got := r.BeginPop(x, id); !slices.Equal(got, want) {
			t.Errorf("attempt %q repeats %v, want %v", id, got, want)
		}
	}
}

func TestSilentClientLeavesNothingBehind(t *testing.T) {
	r := newRig(t)
	r.want(errors.Join(r.Replace(r.change(x, "a b", false)), r.Replace(r.change(y, "a", false))), nil)
	r.SubscribeAll("H", "T")
	r.now = 10
	r.BeginPop(y, "")
	r.DropSilent(10)
	if got := r.Subscribers(queues("a")[0]); !slices.Equal(got, []Client{y}) {
		t.Errorf("the subscribers are %v", got)
	}
	r.DropSilent(11)
	if clients, pairs := r.Len(); clients+pairs+len(r.byQueue) != 0 {
		t.Errorf("%d clients, %d subscriptions and %d lite topics are left", clients, pairs, len(r.byQueue))
	}
}
