package doctor

import (
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base/spelling"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// NoRoute is a topic that producers ask for, and that does not exist or has no queue to send to.
// RocketMQ's clients report both as "No route info of this topic".
const NoRoute Cause = "no-route"

// routeInterval is the time after which every client asks for its routes again.
const routeInterval = 30 * time.Second

// noRoute goes by the present route, so a topic that a first send has created is no finding.
func noRoute(e *exam) {
	topics, byTopic := e.refusalsBy(refusal.topic, func(r refusal) bool {
		// The tables and groups are those of the first look, so they do not explain what has begun since.
		return r.Kind == refused.NoTopic || (r.Kind == refused.NoQueue || r.Kind == refused.Closed) && r.Age+r.Lasted >= e.report.Waited
	})
	e.failed(each(e, topics, func(topic string) error {
		route, err := e.admin.Route(e.ctx, topic)
		switch {
		case errors.Is(err, admin.ErrNotFound):
			e.judgeUnknownTopic(topic, only(byTopic[topic], func(r refusal) bool { return r.Kind == refused.NoTopic }))
		case err != nil || isWritable(route):
			return err
		default:
			e.judgeClosedTopic(topic, route, only(byTopic[topic], func(r refusal) bool { return r.Kind != refused.NoTopic && e.isProducers(r) }))
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.routeless[topic] = true
		return nil
	}), "", NoRoute)
}

// extraRequests returns how many requests for a route a client has made beyond its periodic ones.
// A producer without a queue asks again for each message.
func (r refusal) extraRequests() int64 { return r.Count - int64(r.Lasted/routeInterval) }

// isProducers reports whether a series is a producer's. Consumers and tools ask for the route of a
// read-only topic too, a consumer a few times as it starts, and some more often than usual.
func (e *exam) isProducers(r refusal) bool {
	readers := int64(len(only(e.groups, func(g *group) bool { return slices.Contains(g.allTopics(), r.Topic) })))
	switch {
	case r.Producer:
		return true
	case r.extraRequests() < 3+3*readers:
		return false
	}
	return r.Lasted < time.Duration(r.Count)*2*time.Second || len(e.producerGroupsAt(r.Remote.Addr())) > 0
}

func (e *exam) judgeUnknownTopic(topic string, askers []refusal) {
	subscribed := slices.ContainsFunc(e.groups, func(g *group) bool { return slices.Contains(g.topics(), topic) }) // see missingTopic
	askers = only(askers, func(r refusal) bool { return r.Producer || !subscribed && r.Count > 1 })
	if len(askers) == 0 || e.isOnVanished(topic) {
		return
	}
	f := Finding{
		Severity: Note, Topic: topic,
		Summary:  textf("Clients get no route for %s, which does not exist.", topic),
		Harm:     textf("Its producers fail with \"No route info of this topic\" or the like, and its consumers get nothing."),
		Remedy:   textf("Correct the name or the namespace in the application, or create the topic. If it was deleted by mistake, gantry topic restore brings it back."),
		Commands: []string{e.createTopic(topic)},
	}
	if len(e.leaders) > 0 {
		f.offer(Action{Kind: CreateTopic, Topic: topic, Brokers: e.mastersOf(e.leaders[0].Cluster)})
	}
	if !slices.ContainsFunc(e.leaders, func(s *server) bool { return s.enabled("autoCreateTopicEnable") }) {
		f.Evidence = append(f.Evidence, textf("No broker has autoCreateTopicEnable, so a send does not create it."))
	}
	if similar := spelling.Closest(topic, e.topicNames()); similar != "" {
		f.Severity, f.others, f.Evidence = Warning, []string{similar}, append(f.Evidence, textf("There is a topic %s.", similar))
	}
	// A client that once used a topic continues asking for it, also after it was deleted on purpose.
	if slices.ContainsFunc(askers, func(r refusal) bool { return r.Producer || r.extraRequests() >= 3 }) {
		f.Severity = Warning
	}
	if slices.ContainsFunc(askers, func(r refusal) bool { return r.Producer && e.goesOn(r) }) {
		f.Severity = Critical
	}
	e.adviseRestore(&f)
	e.addRefusals(&f, askers)
	e.add(f)
}

func (e *exam) judgeClosedTopic(topic string, route remoting.TopicRouteData, producers []refusal) {
	if len(producers) == 0 {
		return
	}
	f := Finding{
		Severity: Warning, Topic: topic,
		Summary: textf("Producers get no route for %s, which has no queue to send to.", topic),
		Harm:    textf("Their sends fail with \"No route info of this topic\" or the like."),
		Remedy:  textf("Open the topic for writing. If it is closed on purpose, stop these producers."),
	}
	for _, q := range route.QueueDatas {
		e.explainClosed(&f, e.leader(q.BrokerName), topic)
	}
	if len(f.Commands) == 0 { // its brokers have no master or do not respond, which has its own finding
		return
	}
	if slices.ContainsFunc(producers, e.goesOn) {
		f.Severity = Critical
	}
	e.addRefusals(&f, producers)
	e.add(f)
}

// explainClosed adds to f why a master has no queue of a topic to send to, and how to open one.
func (e *exam) explainClosed(f *Finding, s *server, topic string) {
	t, has := s.topics[topic]
	switch permission := int32(s.number("brokerPermission", 6)); {
	case !has || s.ID != 0:
	case s.runtime[1].Draining():
		f.Evidence = append(f.Evidence, textf("Broker %s is draining.", s.Name))
		f.Commands = append(f.Commands, e.line("topic create", topic), e.line("cluster undrain", s.Name))
	case t.Perm&remoting.PermWrite == 0 || t.WriteQueueNums == 0:
		f.Evidence = append(f.Evidence, textf("On %s the topic is %s, with perm=%d and writeQueueNums=%d.", s.Name, permissionName(t), t.Perm, t.WriteQueueNums))
		t.Perm |= remoting.PermWrite
		if t.WriteQueueNums == 0 {
			t.WriteQueueNums = max(t.ReadQueueNums, 1)
		}
		e.offerTopic(f, s, t)
	case permission&remoting.PermWrite == 0:
		f.Evidence = append(f.Evidence, textf("Broker %s is read-only, with brokerPermission=%d.", s.Name, permission))
		e.offerSetting(f, s, "brokerPermission", permission|remoting.PermWrite)
	default:
		f.Evidence = append(f.Evidence, textf("The name server shows %s as read-only, as after wipeWritePerm.", s.Name))
		f.Commands = append(f.Commands, e.command("addWritePerm", "-b", s.Name))
	}
}
