package console

import (
	"cmp"
	"slices"
	"strings"
	"unique"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/message"
)

// lag is how far a group is behind in some queues.
type lag struct {
	Lag int64 `json:"lag"`
	Age int64 `json:"oldestWaitsMs"`
}

func lagOf(p admin.Progress) lag { return lag{p.Lag, p.Age.Milliseconds()} }

type groupRow struct {
	Group   string   `json:"group"`
	Clients int      `json:"clients"` // -1: unknown
	Topics  []string `json:"topics"`
	lag
	TPS float64 `json:"deliveredPerSecond"`
}

// groupTable returns the table of groups, with the number of each group's clients.
func (v *visit) groupTable(name string, groups []admin.Progress) table[groupRow] {
	rows := make([]groupRow, len(groups))
	for i, p := range groups {
		rows[i] = groupRow{Group: p.Group, Topics: topicsOf(p), lag: lagOf(p), TPS: p.TPS}
	}
	return lazyTableOf(v, name, rows, v.countClients, "clients")
}

func (v *visit) countClients(rows []groupRow) {
	v.note(eachRow(rows, func(row *groupRow) error {
		online, err := v.admin.Consumers(v.ctx(), row.Group)
		row.Clients = len(online.Connections)
		if err != nil && row.Clients == 0 {
			row.Clients = -1
		}
		return err
	}))
}

// topicsOf lists the topics of a group, without its retry topics.
func topicsOf(p admin.Progress) []string {
	topics := []string{}
	for _, q := range p.Queues {
		if !strings.HasPrefix(q.Topic, message.RetryPrefix) {
			topics = append(topics, q.Topic)
		}
	}
	return slices.Compact(topics)
}

func (v *visit) groups() {
	groups, err := v.admin.Lag(v.ctx())
	v.need(err)
	groups = matching(v, groups, func(p admin.Progress) string { return p.Group + " " + strings.Join(topicsOf(p), " ") })
	v.render("groups", "groups", phrase.Of("Groups"), data{"Groups": v.groupTable("", groups)})
}

type subscriptionRow struct {
	Topic  string `json:"topic"`
	Filter string `json:"filter"`
	lag
}

type groupQueueRow struct {
	admin.QueueRef
	ConsumerOffset int64 `json:"consumerOffset"`
	BrokerOffset   int64 `json:"brokerOffset"`
	lag
}

func (v *visit) group() {
	name := v.required("name")
	if !v.OK() {
		v.refuse(nil)
		return
	}
	progress, progressErr := v.admin.Progress(v.ctx(), name, "")
	online, onlineErr := v.admin.Consumers(v.ctx(), name)
	if !v.need(progressErr) || !v.need(onlineErr) {
		v.refuse(nil)
		return
	}
	var topics []subscriptionRow
	for _, p := range progress.ByTopic() {
		topic := p.Queues[0].Topic
		topics = append(topics, subscriptionRow{topic, online.SubscriptionTable[topic].SubString, lagOf(p)})
	}
	var queues []groupQueueRow
	for _, q := range progress.Queues {
		queues = append(queues, groupQueueRow{q.QueueRef, q.ConsumerOffset, q.BrokerOffset, lag{q.Lag, q.Age.Milliseconds()}})
	}
	key := unique.Make(name)
	v.render("group", "groups", phrase.Verbatim(name), data{
		"Name": name, "Lag": progress.Lag, "OldestWaitsMs": progress.Age.Milliseconds(), "DeliveredPerSecond": progress.TPS,
		"Topics": tableOf(v, "topics", topics), "Clients": tableOf(v, "clients", consumerRows(online)), "Queues": tableOf(v, "", queues),
		"unused": len(queues) == 0 && len(online.Connections) == 0 && cmp.Or(progressErr, onlineErr) == nil,
		"History": v.charts(
			figure{phrase.Of("Lag in messages"), func(s sample) float64 { return s.group(key).lag }},
			figure{phrase.Of("Delivered per second"), func(s sample) float64 { return s.group(key).out }},
		),
	})
}
