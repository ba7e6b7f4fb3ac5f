package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/deletion"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// clustersOf returns all brokers of each cluster to which one of some brokers belongs. Topics
// and groups are deleted from whole clusters, as "gantry admin" deletes them. It fails if a broker is
// missing that may have topic, or any broker if that is "".
func (v *visit) clustersOf(some []admin.Broker, topic string) (clusters [][]admin.Broker, err error) {
	all, err := v.admin.Brokers(v.ctx())
	for i, b := range all {
		switch {
		case !slices.ContainsFunc(some, func(s admin.Broker) bool { return s.Cluster == b.Cluster }):
		case i > 0 && all[i-1].Cluster == b.Cluster:
			clusters[len(clusters)-1] = append(clusters[len(clusters)-1], b)
		default:
			clusters = append(clusters, []admin.Broker{b})
		}
	}
	if err == nil && len(clusters) == 0 {
		err = refusef(http.StatusConflict, "The brokers are no longer registered. Nothing was changed.")
	}
	if err == nil {
		err = v.admin.RequireAll(v.ctx(), admin.Reach{Brokers: slices.Concat(clusters...), Topic: topic})
	}
	return clusters, err
}

// deletionAt returns the change that calls remove for the clusters of some brokers.
func deletionAt(name, topic string, brokers []admin.Broker, remove func(v *visit, cluster []admin.Broker) error) change {
	return change{Button: phrase.Of("Delete"), Destroys: true, run: func(v *visit) (done phrase.Phrase, err error) {
		clusters, err := v.clustersOf(brokers, topic)
		if err == nil {
			err = admin.Each(clusters, func(cluster []admin.Broker) error { return remove(v, cluster) })
		}
		if err == nil {
			done = phrase.Of("%s is deleted.", name)
		}
		return done, err
	}}
}

// asSubject returns the subject of a change to a name in the clusters of some brokers: its settings on each.
func (k *kind[T]) asSubject(brokers []admin.Broker, name string) func(*visit) (string, error) {
	return func(v *visit) (string, error) {
		if _, err := v.clustersOf(brokers, k.reach(brokers, name).Topic); err != nil {
			return "", err
		}
		copies, err := k.copiesOn(v, namesOf(brokers), name)
		return fmt.Sprint(admin.Map(catalog.Existing(copies), func(c catalog.Copy[T]) string { return fmt.Sprint(c.Broker.Name, catalog.SettingsOf(c.Config)) })), err
	}
}

// queueEnds has the next offset of each queue of a topic, by queueName.
type queueEnds map[string]int64

func endsIn(queues []admin.Queue) queueEnds {
	ends := make(queueEnds)
	for _, q := range queues {
		ends[queueName(q.QueueRef)] = q.MaxOffset
	}
	return ends
}

// endsOf returns no ends for a topic that does not exist.
func (v *visit) endsOf(topic string) (queueEnds, error) {
	queues, err := v.admin.Queues(v.ctx(), topic)
	return endsIn(queues), admin.IgnoreNotFound(err)
}

// checkNoArrivals fails if a topic has got messages since its queues had some ends.
func (v *visit) checkNoArrivals(topic string, previewed queueEnds) error {
	now, err := v.endsOf(topic)
	if err != nil {
		return err
	}
	for queue, end := range now {
		if end > previewed[queue] {
			return refusef(http.StatusConflict, "Messages have arrived in %s since the preview, so nothing was deleted. Stop the clients that add them, and preview the change again.", topic)
		}
	}
	return nil
}

// askDeleteTopic fails if any broker does not respond, since the preview would show too little.
func (v *visit) askDeleteTopic() {
	name := v.required("name")
	if !v.OK() {
		return
	}
	brokers, err := v.admin.TopicBrokers(v.ctx(), name)
	if err == nil {
		_, err = v.clustersOf(brokers, name)
	}
	if !v.needAll(err) {
		return
	}
	if isSystem, err := v.admin.SystemTopics(v.ctx(), brokers[0].Addr); err == nil && isSystem(name) { // else the broker rejects
		v.fail(invalidf("%s is a system topic and cannot be deleted.", name))
	}
	ends, err := v.endsOf(name) // before the counts, so that these include all that the confirmation accepts
	v.fail(err)
	sizes, err := lags.TopicSummaries(v.ctx(), v.admin, []admin.Topic{{Name: name, Brokers: brokers}})
	v.fail(err)
	groups, err := lags.OfTopic(v.ctx(), v.admin, name)
	v.fail(err)
	if _, err := topicKind.CopiesAt(v.ctx(), v.admin, brokers, name); !v.needAll(err) {
		return
	}
	c := deletionAt(name, name, brokers, func(v *visit, cluster []admin.Broker) error { return v.admin.DeleteTopic(v.ctx(), cluster, name) })
	c.Question, c.Back, c.cancel = phrase.Of("Delete the topic %s?", name), "topics", "topic?name="+url.QueryEscape(name)
	c.subject = topicKind.asSubject(brokers, name)
	stakes := deletion.WeighTopicDeletion(v.ctx(), v.admin, brokers, name, false)
	c.check = func(v *visit) error {
		if err := v.checkNoArrivals(name, ends); err != nil {
			return err
		}
		for _, stake := range deletion.WeighTopicDeletion(v.ctx(), v.admin, brokers, name, false) {
			if i := stakes.Index(stake.Harm); i < 0 || stake.Messages > stakes[i].Messages {
				return unwarned(stake)
			}
		}
		return nil
	}
	v.ask("ask delete topic", "topics", c, data{
		"Brokers": namesOf(brokers), "Messages": sizes[name].Messages, "Bytes": sizes[name].Bytes, "Groups": v.groupTable("", name, admin.Map(groups, lags.Progress.Summary)),
		"Warnings": warningsOf(stakes),
	})
}

func (v *visit) askDeleteGroup() {
	name := v.required("name")
	if metadata.IsBuiltInGroup(name) {
		v.fail(invalidf("%s is a system group and cannot be deleted.", name))
	}
	brokers := v.brokersOfGroup(name)
	if !v.OK() {
		return
	}
	progress, progressErr := lags.OfGroup(v.ctx(), v.admin, name, "")
	online, onlineErr := v.admin.Consumers(v.ctx(), name)
	dead, deadErr := v.admin.Queues(v.ctx(), metadata.DLQTopic(name))
	if !v.needAll(cmp.Or(progressErr, onlineErr, admin.IgnoreNotFound(deadErr))) {
		return
	}
	retries := slices.DeleteFunc(slices.Clone(progress.Queues), func(q lags.QueueProgress) bool { return !strings.HasPrefix(q.Topic, message.RetryPrefix) })
	c := deletionAt(name, "", brokers, func(v *visit, cluster []admin.Broker) error {
		if err := admin.OnMasters(cluster, func(b admin.Broker) error { return v.admin.DeleteGroupAt(v.ctx(), b.Addr, name, true) }); err != nil {
			return err
		}
		return v.admin.DeleteGroupTopics(v.ctx(), cluster, name)
	})
	c.Question, c.Back, c.cancel = phrase.Of("Delete the group %s?", name), "groups", groupLink(name)
	c.subject = groupKind.asSubject(brokers, name)
	stakes := deletion.WeighGroupDeletion(v.ctx(), v.admin, brokers, name)
	// The backlog may grow, because its messages stay in their topics. The dead letters exist nowhere else.
	c.check = func(v *visit) error {
		if err := v.checkNoArrivals(metadata.DLQTopic(name), endsIn(dead)); err != nil {
			return err
		}
		return checkWarned(stakes, deletion.WeighGroupDeletion(v.ctx(), v.admin, brokers, name))
	}
	v.ask("ask delete group", "groups", c, data{
		"Brokers": namesOf(brokers), "Lag": progress.Lag, "LagIncomplete": v.noteGaps(progress.Gaps), "Retries": total(retries, func(q lags.QueueProgress) int64 { return q.Lag }),
		"DeadLetters": contentsOf(dead).Messages, "Clients": len(online.Connections), "Warnings": warningsOf(stakes),
	})
}

// brokersOfGroup returns the masters that have a group, unless the visit has failed.
func (v *visit) brokersOfGroup(name string) (brokers []admin.Broker) {
	if !v.OK() {
		return nil
	}
	all, listErr := v.admin.Brokers(v.ctx())
	present, err := groupKind.CopiesAt(v.ctx(), v.admin, admin.Leaders(all), name)
	v.fail(cmp.Or(listErr, err))
	brokers = catalog.BrokersOf(catalog.Existing(present))
	if v.OK() && len(brokers) == 0 {
		v.fail(admin.NotFoundf("no broker has %q", name))
	}
	if v.OK() {
		_, err = v.clustersOf(brokers, "")
		v.fail(err)
	}
	return brokers
}
