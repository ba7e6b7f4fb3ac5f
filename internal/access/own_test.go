package access

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// neededGrants returns the grants without which a normal user is rejected cmd, or "administrator" if
// no grants are enough. Each position of the commit log has a message of the topic M.
func neededGrants(t *testing.T, cmd *remoting.Command) string {
	var all []string
	for _, resource := range []string{"Cluster:C1", "Topic:T", "Topic:M", "Group:G", "Group:C", "Group:C_T"} {
		for _, action := range []string{"Pub", "Sub", "Create", "Update", "Delete", "Get"} {
			all = append(all, resource+" "+action)
		}
	}
	c := withUser(t, newUser("ann", "secret", normalUser))
	admits := func(grants []string) bool {
		actions := make(map[string][]string)
		for _, grant := range grants {
			resource, action, _ := strings.Cut(grant, " ")
			actions[resource] = append(actions[resource], action)
		}
		ann := newUser("ann", "secret", normalUser)
		for resource, allowed := range actions {
			must(t, ann.policies.put(policyType("Custom"), EntryInfo{Resource: resource, Actions: allowed, Decision: "Allow"}.entry()))
		}
		c.setUsers(users{"ann": ann})
		caller, err := c.Login("ann", "secret", local)
		must(t, err)
		messageAt := func(message.PhysicalOffset) (message.Ext, error) {
			return message.Ext{Message: message.Message{Topic: "M"}}, nil
		}
		return request{Caller: caller, cmd: cmd, messageAt: messageAt}.check() == nil
	}
	if !admits(all) {
		return "administrator"
	}
	var needed []string
	for i, grant := range all {
		if !admits(slices.Concat(all[:i], all[i+1:])) {
			needed = append(needed, grant)
		}
	}
	if !admits(needed) {
		t.Errorf("%v: %v are not enough", cmd, needed)
	}
	return "[" + strings.Join(needed, ", ") + "]"
}

// Operators have given their users the rights that these requests need, and read their names in logs
// and metrics. A line of the file has the code, the name, whether the request is logged as it is and
// as a dry run, and the grants that it needs with all names, with a retry topic, and with no name.
func TestOwnRequestsKeepNamesRightsAndAudit(t *testing.T) {
	pinned, err := os.ReadFile("testdata/own_requests.txt")
	must(t, err)
	for want := range strings.Lines(string(pinned)) {
		var code int32
		_, err := fmt.Sscan(want, &code)
		must(t, err)
		isLogged := func(ext remoting.Fields) bool {
			change, ok := changes[code]
			return ok && (change.onlyIf == nil || change.onlyIf(ext))
		}
		got := fmt.Sprintf("%d %s %t %t", code, remoting.RequestName(code), isLogged(nil), isLogged(remoting.Fields{{Name: "dryRun", Value: "True"}}))
		for _, fields := range []string{"topic=T group=G consumerGroup=C", "topic=%RETRY%C_T consumerGroup=C", ""} {
			cmd := &remoting.Command{Code: code}
			for field := range strings.FieldsSeq("offset=0 " + fields) {
				name, value, _ := strings.Cut(field, "=")
				cmd.Ext.Set(name, value)
			}
			got += " " + neededGrants(t, cmd)
		}
		if got += "\n"; got != want {
			t.Errorf("\ngot  %swant %s", got, want)
		}
	}
}

func TestEveryOwnRightHasARule(t *testing.T) {
	for right := ownreq.Trait(0); right.IsRight(); right++ {
		if ownRules[right] == nil {
			t.Errorf("right %d of package ownreq is not in ownRules", right)
		}
	}
}
