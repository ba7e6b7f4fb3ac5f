package access

import (
	"slices"

	"github.com/gantrymq/gantry/remoting"
)

// MayReadCluster reports whether the sender of a request that anybody may send has Get on the cluster.
func (c *Control) MayReadCluster(conn *remoting.Conn, cmd *remoting.Command) bool {
	if !NamesUser(cmd) { // that is no failed login
		return false
	}
	caller, err := c.Authenticate(cmd, conn.Source().Addr())
	return err == nil && (caller.mayDoAll() || caller.refusal(Cluster(Get)) == "")
}

// VisibleTopics removes the topics whose statistics the sender of cmd may not read. That
// is no rejection, so it is neither counted nor logged.
func (c *Control) VisibleTopics(conn *remoting.Conn, cmd *remoting.Command, topics []string) []string {
	caller, _ := c.Authenticate(cmd, conn.Source().Addr()) // after an error the caller has no rights
	if caller.mayDoAll() || c.unchecked[cmd.Code] || caller.refusal(Cluster(Get)) == "" {
		return topics
	}
	group := cmd.Ext.Value("consumerGroup")
	return slices.DeleteFunc(topics, func(topic string) bool { return !caller.mayMeasure(topic, group) })
}
