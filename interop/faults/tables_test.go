//go:build interop && linux

package faults

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// tables are a broker's state outside the log.
type tables struct {
	topics  map[string]remoting.TopicConfig
	groups  map[string]remoting.GroupConfig
	offsets map[string]map[int32]int64 // by topic@group and queue
	ends    map[string][]int64         // by topic and queue
}

// systemTopics have queues whether or not they are among a broker's topics.
var systemTopics = []string{message.ScheduleTopic, message.TimerTopic, message.HalfTopic, message.OpHalfTopic, "rmq_sys_REVIVE_LOG_" + clusterName}

// readTables also reads the ends of some topics that the broker may not list.
func (c *cluster) readTables(b *host, unlisted []string) (tables, error) {
	var topics remoting.TopicConfigTable
	var groups remoting.GroupConfigTable
	var offsets remoting.ConsumerOffsets
	if err := errors.Join(
		ask(c.client, b.addr, remoting.ReqGetAllTopicConfig, nil, "", &topics),
		ask(c.client, b.addr, remoting.ReqGetAllSubscriptionGroupConfig, nil, "", &groups),
		ask(c.client, b.addr, remoting.ReqGetAllConsumerOffset, nil, "", &offsets),
	); err != nil {
		return tables{}, err
	}
	t := tables{topics.Topics, groups.Groups, offsets.OffsetTable, map[string][]int64{}}
	for _, name := range slices.AppendSeq(slices.Clone(unlisted), maps.Keys(t.topics)) {
		if t.ends[name] != nil {
			continue
		}
		for q := range max(queues, t.topics[name].WriteQueueNums) {
			var end remoting.OffsetResponse
			if err := ask(c.client, b.addr, remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: name, QueueID: q, Committed: true}, "", &end); err != nil {
				return tables{}, err
			}
			t.ends[name] = append(t.ends[name], end.Offset)
		}
	}
	return t, nil
}

func (t tables) entryOf(s *subject) (e entry) {
	if !s.isGroup {
		e.number, e.kind = t.topics[s.name].ReadQueueNums, t.topics[s.name].Attributes["message.type"]
		copy(e.offsets[:], t.ends[s.name])
		return e
	}
	if g, ok := t.groups[s.name]; ok {
		e.number, e.kind = g.RetryMaxTimes, fmt.Sprint(g.ConsumeMessageOrderly)
	}
	for q := range e.offsets {
		e.offsets[q] = t.offsets[topic+"@"+s.name][int32(q)]
	}
	return e
}

// checkTables returns nil if the master has every change that is done, and all brokers have
// the same tables. The administrator must have stopped.
func (l *load) checkTables() error {
	master, err := l.inSync()
	if err != nil {
		return err
	}
	unlisted := slices.Clone(systemTopics)
	for _, s := range l.history.subjects {
		if !s.isGroup {
			unlisted = append(unlisted, s.name)
		}
	}
	want, err := l.readTables(master, unlisted)
	if err != nil {
		return err
	}
	var errs []error
	for _, s := range l.history.subjects {
		errs = append(errs, s.check(want.entryOf(s)))
	}
	for _, b := range l.slavesOf(master) {
		got, err := l.readTables(b, unlisted)
		if err != nil {
			return err
		}
		errs = append(errs,
			firstDifference(b.name+", topic", got.topics, want.topics),
			firstDifference(b.name+", group", got.groups, want.groups),
			firstDifference(b.name+", offsets of", got.offsets, want.offsets),
			firstDifference(b.name+", queue ends of", got.ends, want.ends))
	}
	return errors.Join(errs...)
}

func firstDifference[V any](what string, slave, master map[string]V) error {
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(master)), slices.Sorted(maps.Keys(slave))) {
		if !reflect.DeepEqual(slave[key], master[key]) {
			return fmt.Errorf("%s %s: %+v, but the master has %+v", what, key, slave[key], master[key])
		}
	}
	return nil
}
