package lite

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

const maxClientID = 1024 // bytes

// ErrDisabled rejects the use of lite topics in a store that would never fill them.
var ErrDisabled = opserr.Errorf(opserr.ErrForbidden, "lite topics need enableLmq=true and enableMultiDispatch=true in broker.conf")

// Env holds the dependencies of Topics. Every field must be set.
type Env struct {
	Enabled  bool // the store has LMQs
	Store    *store.Store
	Topics   *metadata.Topics
	Groups   *metadata.Groups
	Offsets  *metadata.Offsets
	Pops     *pop.Tracker
	Settings func() *settings.Values
	Now      func() int64 // ms since 1970
	Log      *slog.Logger
	Quota    *base.Quota // may be nil

	// Forget drops what the groups know of removed LMQs, before the store lets a message create them again.
	Forget func(names []string) error
	// These are the methods of ops.Broker.
	CheckMaster    func() error
	Administer     func(ctx context.Context, change func() error) error
	QueueRange     func(topic string, queueID int32) (first, end message.QueueOffset)
	OffsetByTime   func(topic string, queueID int32, ms int64, bound store.Bound) (message.QueueOffset, error)
	CommitOffset   func(group, topic string, queueID int32, offset int64) (resetPending bool, err error)
	AwaitDispatch  func(context.Context)
	AwaitPopWrites func(context.Context) error
}

// Topics serves the lite topics of one broker. The caller runs Expire and ExpireClients.
type Topics struct {
	*Registry
	env   Env
	start time.Time
}

// New returns Topics without subscriptions.
func New(env Env) *Topics {
	t := &Topics{env: env, start: time.Now()}
	t.Registry = newRegistry(registryEnv{
		Wake: func(c Client) { env.Pops.Wake(c.Group, c.WaitName()) },
		Queues: func(parent string) (names []string) {
			for _, q := range t.Of(parent) {
				names = append(names, q.Topic)
			}
			return names
		},
		MaxSubscriptions: func() int { return settings.MaxLiteSubscriptions.Of(env.Settings()) },
		Now:              env.Now,
		Meter:            env.Quota.Meter(base.ForClients, "lite subscriptions"),
	})
	return t
}

// Of returns the LMQs of a parent, sorted. It walks all queues of the store.
func (t *Topics) Of(parent string) []store.QueueInfo {
	return t.env.Store.LightQueues(message.LiteQueue(parent, ""))
}

// Parent returns the configuration of a topic that has lite topics.
func (t *Topics) Parent(name string) (*remoting.TopicConfig, error) {
	config, ok := t.env.Topics.Get(name)
	switch {
	case !ok:
		return nil, opserr.NoTopic(name)
	case metadata.MessageType(config) != metadata.TypeLite:
		return nil, opserr.Errorf(opserr.ErrInvalid, "topic %s has no lite topics; give it the attribute message.type=LITE", name)
	}
	return config, nil
}

// Group returns the attributes of a group that consumes lite topics.
func (t *Topics) Group(name string) (metadata.LiteGroup, error) {
	g, ok := t.env.Groups.Get(name)
	if !ok {
		return metadata.LiteGroup{}, opserr.Errorf(opserr.ErrNoGroup, "subscription group [%s] does not exist", name)
	}
	attributes, ok := metadata.LiteGroupOf(g)
	if !ok {
		return attributes, opserr.Errorf(opserr.ErrInvalid, "group %s consumes no lite topics; give it the attribute lite.bind.topic", name)
	}
	return attributes, nil
}

// Client checks that a group is bound to parent, and returns the name of its client in the registry.
func (t *Topics) Client(group, parent, id string) (Client, metadata.LiteGroup, error) {
	g, err := t.Group(group)
	switch {
	case err != nil:
	case !t.env.Enabled:
		err = ErrDisabled
	case g.Parent != parent:
		err = malformed.In("topic", opserr.Errorf(opserr.ErrInvalid, "group %s is bound to topic %s, not to %.255s", group, g.Parent, parent))
	case strings.TrimSpace(id) == "" || len(id) > maxClientID:
		err = malformed.In("clientId", opserr.Errorf(opserr.ErrInvalid, "clientId is blank or has more than %d bytes", maxClientID))
	case g.Wildcard:
		id = Everyone
	}
	return Client{Group: group, Parent: parent, ID: id}, g, err
}

// Queue returns the name by which the other operations know a lite topic.
func (t *Topics) Queue(topic, liteTopic string) (string, error) {
	if _, err := t.Parent(topic); err != nil {
		return "", err
	}
	if !t.env.Enabled {
		return "", ErrDisabled
	}
	return QueueOf(topic, liteTopic)
}

// PoppedQueue is Queue for a request with the handle of a lite pop.
func (t *Topics) PoppedQueue(group, parent, liteTopic string, h popwire.Handle) (string, error) {
	g, err := t.Group(group)
	if err != nil {
		return "", err
	}
	if g.Parent != parent || !h.Ordered() || h.QueueID != 0 || h.Retry != popwire.NotRetried {
		return "", opserr.Errorf(opserr.ErrInvalid, "a lite pop of group %s has topic %s, queueId 0 and revive queue %d", group, g.Parent, popwire.OrderedQueue)
	}
	return QueueOf(parent, liteTopic)
}

// RescanGroup has a client, or all of a group if id is empty, look at all its lite topics.
func (t *Topics) RescanGroup(group, id string) error {
	g, err := t.Group(group)
	if err == nil {
		t.Rescan(func(c Client) bool { return c.Group == group && (id == "" || c.ID == id || g.Wildcard) })
	}
	return err
}

// Batches returns how many batches of lite topics are not fully acknowledged.
func (t *Topics) Batches() int { return t.env.Pops.LiteBatches() }

// QueueOf returns the LMQ of a lite topic. A separator in the name would let it reach the LMQs
// of other topics.
func QueueOf(parent, name string) (string, error) {
	queue := message.LiteQueue(parent, name)
	if name == "" || strings.ContainsAny(name, "$"+string(message.LightQueueSep)) || !metadata.ValidLightName(queue) {
		return "", malformed.In("__LITE_TOPIC", opserr.Errorf(opserr.ErrInvalid, "the lite topic %.100q is empty, too long, or has an illegal character; use letters, digits, _ and -", name))
	}
	return queue, nil
}
