package remotingapi

import (
	"cmp"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// Recording returns admit, a check for remoting.Options.Admit, so that the sends which it refuses are recorded.
func (a *API) Recording(admit func(*remoting.Conn, *remoting.Command) error) func(*remoting.Conn, *remoting.Command) error {
	if admit == nil {
		return nil
	}
	return func(c *remoting.Conn, cmd *remoting.Command) error {
		err := admit(c, cmd)
		if err != nil && (cmd.Code == remoting.ReqSendMessage || cmd.Code == remoting.ReqSendMessageV2 || cmd.Code == remoting.ReqSendBatchMessage) {
			a.noteDenied(c, cmd, err)
		}
		return err
	}
}

// noteDenied records a send that access control has refused.
func (a *API) noteDenied(c *remoting.Conn, cmd *remoting.Command, err error) {
	a.noteSend(c, cmd, refused.Denied, access.Reason(err))
}

// noteRefused records a send that has failed. A fault of form has a record of its own.
func (a *API) noteRefused(c *remoting.Conn, cmd *remoting.Command, err error) {
	if err != nil && malformed.Of(markFault(err)) == nil {
		a.noteSend(c, cmd, ops.RefusalOf(err), err.Error())
	}
}

func (a *API) noteSend(c *remoting.Conn, cmd *remoting.Command, kind refused.Kind, reason string) {
	a.Counters.Refused.Note(refused.Refusal{
		Kind: kind, Topic: remoting.SendTopic(cmd), Group: cmp.Or(cmd.Ext.Value("a"), cmd.Ext.Value("producerGroup")),
		Remote: c.RemoteAddr(), Producer: true, Reason: reason,
	})
}

// maxNoted keeps one heartbeat from filling the record.
const maxNoted = 16

// noteUnknownGroup records the subscriptions of a consumer whose group the broker lacks.
func (a *API) noteUnknownGroup(c *remoting.Conn, clientID string, cd *remoting.ConsumerData) {
	for _, sub := range cd.Subscriptions[:min(len(cd.Subscriptions), maxNoted)] {
		if !ops.IsRetryTopic(sub.Topic) {
			a.Counters.Refused.Note(refused.Refusal{Kind: refused.NoGroup, Topic: sub.Topic, Group: cd.GroupName, Client: clientID, Remote: c.RemoteAddr()})
		}
	}
}

// noteLeftOut records the consumers that access control has taken out of a heartbeat, here or at a
// relay. It reports whether there are any.
func (a *API) noteLeftOut(c *remoting.Conn, cmd *remoting.Command, clientID string) bool {
	leftOut, _ := refused.Decode(cmd.Ext.Value(ownfield.Refused)) // only a client's own field can be malformed
	for _, s := range leftOut[:min(len(leftOut), maxNoted)] {
		a.Counters.Refused.Note(refused.Refusal{Kind: refused.LeftOut, Topic: s.Topic, Group: s.Group, Client: clientID, Remote: c.RemoteAddr(), Reason: s.Reason})
	}
	return len(leftOut) > 0
}

// fieldNamespace has the namespaceV2 of Java's client.
const fieldNamespace = "ns"

// noteNamespace records the namespace of a request that uses a topic, if it has one.
func (a *API) noteNamespace(c *remoting.Conn, cmd *remoting.Command, topic string) {
	if name := cmd.Ext.Value(fieldNamespace); name != "" && !ops.IsRetryTopic(topic) {
		a.Counters.Refused.NoteNamespace(a.Log, refused.Refusal{Namespace: name, Topic: topic, Remote: c.RemoteAddr()})
	}
}
