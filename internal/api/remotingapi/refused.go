package remotingapi

import (
	"errors"
	"strconv"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// NoteRefusal is the remoting.ServerOptions.OnRefusal of the broker. The handlers record the sends
// that they reject, since the error says more than the response.
func (a *API) NoteRefusal(c *remoting.Conn, cmd *remoting.Command, err error) {
	if _, isDenial := errors.AsType[refused.Denial](err); !isDenial && cmd != nil {
		hasPassedProbe := cmd.Ext.Value("queueId") == strconv.Itoa(probeQueueID) && call.Code(err) != remoting.CodeNoPermission
		if refused.IsSend(cmd.Code) || hasPassedProbe {
			return
		}
	}
	a.Counters.Refused.NoteRequest(c, cmd, err)
}

// noteRefused records a send that has failed. A fault of form has a record of its own.
func (a *API) noteRefused(c *remoting.Conn, cmd *remoting.Command, err error) {
	if err != nil && malformed.Of(markFault(err)) == nil {
		n := refused.Sender(cmd, c.RemoteAddr())
		n.Kind, n.Reason = ops.RefusalOf(err), err.Error()
		a.Counters.Refused.Note(n)
	}
}

// withTopic adds the topic of a send to an error of its form. A run does not keep its requests.
func withTopic(cmd *remoting.Command, err error) error {
	if malformed.Of(markFault(err)) == nil {
		return err
	}
	return malformed.About(remoting.SendTopic(cmd), err)
}

// maxNoted keeps one heartbeat from filling the record.
const maxNoted = refused.MaxOfRequest

// noteUnknownGroup records the subscriptions of a consumer whose group the broker lacks.
func (a *API) noteUnknownGroup(c *remoting.Conn, clientID string, cd *remoting.ConsumerData) {
	for _, sub := range cd.Subscriptions[:min(len(cd.Subscriptions), maxNoted)] {
		if !metadata.IsRetryTopic(sub.Topic) {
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
	if name := cmd.Ext.Value(fieldNamespace); name != "" && !metadata.IsRetryTopic(topic) {
		a.Counters.Refused.NoteNamespace(a.Log, refused.Refusal{Namespace: name, Topic: topic, Remote: c.RemoteAddr()})
	}
}
