package access

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// A change describes a request by which an administrator changes a server.
type change struct {
	// onlyIf, if set, tells a change from a query, or from the routine of a client or
	// broker, that has the same code.
	onlyIf func(remoting.Fields) bool
	// names returns what the body is about. It returns no values, which may be secrets.
	names func(body []byte) []string
}

func isNoDryRun(ext remoting.Fields) bool { return !isTrue("dryRun")(ext) }

// changes has the requests that LogChanges logs.
var changes = withOwnChanges(map[int32]change{
	remoting.ReqUpdateAndCreateTopic:             {},
	remoting.ReqUpdateAndCreateTopicList:         {names: namesIn(topicConfigs)},
	remoting.ReqUpdateAndCreateStaticTopic:       {},
	remoting.ReqDeleteTopicInBroker:              {},
	remoting.ReqUpdateAndCreateSubscriptionGroup: {names: namesIn(groupConfig)},
	remoting.ReqUpdateSubscriptionGroupList:      {names: namesIn(groupConfigs)},
	remoting.ReqUpdateAndGetGroupForbidden:       {onlyIf: has("readable")},
	remoting.ReqDeleteSubscriptionGroup:          {},
	remoting.ReqDeleteTopicInBrokerList:          {names: namesIn(deletedTopics)},
	remoting.ReqDeleteSubscriptionGroupList:      {names: namesIn(deletedGroups)},
	remoting.ReqTriggerLiteDispatch:              {},
	remoting.ReqSetMessageRequestMode:            {names: namesIn(requestMode)},
	remoting.ReqInvokeBrokerToResetOffset:        {},
	remoting.ReqUpdateConsumerOffset:             {onlyIf: isTrue(ownfield.Reset)},
	remoting.ReqCloneGroupOffset:                 {},
	remoting.ReqConsumeMessageDirectly:           {},
	remoting.ReqResumeCheckHalfMessage:           {},
	remoting.ReqPopRollback:                      {},

	remoting.ReqUpdateBrokerConfig:       {names: propertyNames},
	remoting.ReqCleanExpiredConsumeQueue: {},
	remoting.ReqCleanUnusedTopic:         {},
	remoting.ReqDeleteExpiredCommitLog:   {},
	remoting.ReqUpdateColdDataConfig:     {names: propertyNames},
	remoting.ReqRemoveColdDataConfig:     {},
	remoting.ReqSetCommitLogReadMode:     {},
	remoting.ReqSwitchTimerEngine:        {},
	remoting.ReqResetMasterFlushOffset:   {},

	remoting.ReqElectMaster:            {onlyIf: isTrue("designateElect")},
	remoting.ReqCleanBrokerData:        {},
	remoting.ReqUpdateControllerConfig: {names: propertyNames},

	remoting.ReqPutKVConfig:           {},
	remoting.ReqDeleteKVConfig:        {},
	remoting.ReqWipeWritePermOfBroker: {},
	remoting.ReqAddWritePermOfBroker:  {},
	remoting.ReqDeleteTopicInNamesrv:  {},
	remoting.ReqUpdateNamesrvConfig:   {names: propertyNames},

	ReqUpdateAccount:   {},
	ReqDeleteAccount:   {},
	ReqUpdateWhiteList: {},
	ReqCreateUser:      {},
	ReqUpdateUser:      {},
	ReqDeleteUser:      {},
	ReqCreateACL:       {names: policyEntries},
	ReqUpdateACL:       {names: policyEntries},
	ReqDeleteACL:       {},
})

func withOwnChanges(all map[int32]change) map[int32]change {
	for _, row := range ownreq.Rows {
		if slices.Contains(row.Traits, ownreq.Audited) {
			all[row.Code] = change{}
		} else if slices.Contains(row.Traits, ownreq.AuditedUnlessDryRun) {
			all[row.Code] = change{onlyIf: isNoDryRun}
		}
	}
	return all
}

func has(field string) func(remoting.Fields) bool {
	return func(ext remoting.Fields) bool { return ext.Value(field) != "" }
}

func isTrue(field string) func(remoting.Fields) bool {
	return func(ext remoting.Fields) bool { return strings.EqualFold(ext.Value(field), "true") }
}

// loggedFields are the fields of those requests that are known to hold no secret.
var loggedFields = strings.Fields(`
	clusterName brokerName brokerId topic group groupName consumerGroup srcGroup destGroup queueId offset commitOffset
	timestamp msgId commit readQueueNums writeQueueNums perm attributes readable namespace key
	username subject resource accessKey admin globalWhiteAddrs`)

// IsChange reports whether LogChanges logs requests with this code.
func IsChange(code int32) bool {
	_, ok := changes[code]
	return ok
}

// LogChanges has the handlers of m log each change by an administrator, with the user,
// the address and the result. Without access control it logs them without a user.
func (c *Control) LogChanges(m *remoting.Mux, log *slog.Logger) {
	for code, change := range changes {
		m.Wrap(code, func(h remoting.Handler) remoting.Handler {
			return func(ctx context.Context, conn *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
				if change.onlyIf != nil && !change.onlyIf(cmd.Ext) {
					return h(ctx, conn, cmd)
				}
				// The change may delete the user or replace its password, so identify it first.
				attrs := append(c.author(conn, cmd), change.subject(cmd)...)
				resp, err := h(ctx, conn, cmd)
				log.Info("change by an administrator", append(attrs, "result", resultOf(resp, err))...)
				return resp, err
			}
		})
	}
}

// author returns the attributes that say who has sent cmd.
func (c *Control) author(conn *remoting.Conn, cmd *remoting.Command) []any {
	peer := conn.RemoteAddr()
	caller, _ := c.Authenticate(cmd, peer.Addr()) // Admit has passed it; without a user it is anonymous
	attrs := []any{"user", caller.name()}
	if caller.who != nil && !caller.proven {
		attrs = append(attrs, "signed", false)
	}
	return append(attrs, "remote", peer)
}

// subject returns the attributes that say what cmd changes.
func (ch change) subject(cmd *remoting.Command) []any {
	attrs := []any{"request", remoting.RequestName(cmd.Code)}
	for _, name := range loggedFields {
		if value := cmd.Ext.Value(name); value != "" {
			attrs = append(attrs, name, shorten(value))
		}
	}
	if ch.names != nil && len(cmd.Body) <= largeBody {
		attrs = append(attrs, "of", shorten(strings.Join(ch.names(cmd.Body), ", ")))
	}
	return attrs
}

// resultOf names the response code. It leaves the remark out, which may quote a value.
func resultOf(resp *remoting.Command, err error) string {
	if err != nil {
		resp = remoting.Response(err)
	}
	if resp == nil || resp == remoting.Later {
		return "unknown"
	}
	return remoting.ResponseName(resp.Code)
}

// namesIn returns the names of the resources that a body needs permissions for.
func namesIn[T any, P interface {
	*T
	remoting.Body
}](needs func(P) []Need) func([]byte) []string {
	return func(data []byte) (names []string) {
		if b := P(new(T)); remoting.DecodeBody(data, b) == nil { // the handler reports a malformed body
			for _, n := range needs(b) {
				names = append(names, n.name)
			}
		}
		return names
	}
}

func propertyNames(body []byte) (names []string) {
	properties, _ := remoting.ParseProperties(body) // the handler reports a malformed body
	for name := range properties.All() {
		names = append(names, name)
	}
	return names
}

func policyEntries(body []byte) (entries []string) {
	var acl ACLInfo
	_ = decodeRequestJSON(body, &acl) // the handler reports a malformed body
	for _, p := range acl.Policies {
		for _, e := range p.Entries {
			entries = append(entries, e.Decision+" "+strings.Join(e.Actions, "+")+" on "+e.Resource)
		}
	}
	return entries
}
