package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
)

// A survey asks each broker at most once, so that a silent one delays an attempt only once.
type survey struct {
	others OtherBrokers
	topics []string                         // sorted
	routes []route                          // of topics
	tables map[string]metadata.VersionTable // by address
	failed map[string]error                 // likewise

	absent    []rosterwire.Broker
	absentErr error
	memory    time.Duration // see OtherBrokers.Absent
}

type route struct {
	addrs []string
	err   error
}

// beginSurvey looks up the brokers of the topics in keys, which are sorted by topic.
func beginSurvey(ctx context.Context, others OtherBrokers, keys []groupTopic) *survey {
	s := &survey{others: others, memory: math.MaxInt64, tables: make(map[string]metadata.VersionTable), failed: make(map[string]error)}
	for _, key := range keys {
		s.topics = append(s.topics, key.topic)
	}
	s.topics = slices.Compact(s.topics)
	s.routes = make([]route, len(s.topics))
	// A broker that stops or starts meanwhile is in no route, but absent before or after.
	s.noteAbsent(ctx)
	defer s.noteAbsent(ctx)
	_ = base.Parallel(ctx, routeRequests, len(s.topics), func(_, i int) error { // it fails only with ctx
		s.routes[i].addrs, s.routes[i].err = others.Having(ctx, s.topics[i])
		return nil
	})
	return s
}

func (s *survey) noteAbsent(ctx context.Context) {
	absent, memory, err := s.others.Absent(ctx)
	if err != nil {
		s.absentErr = err
		return
	}
	s.absent, s.memory = append(s.absent, absent...), min(s.memory, memory)
}

// checkMemory fails if a broker of which the name servers know nothing may have a subscription that
// still counts. Name servers that have lost their directories look like those of a new cluster, so
// this is only worth a warning: no message waits for it, and none is counted.
func (s *survey) checkMemory(wait time.Duration) error {
	const consequence = "if a broker with this topic is down, a subscription that only it knows does not count here"
	switch {
	case s.memory == 0:
		return fmt.Errorf("the name servers have no roster of brokers: %s", consequence)
	case s.memory < conflict.SpreadGrace+wait:
		return fmt.Errorf("the name servers know only the brokers of the last %v: %s", s.memory.Round(time.Second), consequence)
	}
	return nil
}

// versionsOf returns what the brokers have that respond. rejection is for those with ErrNotTold.
func (s *survey) versionsOf(ctx context.Context, key groupTopic) (versions []metadata.Version, refusal, err error) {
	i, _ := slices.BinarySearch(s.topics, key.topic)
	err = cmp.Or(s.routes[i].err, s.absentErr)
	// Only a master registers topics. So a broker whose slaves have returned first is in no route, and may have any topic.
	mayHave := func(b rosterwire.Broker) bool { return !b.HasVanished() || b.MayHave(key.topic) }
	if at := slices.IndexFunc(s.absent, mayHave); at >= 0 {
		err = fmt.Errorf(`broker %[1]s has no master; start it, or if it will not return, stop its slaves and run "gantry cluster retire %[1]s"`, s.absent[at].Name)
	}
	for _, addr := range s.routes[i].addrs {
		if _, asked := s.failed[addr]; !asked {
			s.tables[addr], s.failed[addr] = s.others.VersionsAt(ctx, addr)
		}
		if errors.Is(s.failed[addr], ErrNotTold) {
			refusal = s.failed[addr]
		} else {
			err = errors.Join(err, s.failed[addr])
		}
		for _, v := range s.tables[addr][key.group] {
			if v.Topic == key.topic {
				versions = append(versions, v)
			}
		}
	}
	return versions, refusal, err
}
