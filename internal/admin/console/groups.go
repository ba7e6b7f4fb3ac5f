package console

import (
	"cmp"
	"slices"
	"strings"
	"unique"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/message"
)

type groupRow struct {
	admin.Progress
	Topics  string
	Clients int // -1: unknown
}

// groupRows adds to each group its topics and the number of its clients.
func (v *visit) groupRows(groups []admin.Progress) []groupRow {
	rows, err := admin.Gather(groups, func(p admin.Progress) ([]groupRow, error) {
		online, err := v.admin.Consumers(v.ctx(), p.Group)
		row := groupRow{p, shorten(topicsOf(p), 60), len(online.Connections)}
		if err != nil && row.Clients == 0 {
			row.Clients = -1
		}
		return []groupRow{row}, err
	})
	v.note(err)
	return rows
}

// topicsOf lists the topics of a group, without its retry topics.
func topicsOf(p admin.Progress) string {
	var topics []string
	for _, q := range p.Queues {
		if !strings.HasPrefix(q.Topic, message.RetryPrefix) {
			topics = append(topics, q.Topic)
		}
	}
	return strings.Join(slices.Compact(topics), ", ")
}

func (v *visit) groups() {
	groups, err := v.admin.Lag(v.ctx())
	v.need(err)
	groups, pages := pageOf(v, matching(v, groups, func(p admin.Progress) string { return p.Group + " " + topicsOf(p) }))
	v.render("groups", "Groups", "Groups", data{"Rows": v.groupRows(groups), "Pages": pages})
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
	if len(progress.Queues) == 0 && len(online.Connections) == 0 && cmp.Or(progressErr, onlineErr) == nil {
		v.render("unused group", "Groups", name, data{})
		return
	}
	key := unique.Make(name)
	rows, pages := pageOf(v, progress.Queues)
	v.render("group", "Groups", name, data{
		"Progress": progress, "Subscriptions": online.SubscriptionTable, "Clients": consumerRows(online), "Rows": rows, "Pages": pages,
		"Charts": v.charts(
			figure{"Lag in messages", func(s sample) float64 { return s.group(key).lag }},
			figure{"Delivered per second", func(s sample) float64 { return s.group(key).out }},
		),
	})
}
