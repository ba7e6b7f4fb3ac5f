package access

import (
	"bytes"
	"compress/zlib"
	"io"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// This file keeps a denied topic from being read elsewhere. Retries, dead letters, delayed messages, half messages
// and those of an LMQ lie in topics that mix the messages of many. The permission for such a topic is enough for each
// message in it, unless an entry denies Sub on the topic that the message was sent to.

// A Screen reports whether a stored message must be withheld from a caller.
type Screen = func(*message.Message) bool

// Screen returns the test for the messages that the caller reads from a topic. It is nil if the caller may have all.
func (c Caller) Screen(topic string) Screen {
	switch {
	case topic == traceTopic && c.mayNotSeeAllTraces():
		return c.isTraceOfDenied
	case holdsCopies(topic) && c.isDeniedSomeTopic():
		return c.isCopyOfDenied
	case isSharedLMQ(topic) && c.isDeniedSomeTopic():
		return func(m *message.Message) bool { return c.isDenied(Topic(m.Topic, Sub)) }
	}
	return nil
}

// KeyScreen is Screen for a list that shows the keys of messages. Get is enough for such a list, so the topic
// itself may be denied. A producer still sees the keys, because it cancels its delayed messages by them.
func (c Caller) KeyScreen(topic string) Screen {
	if c.isDenied(Topic(topic, Sub)) && !c.May(Topic(topic, Pub)) {
		return func(*message.Message) bool { return true }
	}
	return c.Screen(topic)
}

// Screen is Caller.Screen for the sender of an admitted request.
func (c *Control) Screen(conn *remoting.Conn, cmd *remoting.Command, topic string) (Screen, error) {
	if !holdsCopies(topic) && !isSharedLMQ(topic) && topic != traceTopic { // an ordinary read is not authenticated twice
		return nil, nil
	}
	caller, err := c.checkedCaller(conn, cmd)
	if err != nil {
		return nil, err
	}
	return caller.Screen(topic), nil
}

// KeyScreen is Caller.KeyScreen for the sender of an admitted request.
func (c *Control) KeyScreen(conn *remoting.Conn, cmd *remoting.Command, topic string) (Screen, error) {
	caller, err := c.checkedCaller(conn, cmd)
	if err != nil {
		return nil, err
	}
	return caller.KeyScreen(topic), nil
}

// checkedCaller returns the sender of a request, with all rights if the settings ask for no permission.
func (c *Control) checkedCaller(conn *remoting.Conn, cmd *remoting.Command) (Caller, error) {
	if c == nil || c.unchecked[cmd.Code] {
		return Caller{exempt: true}, nil
	}
	return c.Authenticate(cmd, conn.Source().Addr())
}

func (c Caller) isDeniedSomeTopic() bool {
	return !c.mayDoAll() && (c.who == nil || c.who.rights.deniesSomeTopic(c.from))
}

func (c Caller) isCopyOfDenied(m *message.Message) bool {
	return slices.ContainsFunc(originsOf(m), func(topic string) bool { return c.isDenied(Topic(topic, Sub)) })
}

func holdsCopies(topic string) bool { return isOfGroup(topic) || holdsOtherTopics(topic) }

// isSharedLMQ reports whether a topic is an LMQ that the messages of any topic can enter. A lite topic has only those of its parent.
func isSharedLMQ(topic string) bool {
	_, _, isLite := message.ParseLiteQueue(topic)
	return message.IsLight(topic) && !isLite
}

func isOfGroup(topic string) bool {
	return strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DLQPrefix)
}

// originsOf returns the topics of which a stored message may be a copy.
func originsOf(m *message.Message) (origins []string) {
	topic := TopicOf(m)
	if topic != m.Topic {
		origins = append(origins, topic)
	}
	if !isOfGroup(topic) {
		return origins
	}
	if later, ok := m.Properties.Get(letterwire.PropForwardedTo); ok {
		origins = append(origins, later)
	}
	named, hasName := m.Properties.Get(letterwire.PropRetryTopic)
	popper, _ := m.Properties.Get(letterwire.PropOriginGroup)
	if origin, retry := popwire.Origin(popper, topic); popper != "" && retry != popwire.NotRetried {
		origins = append(origins, origin)
	} else if !hasName { // the POP retry of an older Java broker does not name its group
		origins = append(origins, possibleOrigins(topic)...)
	}
	switch {
	case !hasName:
		return origins
	case !strings.HasPrefix(named, message.RetryPrefix):
		return append(origins, named)
	}
	// RocketMQ's proxy names the POP retry topic in place of the original.
	owner := strings.TrimPrefix(strings.TrimPrefix(topic, message.RetryPrefix), message.DLQPrefix)
	if origin, retry := popwire.Origin(owner, named); retry != popwire.NotRetried {
		return append(origins, origin)
	}
	return append(origins, possibleOrigins(named)...)
}

// possibleOrigins returns each topic that the name of a POP retry topic may stand for. The separator
// between the group and the topic may be part of both names.
func possibleOrigins(name string) (origins []string) {
	rest, isRetry := strings.CutPrefix(name, message.RetryPrefix)
	for i := 1; isRetry && i < len(rest)-1; i++ {
		if rest[i] == '_' || rest[i] == '+' {
			origins = append(origins, rest[i+1:])
		}
	}
	return origins
}

// mayNotSeeAllTraces reports whether the caller is denied a topic, and has the trace topic only by a wildcard or a default.
func (c Caller) mayNotSeeAllTraces() bool {
	return c.isDeniedSomeTopic() && (c.who == nil || !c.who.rights.names(Topic(traceTopic, Sub|Get), c.from))
}

// allTraces rejects reading the queues of the trace topic if they may have the keys of a denied topic. The
// reports of consumers do not name their topic, so those cannot be withheld one by one.
func allTraces(r request) error { return r.checkTraces(r.cmd.Ext.Value("topic")) }

func (r request) checkTraces(topic string) error {
	if topic != traceTopic || !r.mayNotSeeAllTraces() {
		return nil
	}
	return r.deny("The topic " + traceTopic + " has the keys of all topics, and one of those is denied to this user. Allow " + traceTopic + " by its name.")
}

// maxTraceBody bounds the body of a trace message after it is inflated. Clients send at most 128 KB.
const maxTraceBody = 4 << 20

// isTraceOfDenied reports whether a producer's report in a trace message names a denied topic, or the message cannot be read.
func (c Caller) isTraceOfDenied(m *message.Message) bool {
	body := m.Body
	if m.SysFlag&message.Compressed != 0 {
		inflating, err := zlib.NewReader(bytes.NewReader(body))
		if err != nil {
			return true
		}
		if body, err = io.ReadAll(io.LimitReader(inflating, maxTraceBody)); err != nil || len(body) == maxTraceBody {
			return true
		}
	}
	const topicField = 4
	for line := range strings.SplitSeq(string(body), "\x02") {
		fields := strings.SplitN(line, "\x01", topicField+2)
		namesTopic := len(fields) > topicField && !strings.HasPrefix(fields[0], "Sub")
		if namesTopic && c.isDenied(Topic(fields[topicField], Sub)) {
			return true
		}
	}
	return false
}
