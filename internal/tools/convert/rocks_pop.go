package convert

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	rocksPopFamily    = "popState"
	rocksReviveQueues = 8
	// A checkpoint that is due later than this, in ms, waits as a timer, because Java
	// processes a revive queue in order. The timer is due rocksCheckpointLead earlier.
	rocksLongestDirect  = 60_000
	rocksCheckpointLead = 1000
)

type rocksGroupQueue struct {
	Group   string `json:"groupId"`
	Topic   string `json:"topicId"`
	QueueID int32  `json:"queueId"`
}

// key returns the key in the table of consumer offsets.
func (q rocksGroupQueue) key() string { return q.Topic + "@" + q.Group }

// rocksPopped is a message in flight (RocketMQ: PopConsumerRecord).
type rocksPopped struct {
	rocksGroupQueue
	Offset, PopTime, InvisibleTime int64
	Suspend                        bool
}

func parseRocksPopped(value []byte) (p rocksPopped, err error) {
	if json.Unmarshal(value, &p) != nil || p.Group == "" || p.Topic == "" || p.QueueID < 0 || p.Offset < 0 || p.PopTime <= 0 {
		return p, errRocksForm
	}
	return p, nil
}

// rocksPops sums up the messages in flight, which are read again when they are written.
type rocksPops struct {
	highest         map[rocksGroupQueue]int64 // offset in flight
	cluster, broker string
}

func (r *rocks) readPops(ctx context.Context) error {
	r.pops.highest = make(map[rocksGroupQueue]int64)
	var count int64
	err := r.scan(ctx, rocksPopState, rocksPopFamily, func(_, value []byte) error {
		p, err := parseRocksPopped(value)
		r.pops.highest[p.rocksGroupQueue] = max(r.pops.highest[p.rocksGroupQueue], p.Offset)
		count++
		return err
	})
	r.report.carried(CarriedPop, count)
	// The database has only what is in flight, and Java's consumer offset may still be before the last pop.
	if r.databases[rocksPopState] != nil {
		r.report.note("Groups that pop, as gRPC consumers do, may get the acknowledged messages of their last pop in each queue again.")
	}
	return err
}

// noteCluster keeps the name of the cluster, which a broker adds to each message.
func (p *rocksPops) noteCluster(v *message.View) {
	if len(p.highest) == 0 {
		return
	}
	if name, ok := v.GetProp(message.PropCluster); ok && string(name) != p.cluster {
		p.cluster = string(name)
	}
}

func (p *rocksPops) reviveTopic() string { return metadata.RevivePrefix + p.cluster }

// nameReviveTopic settles the names that checkpoints need: the cluster's for their topic,
// and the broker's, without which Java would look for the message at another broker.
func (r *rocks) nameReviveTopic() {
	p := &r.pops
	if len(p.highest) == 0 {
		return
	}
	cluster, _ := r.setting("brokerClusterName")
	broker, _ := r.setting("brokerName")
	p.cluster, p.broker = cmp.Or(cluster, p.cluster, "DefaultCluster"), cmp.Or(broker, r.brokerInTopics())
	if p.broker == "" {
		r.report.javaLacks("Popped messages, because the broker's name is not known: convert with --config or --set brokerName=NAME.")
	}
	// With the topic in its table, Gantry finds the checkpoints under any name of the cluster.
	r.config.ensureTopic(p.reviveTopic(), rocksReviveQueues)
}

// brokerInTopics returns the broker's name if exactly one system topic has it.
func (r *rocks) brokerInTopics() (broker string) {
	var topics rocksEntries
	if r.config.topics != nil {
		topics = r.config.topics.Topics
	} else { // after an error the name is unknown, which the caller reports
		_, _, _ = javajson.Load(r.fs, statefile.Topics.PathIn(r.dir), func(f rocksFile) { topics = f.Topics })
	}
	for topic := range topics {
		if name, ok := strings.CutPrefix(topic, message.SystemPrefix+"SYNC_BROKER_MEMBER_"); ok && broker != "" {
			return ""
		} else if ok {
			broker = name
		}
	}
	return broker
}

// appendCheckpoints writes a POP checkpoint for each message in flight.
func (r *rocks) appendCheckpoints(ctx context.Context, s *store.Store) error {
	o, hasTimers := s.Options(), !r.says("timerWheelEnable", "false")
	return r.scan(ctx, rocksPopState, rocksPopFamily, func(_, value []byte) error {
		p, err := parseRocksPopped(value)
		if err != nil {
			return err
		}
		m := r.pops.checkpoint(p)
		if visible := p.PopTime + p.InvisibleTime; hasTimers && visible-o.Now() > rocksLongestDirect {
			timer.Wrap(m, visible-rocksCheckpointLead, cmp.Or(o.TimerPrecision.Milliseconds(), 1000))
		}
		_, err = s.PutAgain(ctx, m)
		return err
	})
}

// checkpoint returns the revive record for a message; see docs/internals/format/pop.md.
//
// The consumer's receipt handle names the first offset of its pop, which the database does
// not have. So the record has the form of a change of the invisible time, 1 ms after the
// pop, under which Gantry accepts every handle of that pop.
func (p *rocksPops) checkpoint(m rocksPopped) *message.Message {
	fields := map[string]any{
		"t": m.Topic, "c": m.Group, "q": m.QueueID, "so": m.Offset, "bn": p.broker, "n": 1, "d": []int{0}, "bm": 0,
		"since": m.PopTime, "pt": m.PopTime + 1, "it": max(m.InvisibleTime-1, 0),
	}
	if m.Suspend {
		fields["sp"] = true
	}
	body, _ := json.Marshal(fields) // numbers and text cannot fail
	key := fmt.Sprintf("%s@%d@%d@%s@%d@%s@ck", m.Topic, m.QueueID, m.Offset, m.Group, m.PopTime+1, p.broker)
	return &message.Message{
		Topic: p.reviveTopic(), Body: body, BornTimestamp: m.PopTime,
		Properties: message.NewProperties(message.PropTags, "ck", message.PropUniqKey, key, message.PropTimerDeliverMS, "1"),
	}
}
