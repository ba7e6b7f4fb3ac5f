//go:build interop && linux

package faults

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/roles"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// tables are a broker's state outside the log.
type tables struct {
	topics    map[string]remoting.TopicConfig
	removals  map[string]position // of deleted topics, unless their messages may have expired
	purges    map[string]position // likewise
	lostPurge error               // a purge that was done is not among purges
	groups    map[string]remoting.GroupConfig
	forbidden map[string]map[string]int32 // by group and topic
	mappings  map[string]statictopic.Mapping
	modes     map[string]map[string]metadata.Mode // by topic and group
	offsets   map[string]map[int32]int64          // by topic@group and queue
	delays    map[int32]int64                     // by level
	users     map[string]access.UserInfo
	policies  map[string][]access.PolicyInfo
	ends      map[string][]int64 // by topic and queue
	filters   map[string]*remoting.Subscription
}

// comparisons has an entry for each row of "State outside the log" in docs/internals/replication.md.
var comparisons = map[string]func(slave, master *tables) error{
	"Topics":         func(s, m *tables) error { return firstDifference(s.topics, m.topics) },
	"Deleted topics": func(s, m *tables) error { return firstDifference(s.removals, m.removals) },
	"Purged topics":  func(s, m *tables) error { return errors.Join(m.lostPurge, firstDifference(s.purges, m.purges)) },
	"Groups and forbidden topics": func(s, m *tables) error {
		return errors.Join(firstDifference(s.groups, m.groups), firstDifference(s.forbidden, m.forbidden))
	},
	"Static topics":    func(s, m *tables) error { return firstDifference(s.mappings, m.mappings) },
	"Consume modes":    func(s, m *tables) error { return firstDifference(s.modes, m.modes) },
	"Consumer offsets": func(s, m *tables) error { return firstDifference(s.offsets, m.offsets) },
	"Delay offsets":    func(s, m *tables) error { return firstDifference(s.delays, m.delays) },
	"Users and policies": func(s, m *tables) error {
		return errors.Join(firstDifference(s.users, m.users), firstDifference(s.policies, m.policies))
	},
	"Ends of queues": func(s, m *tables) error { return firstDifference(s.ends, m.ends) },
	"SQL filters":    func(s, m *tables) error { return firstDifference(s.filters, m.filters) },

	// A reset is among the consumer offsets, and subject.check finds one that was lost.
	"Resets of offsets": nil,
	// Logs may begin at different places. checkStored finds one that lacks an unexpired message.
	"Where the log begins": nil,
	// Only a master has them in memory. Members must agree on what they are rebuilt from: the logs,
	// and the ends and offsets of systemTopics. checkAwaited finds what a new master has forgotten.
	"Timers, transactions, popped messages": nil,
	// Only a master has them. plannedSwitch counts the locks that its successor got.
	"Queue locks and consumers": nil,
	// Members share it. checkStored and checkKeyed read it through each of them.
	"The archive": nil,
	// No member is restored here. TestGroupHasOneBackup of the package broker covers it.
	"That the store was [restored](backup.md)": nil,
	// These are not copied.
	"Settings": nil, "The member's own": nil,
}

// systemTopics have queues whether or not they are among a broker's topics.
var systemTopics = []string{message.ScheduleTopic, message.TimerTopic, message.HalfTopic, message.OpHalfTopic, "rmq_sys_REVIVE_LOG_" + clusterName}

func (l *load) readTables(b *host) (*tables, error) {
	var (
		topics  remoting.TopicConfigTable
		groups  remoting.GroupConfigTable
		offsets remoting.ConsumerOffsets
		delays  remoting.DelayOffsets
		filter  remoting.SubscriptionAnswer
		changes roles.Changes
		modes   struct {
			Table map[string]map[string]metadata.Mode `json:"messageRequestModeMap"`
		}
	)
	if err := errors.Join(
		ask(l.client, b.addr, remoting.ReqGetAllTopicConfig, nil, "", &topics),
		ask(l.client, b.addr, remoting.ReqGetAllSubscriptionGroupConfig, nil, "", &groups),
		ask(l.client, b.addr, remoting.ReqGetAllConsumerOffset, nil, "", &offsets),
		ask(l.client, b.addr, remoting.ReqGetAllDelayOffset, nil, "", &delays),
		ask(l.client, b.addr, remoting.ReqGetAllMessageRequestMode, nil, "", &modes),
		ask(l.client, b.addr, remoting.ReqQuerySubscriptionByConsumer, &remoting.SubscriptionRequest{Group: filtered.group, Topic: filtered.topic}, "", &filter),
		ask(l.client, b.addr, remoting.ReqGetTableChanges, nil, `{"removals":true,"purgesFrom":{}}`, &changes),
	); err != nil {
		return nil, err
	}
	t := &tables{
		topics: topics.Topics, removals: changes.Removals, purges: changes.Purges, groups: groups.Groups, modes: modes.Table, offsets: offsets.OffsetTable,
		delays: delays.OffsetTable, filters: map[string]*remoting.Subscription{filtered.group: filter.Subscription},
	}
	expired := l.mayExpireBefore()
	for _, table := range []map[string]position{t.removals, t.purges} {
		maps.DeleteFunc(table, func(_ string, at position) bool { return at <= expired })
	}
	t.lostPurge = l.findLostPurge(t.purges, expired)
	return t, errors.Join(decodeRaw(groups.ForbiddenTable, &t.forbidden), decodeRaw(topics.MappingDetails, &t.mappings), l.readUsers(b, t), l.readEnds(b, t))
}

func decodeRaw(data remoting.RawJSON, v any) error {
	if len(data) == 0 {
		return nil
	}
	return javajson.Unmarshal(data, v)
}

// readEnds adds the ends of queues to t, also those of topics that the broker does not list.
func (l *load) readEnds(b *host, t *tables) error {
	names := slices.AppendSeq(slices.Clone(systemTopics), maps.Keys(t.topics))
	for _, s := range l.history.subjects {
		if s.kind == topicKind {
			names = append(names, s.name)
		}
	}
	t.ends = map[string][]int64{}
	var requests []remoting.MaxOffsetRequest
	for _, name := range names {
		if t.ends[name] != nil || strings.HasPrefix(name, staticKind.name) { // static topics get no messages
			continue
		}
		t.ends[name] = make([]int64, max(queues, t.topics[name].WriteQueueNums))
		for q := range t.ends[name] {
			requests = append(requests, remoting.MaxOffsetRequest{Topic: name, QueueID: int32(q), Committed: true})
		}
	}
	return base.Parallel(l.t.Context(), 64, len(requests), func(_, i int) error {
		var end remoting.OffsetResponse
		h := &requests[i]
		err := ask(l.client, b.addr, remoting.ReqGetMaxOffset, h, "", &end)
		t.ends[h.Topic][h.QueueID] = end.Offset
		return err
	})
}

// checkTables returns nil if the master has every change that is done, and all brokers have
// the same tables. The administrator must have stopped.
func (l *load) checkTables() error {
	master, err := l.inSync()
	if err != nil {
		return err
	}
	want, err := l.readTables(master)
	if err != nil {
		return err
	}
	var errs []error
	for _, s := range l.history.subjects {
		errs = append(errs, s.check(s.kind.read(want, s.name)))
	}
	for _, b := range l.slavesOf(master) {
		got, err := l.readTables(b)
		if err != nil {
			return err
		}
		for row, compare := range comparisons {
			if compare == nil {
				continue
			}
			if err := compare(got, want); err != nil {
				errs = append(errs, fmt.Errorf("%s of %s: %w", row, b.name, err))
			}
		}
	}
	return errors.Join(errs...)
}

func firstDifference[K cmp.Ordered, V any](slave, master map[K]V) error {
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(master)), slices.Sorted(maps.Keys(slave))) {
		if !reflect.DeepEqual(slave[key], master[key]) {
			return fmt.Errorf("%v is %+v, but the master has %+v", key, slave[key], master[key])
		}
	}
	return nil
}

// A new kind of state gets a row in the manual, and must then get a comparison here.
func TestAllStateIsCompared(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/replication.md")
	must(t, err)
	_, table, _ := strings.Cut(string(page), "\n| State |")
	table, _, _ = strings.Cut(table, "\n\n")
	var rows []string
	for _, row := range regexp.MustCompile(`\n\| (.*?) \|`).FindAllStringSubmatch(table, -1) {
		rows = append(rows, row[1])
	}
	slices.Sort(rows)
	if compared := slices.Sorted(maps.Keys(comparisons)); !slices.Equal(rows, compared) {
		t.Errorf("the manual lists\n%q, but the test knows\n%q", rows, compared)
	}
}
