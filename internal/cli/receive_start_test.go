package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestALookCreatesNoGroup(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, _ := startOpen(t)
		b.says(exitOK, "send O --body x")
		b.says(exitOK, "group create billing")
		b.says(exitFound, "receive O -g biling --peek --idle 2s", `group "biling" does not exist; did you mean "billing"?`)
		b.says(exitOK, "receive O -g biling --peek --from-earliest -n 1")
		b.says(exitOK, "group list", "!biling")
		b.says(exitOK, "receive O -g billing --peek --idle 2s", "has no offset in 4 of 4 queues")
		b.says(exitOK, "receive O -g biling --idle 2s", `is new; did you mean "billing"?`)
	})
}

func TestNewNamedGroupStartsAsAnApplicationWould(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, s := startOpen(t)
		all := strings.Repeat("x\n", 8)
		s.mustIn(exitOK, all, "send", "O", "--lines")
		time.Sleep(time.Second)
		b.says(exitFound, "receive O --idle 2s")
		b.says(exitOK, "group create looks")
		for _, flags := range []string{"-g billing", "-g pops --pop", "-g looks --peek"} {
			if got := b.says(exitOK, "receive O --idle 2s --body-only "+flags); got != all {
				t.Errorf("%s got %q", flags, got)
			}
		}
	})
}

// Without a name server, updateTopic gives the group no first offsets, as mqadmin does not.
func TestReceiveSkipsNothingInAddedQueues(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, change := range []string{"topic update O --queues 4 --force", "admin updateTopic -b BROKER -n 127.0.0.1:1 -t O -r 2 -w 2"} {
		inBubble(t, func(t *testing.T) {
			b, s := startOpen(t)
			s.addBroker()
			b.says(exitOK, "topic create O --queues 2 -b broker-b")
			b.says(exitFound, "receive O -g billing --idle 2s")
			b.says(exitOK, strings.Replace(change, "BROKER", s.at.Broker, 1))
			s.mustIn(exitOK, strings.Repeat("x\n", 8), "send", "O", "--lines")
			time.Sleep(time.Second)
			peeked := b.says(exitOK, "receive O -g billing --idle 2s --body-only --peek", "no offset in 2 of 4 queues")
			if got := b.says(exitOK, "receive O -g billing -n 8 --idle 30s --body-only"); got != strings.Repeat("x\n", 8) || peeked != got {
				t.Errorf("%s: peeked %q, and got %q", change, peeked, got)
			}
		})
	}
}

func TestFirstOffsetsShareTheirRoundTrips(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newDistantBench(t).serve()
		s.must(exitOK, "topic", "create", "T", "--queues", "256")
		s.must(exitOK, "send", "T", "x")
		if n := roundTrips(func() { s.must(exitOK, "receive", "T", "--pop", "-g", "G", "--from-earliest", "-n", "1") }); n > 200 {
			t.Errorf("a new group took %d round trips to begin 256 queues", n)
		}
	})
}

func TestFromEarliestSaysThatTheGroupHasBegun(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b, _ := startOpen(t)
		b.says(exitOK, "send O x")
		b.says(exitOK, "receive O --from-earliest --idle 2s", "!has begun")
		b.says(exitFound, "receive O --from-earliest --idle 2s", "has begun O already", "gantry tail", "gantry group seek")
		b.says(exitFound, "receive O --idle 2s", "!has begun")
	})
}
