package nouncmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/admin/pending"
	"github.com/gantrymq/gantry/internal/admin/seeking"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

func groupSeek(f flags) action {
	to := parsed(f, "to", "", "TIME", "where it reads on: earliest, latest, -2h, or a time such as \"2026-01-31 10:00\"",
		func(s string) (time.Time, error) { return parsePlace(s, f.now()) })
	f.require("to")
	f.suggest("to", "earliest", "latest")
	named, g := f.StringSliceP("topic", "t", nil, "only this `topic`; repeatable"), f.guard()
	return func(ctx context.Context, s *session) error {
		group := s.Args[0]
		if f.Changed("topic") && (len(*named) == 0 || slices.Contains(*named, "")) {
			return verbs.Usagef("--topic is empty")
		}
		have, lacking, err := groups.existing(ctx, s, group)
		if err != nil {
			return err
		}
		chosen, err := s.topicsToSeek(ctx, group, *named)
		if err != nil {
			return err
		}
		var moves []seeking.Move
		var stakes harms.Stakes
		for _, topic := range chosen {
			more, err := seeking.PreviewReset(ctx, s.Admin, seeking.Reset{Group: group, Topic: topic, To: *to})
			if err == nil {
				err = s.checkSeekReaches(ctx, group, topic, lacking)
			}
			if err != nil {
				return unchanged(err)
			}
			seeking.WeighMoves(ctx, s.Admin, &stakes, more)
			moves = append(moves, more...)
		}
		if err := s.pass(g, stakes); err != nil {
			return err
		}
		if !*g.dryRun {
			if len(stakes) > 0 {
				s.announce("skip messages of group "+group, catalog.BrokersOf(have))
			}
			// What arrives after the preview of a seek to the end must not be skipped unasked.
			backOnly := !*g.force && (to.IsZero() || to.After(s.Now()))
			moves, err = s.seek(ctx, seeking.Reset{Group: group, To: *to, BackOnly: backOnly}, chosen)
		}
		s.printMoves(group, moves, *g.dryRun)
		if to.IsZero() && !*g.dryRun {
			s.noteDelayedRetries(ctx, group)
		}
		return err
	}
}

// noteDelayedRetries tells of the retries that still wait for a delay level after a seek: those of other topics, and those at RocketMQ.
func (s *session) noteDelayedRetries(ctx context.Context, group string) {
	all, _ := pending.Delayed(ctx, s.Admin, waitwire.Query{Group: group, Max: waitwire.MaxMax}) // the seek does not depend on it
	var n int64
	for _, c := range all.Counts {
		if c.Level > 0 {
			n += c.Count
		}
	}
	if n > 0 {
		s.Note(`retries that wait for their delay and will still be delivered: %d; "gantry admin delayed -g %s" lists them`, n, admin.ShellWord(group))
	}
}

// topicsToSeek returns the named topics, or else those in which a group has offsets. Its retries
// are left out: they are copies of messages that a seek back delivers anyway, and a seek forward ends them.
func (s *session) topicsToSeek(ctx context.Context, group string, named []string) ([]string, error) {
	if len(named) > 0 {
		return slices.Compact(slices.Sorted(slices.Values(named))), nil
	}
	p, err := lags.OfGroup(ctx, s.Admin, group, "")
	if err != nil {
		return nil, unchanged(err)
	}
	all := distinctOf(p.Queues, func(q lags.QueueProgress) string { return q.Topic })
	if all = slices.DeleteFunc(all, func(topic string) bool { return strings.HasPrefix(topic, message.RetryPrefix) }); len(all) == 0 {
		return nil, admin.NotFoundf("group %q has no offsets in any topic; name one with --topic", group)
	}
	return all, nil
}

// checkSeekReaches rejects a seek that would leave out a broker of the topic which lacks the group.
func (s *session) checkSeekReaches(ctx context.Context, group, topic string, lacking []string) error {
	if len(lacking) == 0 || message.IsLight(topic) { // an LMQ has no route
		return nil
	}
	brokers, err := s.TopicBrokers(ctx, topic)
	if missed := slices.DeleteFunc(namesOf(brokers), func(name string) bool { return !slices.Contains(lacking, name) }); len(missed) > 0 {
		return fmt.Errorf(`nothing was moved, because topic %s is also on %s, where group %s does not exist; "gantry group create %[3]s" adds it there, and --broker limits the seek`,
			topic, joined(missed), group)
	}
	return err
}

func (s *session) seek(ctx context.Context, r seeking.Reset, topics []string) (moves []seeking.Move, err error) {
	for _, r.Topic = range topics {
		made, failure := seeking.ResetOffsets(ctx, s.Admin, r)
		seeking.WeighMoves(ctx, s.Admin, new(harms.Stakes), made) // for From
		moves, err = append(moves, made...), errors.Join(err, failure)
	}
	return moves, err
}

func (s *session) printMoves(group string, moves []seeking.Move, dryRun bool) {
	if len(moves) == 0 {
		return
	}
	var again, skipped int64
	t := s.Table("TOPIC", "BROKER", "QUEUE", "BEFORE", "AFTER", "AGAIN", "SKIPPED")
	for _, m := range moves {
		again, skipped = again+m.Again(), skipped+m.Skipped()
		t.Row(struct {
			seeking.Move
			Group   string `json:"group"`
			DryRun  bool   `json:"dryRun"`
			Again   int64  `json:"again"`
			Skipped int64  `json:"skipped"`
		}{m, group, dryRun, m.Again(), m.Skipped()}, m.Topic, m.BrokerName, m.QueueID, m.From, m.To, m.Again(), m.Skipped())
	}
	t.Print()
	s.Text("group %s %s: %d to consume again, %d skipped\n", group, tense("moved", dryRun), again, skipped)
}
