package admincmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Bits of a topic's sysFlag.
const (
	topicUnit       = 1
	topicHasUnitSub = 2
)

const permUsage = "2 to write, 4 to read, 6 for both"

// attributes declares a flag for changes of attributes.
func (f flags) attributes(spec string) *map[string]string {
	return declare(f, spec, "changes", nil, "attributes to set and remove, as +a=b,-c", metadata.ParseAttributes)
}

func updateTopic(f flags) action {
	var (
		where, topic = f.target(), f.topic()
		read         = f.number("r,readQueueNums", 8, "queues to read on each broker")
		write        = f.number("w,writeQueueNums", 8, "queues to write on each broker")
		perm         = within[int32](f, "p,perm", 6, 0, 7, permUsage)
		order        = f.truth("o,order", false, "fix the list of queues in the name server")
		unit         = f.truth("u,unit", false, "mark it as a unit topic")
		hasUnitSub   = f.truth("s,hasUnitSub", false, "mark it as having a unit subscription")
		attributes   = f.attributes("a,attributes")
	)
	return func(ctx context.Context, s *session) error {
		t := remoting.TopicConfig{
			TopicName: *topic, ReadQueueNums: *read, WriteQueueNums: *write, Perm: *perm,
			TopicFilterType: "SINGLE_TAG", Order: *order, Attributes: *attributes,
		}
		if *unit {
			t.TopicSysFlag |= topicUnit
		}
		if *hasUnitSub {
			t.TopicSysFlag |= topicHasUnitSub
		}
		defer s.planFirstOffsets(ctx, where, t)()
		return s.createTopic(ctx, where, t, f.names)
	}
}

// planFirstOffsets is catalog.PlanFirstOffsets. Scripts rely on these verbs needing neither name servers nor the
// rights to groups, so a failure is only a warning.
func (s *session) planFirstOffsets(ctx context.Context, where target, topics ...remoting.TopicConfig) (afterWrite func()) {
	brokers, err := s.brokers(ctx, where)
	if err != nil || len(topics) == 0 { // the write reports the error
		return func() {}
	}
	if where.single() { // an update must not wait for a name server
		present, _ := replacedTopics.read(ctx, s, brokers[0].Addr, topics) // after an error all may be new
		topics = slices.DeleteFunc(slices.Clone(topics), func(t remoting.TopicConfig) bool { return present[t.TopicName].TopicName != "" })
		if len(topics) == 0 {
			return func() {}
		}
	}
	begin, err := catalog.PlanFirstOffsets(ctx, s.Admin, admin.Leaders(brokers), topics)
	return func() {
		if err == nil {
			err = begin()
		}
		if err != nil {
			s.Note(`warning: if a topic is new to this broker and groups read it at another, give them first offsets with "gantry cluster spread": %v`, err)
		}
	}
}

func (s *session) createTopic(ctx context.Context, where target, wanted remoting.TopicConfig, named naming) error {
	var order []string
	var t remoting.TopicConfig
	isOrdered := false
	err := s.onMasters(ctx, where, func(b admin.Broker) error {
		configs, err := replacedTopics.complete(ctx, s, b.Addr, []remoting.TopicConfig{wanted}, named)
		if err != nil {
			return err
		}
		t = configs[0]
		isOrdered = isOrdered || t.Order
		if err := s.UpdateTopic(ctx, b.Addr, t); err != nil {
			return err
		}
		if t.Order && where.single() {
			broker, err := s.Named(ctx, b)
			if err == nil {
				err = s.AddToOrder(ctx, broker, t)
			}
			if err != nil {
				return err
			}
			s.Text("set broker orderConf. isOrder=true, orderConf=[%s]\n", admin.OrderEntry(broker, t))
		}
		order = append(order, admin.OrderEntry(b, t))
		s.Row(object{"brokerAddr": b.Addr, "topicConfig": wire(&t)}, "create topic to %s success.\n", b.Addr)
		return nil
	})
	if err != nil {
		return err
	}
	if isOrdered && !where.single() {
		if err := s.PutOrder(ctx, t.TopicName, strings.Join(order, ";")); err != nil {
			return err
		}
		s.Text("set cluster orderConf. isOrder=true, orderConf=[%s]\n", strings.Join(order, ";"))
	}
	s.Text("%s\n", topicText(t))
	return nil
}

func updateTopicList(f flags) action {
	where, file := f.target(), f.name("f,filename!", "a `file` with a JSON array of topic configurations")
	return func(ctx context.Context, s *session) error {
		topics, texts, err := readList[remoting.TopicConfig](*file)
		if err != nil {
			return err
		}
		defer s.planFirstOffsets(ctx, where, topics...)()
		return s.submitList(ctx, where, "topic", remoting.ReqUpdateAndCreateTopicList, func(addr string) (remoting.Body, error) {
			configs, err := replacedTopics.complete(ctx, s, addr, topics, admin.Map(texts, namesOf)...)
			return &remoting.TopicConfigList{Topics: configs}, err
		})
	}
}

func (s *session) submitList(ctx context.Context, where target, what string, code int32, listFor func(addr string) (remoting.Body, error)) error {
	return s.onMasters(ctx, where, func(b admin.Broker) error {
		list, err := listFor(b.Addr)
		if err != nil {
			return err
		}
		req := admin.NewUpdate(code, nil)
		req.Body = wire(list)
		_, err = s.Invoke(ctx, b.Addr, req)
		return s.Report(err, b, "submit batch of %s config to %s success, please check the result later.\n", what, b.Addr)
	})
}

func updateTopicPerm(f flags) action {
	where, topic, perm := f.target(), f.topic(), within[int32](f, "p,perm!", 0, 0, 7, permUsage)
	return func(ctx context.Context, s *session) error {
		missing := admin.NotFoundf("topic %q does not exist on these brokers", *topic)
		err := s.onMasters(ctx, where, func(b admin.Broker) error {
			table, err := s.TopicConfigs(ctx, b.Addr)
			t, ok := table.Topics[*topic]
			if err != nil || !ok {
				return err
			}
			missing = nil
			return s.changePerm(ctx, b, t, *perm, where.single())
		})
		return cmp.Or(err, missing)
	}
}

func (s *session) changePerm(ctx context.Context, b admin.Broker, t remoting.TopicConfig, perm int32, showTopic bool) error {
	old := t.Perm
	result := object{"brokerAddr": b.Addr, "topic": t.TopicName, "previousPerm": old, "perm": perm}
	if old == perm {
		s.Row(result, "new perm equals to the old one!\n")
		return nil
	}
	t.Perm, t.Attributes = perm, nil // a request holds changes of attributes only
	err := s.Report(s.UpdateTopic(ctx, b.Addr, t), result, "update topic perm from %d to %d in %s success.\n", old, perm, b.Addr)
	if err == nil && showTopic {
		s.Text("%s.\n", topicText(t))
	}
	return err
}

func deleteTopic(f flags) action {
	topic, cluster := f.topic(), f.name("c,clusterName!", "the cluster")
	erase := f.toggle("erase", verbs.EraseHelp+"; also for a topic that is deleted already")
	return func(ctx context.Context, s *session) error {
		brokers, err := s.brokers(ctx, inCluster(cluster))
		if err == nil && *erase {
			err = s.EraseTopic(ctx, brokers, *topic)
		}
		if err != nil {
			return err
		}
		var missing error
		if !*erase && s.lacksTopic(ctx, brokers, *topic) { // it is deleted anyway: a name server may still list it
			missing = admin.NotFoundf("topic %q does not exist on the brokers of cluster %q", *topic, *cluster)
		}
		if err = cmp.Or(s.DeleteTopic(ctx, brokers, *topic), missing); err == nil && !*erase {
			defer s.NoteUndo(*topic)
		}
		return s.Report(err, object{"topic": *topic, "clusterName": *cluster},
			"delete topic [%s] from cluster [%s] success.\ndelete topic [%[1]s] from NameServer success.\n", *topic, *cluster)
	}
}

// lacksTopic reports whether all masters of a cluster say that a topic does not exist.
// They say so of every light queue.
func (s *session) lacksTopic(ctx context.Context, brokers []admin.Broker, topic string) bool {
	return !strings.HasPrefix(topic, message.LightPrefix) && !slices.ContainsFunc(admin.Leaders(brokers), func(b admin.Broker) bool {
		_, err := s.QueuesAt(ctx, b.Addr, topic)
		return !errors.Is(err, admin.ErrNotFound)
	})
}
