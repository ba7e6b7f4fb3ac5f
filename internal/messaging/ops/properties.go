package ops

import (
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
)

// brokerProperties are the message properties that the broker adds to every new message. They are
// encoded once for each snapshot of the settings, not for each send.
type brokerProperties struct {
	cfg    *settings.Values
	single propertyList // region, trace switch and cluster
	batch  propertyList // region and trace switch
}

// currentProperties returns the brokerProperties, which it rebuilds when a setting changes.
func (b *Broker) currentProperties() *brokerProperties {
	props, cfg := b.properties.Load(), b.env.Settings()
	if props == nil || props.cfg != cfg {
		pairs := []string{
			message.PropMsgRegion, settings.RegionID.Of(cfg),
			message.PropTraceSwitch, strconv.FormatBool(settings.TraceOn.Of(cfg)),
			message.PropCluster, settings.ClusterName.Of(cfg),
		}
		props = &brokerProperties{cfg: cfg, single: newPropertyList(pairs), batch: newPropertyList(pairs[:4])}
		b.properties.Store(props)
	}
	return props
}

// A propertyList is a list of message properties together with their encoding.
type propertyList struct {
	pairs   []string // name and value in turn
	encoded message.Properties
}

func newPropertyList(pairs []string) propertyList {
	l := propertyList{pairs: pairs}
	for pair := range slices.Chunk(pairs, 2) {
		l.encoded += message.Properties(pair[0] + "\x01" + pair[1] + "\x02")
	}
	return l
}

// addTo returns p with the properties of l. It simply appends them, unless replace says that p may
// already have one of their names.
func (l *propertyList) addTo(p message.Properties, replace bool) message.Properties {
	switch {
	case replace:
		return setAll(p, l.pairs)
	case p != "" && p[len(p)-1] != '\x02':
		return p + "\x02" + l.encoded
	}
	return p + l.encoded
}

// setAll sets properties, given as name and value in turn.
func setAll(p message.Properties, pairs []string) message.Properties {
	for i := 0; i < len(pairs); i += 2 {
		p = p.Set(pairs[i], pairs[i+1])
	}
	return p
}

// addProperties adds the region, the trace switch, the cluster and, if m has none, a unique key. It
// removes a receipt handle that a forwarded message may carry. r holds the reserved properties of m
// and gets the new key.
func (b *Broker) addProperties(m *message.Message, r *message.Reserved) {
	if r.OfBroker {
		m.Properties = m.Properties.Delete(message.PropPopCheckPoint)
	}
	m.Properties = b.currentProperties().single.addTo(m.Properties, r.OfBroker)
	if r.UniqKey == "" {
		r.UniqKey = b.uniqKeys.Next(b.env.Now())
		m.Properties = m.Properties.Set(message.PropUniqKey, r.UniqKey)
	}
}
