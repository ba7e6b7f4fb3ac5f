package ops

import (
	"context"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// SetMode sets whether a group pulls or pops a topic. Clients set the mode at every member, so a
// slave accepts it too, until its next copy of the master's modes.
func (b *Broker) SetMode(m metadata.Mode) error {
	if !b.IsMaster() {
		return b.setMode(m)
	}
	return b.Administer(context.Background(), func() error { return b.setMode(m) })
}

func (b *Broker) setMode(m metadata.Mode) error {
	switch _, known := b.env.Topics.Get(m.Topic); {
	case IsRetryTopic(m.Topic):
		return errorf(ErrForbidden, "retry topic is not allowed to set mode")
	case !known:
		return errorf(ErrNoTopic, "topic[%s] not exist", m.Topic)
	case m.Mode != remoting.ModePull && m.Mode != remoting.ModePop:
		return errorf(ErrInvalid, "mode %.40q is neither PULL nor POP", m.Mode)
	}
	if _, err := b.findGroup(m.Group); err != nil {
		return err
	}
	return b.env.Modes.Set(m)
}

// Mode returns what SetMode has set, or the default. Retry topics are always pulled.
func (b *Broker) Mode(group, topic string) metadata.Mode {
	if m, ok := b.env.Modes.Get(group, topic); ok {
		return m
	}
	cfg := b.env.Settings()
	m := metadata.Mode{Group: group, Topic: topic, Mode: remoting.ModePull, Share: settings.PopShareQueueNum.Of(cfg)}
	if settings.PopByDefault.Of(cfg) && !IsRetryTopic(topic) {
		m.Mode = remoting.ModePop
	}
	return m
}
