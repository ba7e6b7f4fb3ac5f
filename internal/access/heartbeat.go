package access

import (
	"cmp"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// maxReported bounds the consumers that one heartbeat is reported to have lost.
const maxReported = 16

// heartbeat takes the consumers that lack a right out of a heartbeat. One heartbeat has all
// producers and consumers of a process, so its rejection would stop the others too. It is rejected
// only if nothing is left.
//
// A consumer is taken out whole. As a member it would be given queues of the topic that it may not read.
func heartbeat(r request) error {
	var hb remoting.Heartbeat
	return r.withBody(&hb, func() error {
		var first error
		var leftOut []refused.Series
		hb.Consumers = slices.DeleteFunc(hb.Consumers, func(c remoting.ConsumerData) bool {
			topic, err := r.checkConsumer(&c)
			if err != nil && len(leftOut) < maxReported {
				leftOut = append(leftOut, refused.ConsumerLeftOut(c.GroupName, topic, Reason(err)))
			}
			first = cmp.Or(first, err)
			return err != nil
		})
		if first == nil || !namesAGroup(&hb) {
			return first
		}
		r.replaceBody(remoting.EncodeBody(&hb), refused.Encode(leftOut))
		return nil
	})
}

func namesAGroup(hb *remoting.Heartbeat) bool {
	return slices.ContainsFunc(hb.Consumers, func(c remoting.ConsumerData) bool { return c.GroupName != "" }) ||
		slices.ContainsFunc(hb.Producers, func(p remoting.ProducerData) bool { return p.GroupName != "" })
}

// checkConsumer also returns the topic that is rejected, if it is not the group. It skips what has
// no name, which the handler leaves out.
func (r request) checkConsumer(c *remoting.ConsumerData) (topic string, err error) {
	if c.GroupName == "" {
		return "", nil
	}
	if err := r.Check(Group(c.GroupName, Sub)); err != nil {
		return "", err
	}
	for _, s := range c.Subscriptions {
		if s.Topic == "" {
			continue
		}
		if err := r.Check(Topic(s.Topic, Sub)); err != nil {
			return s.Topic, err
		}
	}
	return "", nil
}

// replaceBody changes the request itself, and not only what this server makes of it: a relay passes
// it on to brokers that may check nothing. For those that do check, it signs the request again as
// the user who has signed it.
func (r request) replaceBody(body []byte, leftOut string) {
	cmd := r.cmd
	cmd.Body, cmd.Ext = body, slices.Clone(cmd.Ext) // a copy of a request shares its fields with the original
	cmd.Ext.Set(ownfield.Refused, leftOut)
	if r.proven {
		own := Credentials{AccessKey: r.who.name, SecretKey: r.who.secret, SecurityToken: cmd.Ext.Value(fieldSecurityToken), BindCode: true}
		cmd.Ext = own.Sign(cmd).Ext
	}
}
