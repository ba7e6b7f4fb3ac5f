package ops

import (
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/message"
)

// marks are the properties that the broker adds to new messages under one Config.
type marks struct {
	of     *Config
	single addition // region, trace switch and cluster
	batch  addition // region and trace switch
}

func (b *Broker) currentMarks() *marks {
	m, cfg := b.marks.Load(), b.env.Config()
	if m == nil || m.of != cfg {
		pairs := []string{message.PropMsgRegion, cfg.RegionID, message.PropTraceSwitch, strconv.FormatBool(cfg.TraceOn), message.PropCluster, cfg.ClusterName}
		m = &marks{of: cfg, single: newAddition(pairs), batch: newAddition(pairs[:4])}
		b.marks.Store(m)
	}
	return m
}

// An addition is a list of properties, encoded ahead.
type addition struct {
	pairs   []string // name and value in turn
	encoded message.Properties
}

func newAddition(pairs []string) addition {
	a := addition{pairs: pairs}
	for pair := range slices.Chunk(pairs, 2) {
		a.encoded += message.Properties(pair[0] + "\x01" + pair[1] + "\x02")
	}
	return a
}

// to returns p with the addition. replace says that p may have one of its names.
func (a *addition) to(p message.Properties, replace bool) message.Properties {
	switch {
	case replace:
		return setAll(p, a.pairs)
	case p != "" && p[len(p)-1] != '\x02':
		return p + "\x02" + a.encoded
	}
	return p + a.encoded
}

// setAll sets properties, given as name and value in turn.
func setAll(p message.Properties, pairs []string) message.Properties {
	for i := 0; i < len(pairs); i += 2 {
		p = p.Set(pairs[i], pairs[i+1])
	}
	return p
}

// addProperties adds region, trace switch, cluster and a missing unique key to m. r
// holds the reserved properties of m and gets the new key.
func (b *Broker) addProperties(m *message.Message, r *message.Reserved) {
	if r.OfBroker {
		m.Properties = m.Properties.Delete(message.PropPopCheckPoint)
	}
	m.Properties = b.currentMarks().single.to(m.Properties, r.OfBroker)
	if r.UniqKey == "" {
		r.UniqKey = b.uniqKeys.Next(b.env.Now())
		m.Properties = m.Properties.Set(message.PropUniqKey, r.UniqKey)
	}
}
