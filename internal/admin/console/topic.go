package console

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/remoting"
)

type topicQueueRow struct {
	admin.QueueRef
	MinOffset int64 `json:"minOffset"`
	MaxOffset int64 `json:"maxOffset"`
	Messages  int64 `json:"messages"`
	Newest    int64 `json:"lastTimestamp"`
}

func (v *visit) topic() {
	name := v.required("name")
	queues := v.queues(name)
	if !v.OK() {
		return
	}
	hasAllQueues := len(v.Problems) == 0
	groups, err := lags.OfTopic(v.ctx(), v.admin, name)
	v.note(err)
	var rows []topicQueueRow
	for _, q := range queues {
		rows = append(rows, topicQueueRow{q.QueueRef, q.MinOffset, q.MaxOffset, q.MaxOffset - q.MinOffset, q.LastTimestamp})
	}
	brokers, err := v.admin.TopicBrokers(v.ctx(), name)
	v.note(err)
	whole := []topicRow{{Name: name, on: brokers}}
	v.countContents(whole)
	c, copies := contentsOf(queues), topicKind.existing(v, brokers, name)
	d := data{
		"Name": name, "Messages": c.Messages, "LastTimestamp": c.Newest, "Groups": v.groupTable("groups", name, admin.Map(groups, lags.Progress.Summary)), "Queues": tableOf(v, "", rows),
		"Bytes": whole[0].Bytes, "StoredPerSecond": whole[0].TPS, "Settings": topicKind.cardsOf(copies),
		"Type": distinctValues(copies, typeOf), "Retention": distinctValues(copies, v.retentionOf),
	}
	var list listing
	if loan, err := v.borrow(previews, mixedPatience); err == nil {
		defer loan.Return()
		list, d["MessagesRefused"] = v.topicMessages(name)
	} else {
		list = v.listing("messages", messagePage{})
		v.addProblem(phrase.Of("The server is short of memory. Load the page again in a moment."))
	}
	d["NewestMessages"], d["Delayed"] = list, v.soonestOf(name)
	// A chart takes many requests, so later pages and scripts get it only if they ask.
	wantsChart := v.Field("minutes") != "" || list.Newest() == "" && !wantsJSON(v.r)
	if wantsChart && hasAllQueues { // a chart cannot say that a figure is too small
		d["History"] = v.topicChart(queues)
	}
	v.render("topic", "topics", phrase.Verbatim(name), d)
}

// topicMessages lists the messages for a topic's page. The rest of that page is of use without them, so
// only a bad parameter fails the visit. rejected says why the user or the topic allows no reading.
func (v *visit) topicMessages(topic string) (list listing, refused []phrase.Phrase) {
	reading := *v
	reading.status, reading.Problems = 0, nil
	list = v.listing("messages", reading.listTopic(topic))
	switch reading.status {
	case http.StatusForbidden:
		return list, reading.Problems
	case http.StatusBadRequest:
		v.status = reading.status
	}
	for _, problem := range reading.Problems {
		v.addProblem(problem)
	}
	return list, nil
}

// distinctValues returns one value if the brokers agree, and several if they do not.
func distinctValues(copies []catalog.TopicCopy, of func(catalog.TopicCopy) phrase.Phrase) (values []phrase.Phrase) {
	for _, c := range copies {
		if value := of(c); !hasPhrase(values, value) {
			values = append(values, value)
		}
	}
	return values
}

func typeOf(c catalog.TopicCopy) phrase.Phrase {
	p := catalog.TopicKind.Property("type")
	return p.Explain(p.Stored(c.Config))
}

// retentionOf returns how long a broker keeps the messages of a topic. A user who may not read the
// broker's settings gets what the topic asks for.
func (v *visit) retentionOf(c catalog.TopicCopy) phrase.Phrase {
	policy, _, err := catalog.RetentionAt(v.ctx(), v.admin, c)
	hours := policy.Hours
	if err != nil {
		if !admin.HasCode(err, remoting.CodeNoPermission) {
			v.note(err)
		}
		hours = lifetime.PolicyOf(&c.Config, lifetime.AnyBroker).Set
	}
	switch {
	case hours == 0 && err != nil:
		return phrase.Of("the broker's default")
	case hours >= lifetime.ForEver && policy.Compacted:
		return phrase.Of("newest per key")
	case hours >= lifetime.ForEver:
		return phrase.Of("forever")
	case hours > 0 && hours%24 == 0:
		return phrase.Count(hours/24, "%s day", "%s days")
	}
	return phrase.Count(hours, "%s hour", "%s hours")
}

// A topic's chart takes a request for each interval of each queue. It gets fewer intervals if that
// would exceed chartRequests, but at least five; chartPatience bounds the rest.
const (
	chartRequests = 1024
	chartPatience = 2 * time.Second
)

// topicChart counts the stored messages by their time. Unlike the history, that needs no samples of each
// topic, uses the visitor's rights, and reaches back before the start of the server.
func (v *visit) topicChart(queues []admin.Queue) data {
	minutes, now := v.chartMinutes(), time.Now()
	length := time.Duration(minutes) * time.Minute
	queues = slices.DeleteFunc(slices.Clone(queues), func(q admin.Queue) bool { return q.MinOffset >= q.MaxOffset })
	var intervals int
	for _, intervals = range []int{30, 15, 5} {
		if intervals*len(queues) <= chartRequests {
			break
		}
	}
	interval := length / time.Duration(intervals)
	ctx, cancel := context.WithTimeout(v.ctx(), chartPatience)
	defer cancel()
	counts, err := reading.CountByTime(ctx, v.admin, queues, now, interval, intervals)
	if err != nil {
		return v.chartData(nil, minutes, err)
	}
	var samples []sample
	for i, count := range counts {
		samples = append(samples, sample{at: now.Add(time.Duration(i+1)*interval - length), in: float64(count)})
	}
	stored := figure{phrase.Of("Messages per %s", span(interval)), func(s sample) float64 { return s.in }}
	return v.chartData([]chart{draw(stored, samples)}, minutes, nil)
}
