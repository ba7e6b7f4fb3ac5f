package registrar

import "github.com/gantrymq/gantry/remoting"

// maxPlainBody is where registrations begin to be compressed: as JSON, some
// 80 000 topics fill a frame. The compressed form is a twentieth of that, and
// lacks what producers and consumers do without: order, system flags, attributes.
const maxPlainBody = 4 << 20

// body encodes the topics, or returns what it encoded last when none changed.
func (r *Registrar) body(perm int32, permChanges uint64, epoch int32) (body []byte, compressed bool, err error) {
	r.encoded.Lock()
	defer r.encoded.Unlock()
	versionOf := func(v remoting.DataVersion) remoting.DataVersion {
		v.Counter += int64(permChanges)
		if epoch > 0 { // keeps a deposed master out of the routes
			v.StateVersion = int64(epoch)
		}
		return v
	}
	if r.encoded.body != nil && r.encoded.version == versionOf(r.env.Topics.Version()) && r.encoded.perm == perm {
		return r.encoded.body, r.encoded.compressed, nil
	}
	table := r.env.Topics.Table()
	r.env.Static.AddInfos(&table)
	table.DataVersion = versionOf(table.DataVersion)
	for name, t := range table.Topics {
		t.Perm = routePerm(t.Perm, perm)
		table.Topics[name] = t
	}
	if body, compressed, err = encodeTopics(table); err != nil {
		return nil, false, err
	}
	e := &r.encoded
	e.version, e.perm, e.body, e.compressed = table.DataVersion, perm, body, compressed
	return body, compressed, nil
}

// routePerm is the permission of a topic without what the broker's permission forbids.
func routePerm(topic, broker int32) int32 {
	return topic & (broker | ^(remoting.PermRead | remoting.PermWrite))
}

// encodeTopics makes the body of a registration. The table is changed. A name
// server has no use for attributes, and one of 4.9 takes no compressed body with a
// topic that has any.
func encodeTopics(table remoting.TopicConfigTable) (body []byte, compressed bool, err error) {
	all := remoting.RegisterBroker{FilterServers: []string{}, Topics: table}
	if body = remoting.EncodeBody(&all); len(body) <= maxPlainBody {
		return body, false, nil
	}
	for name, t := range table.Topics {
		t.Attributes = nil
		table.Topics[name] = t
	}
	body, err = all.EncodeCompressed()
	return body, true, err
}
