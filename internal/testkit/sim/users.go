package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/remoting"
)

var (
	// root is the administrator. The settings create it at every broker.
	root = access.Credentials{AccessKey: "root", SecretKey: "root-secret"}
	// worker is the user of producers and consumers. A new member has it only from the others.
	worker = access.Credentials{AccessKey: "worker", SecretKey: "worker-secret"}
)

const (
	serverCredentials = `innerClientAuthenticationCredentials={"accessKey":"servers","secretKey":"servers-secret"}`
	accessControl     = `authenticationEnabled=true authorizationEnabled=true
		initAuthenticationUser={"username":"root","password":"root-secret"} ` + serverCredentials
	usersOfBrokers = accessControl + " authenticationMetadataProvider=org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider"
)

// askOfUser sends a request about a user or its policies. body may be nil.
func (c *client) askOfUser(addr string, code int32, name string, body any) (err error) {
	req := remoting.NewRequest(code, nil)
	req.Ext.Set("username", name)
	req.Ext.Set("subject", "User:"+name)
	if req.Body, err = json.Marshal(body); err != nil {
		return err
	}
	return c.exchange(addr, req, nil)
}

func (c *client) putPolicy(addr, name, decision string, resources ...string) error {
	var policy access.PolicyInfo
	for _, r := range resources {
		policy.Entries = append(policy.Entries, access.EntryInfo{Resource: r, Actions: []string{"Pub", "Sub", "Get"}, Decision: decision})
	}
	return c.askOfUser(addr, access.ReqUpdateACL, name, access.ACLInfo{Policies: []access.PolicyInfo{policy}})
}

func (g *group) createWorker(addr string) error {
	if !g.plan.has(Users) {
		return nil
	}
	// The user may exist from an earlier attempt. If it does not exist, the policy is rejected.
	_ = g.operator.askOfUser(addr, access.ReqCreateUser, worker.AccessKey, access.UserInfo{Password: worker.SecretKey})
	return g.operator.putPolicy(addr, worker.AccessKey, "Allow", "Topic:*", "Group:*")
}

// changeUser creates or deletes a user, or changes its password or its policy.
func (g *group) changeUser(c *client, addr, name string, e entry) (what string, after entry, err error) {
	password := fmt.Sprint("secret-", rand.Uint32())
	switch lot := rand.IntN(6); {
	case e == entry{}:
		return "create", entry{kind: password}, c.askOfUser(addr, access.ReqCreateUser, name, access.UserInfo{Password: password})
	case lot == 0:
		return "delete", entry{}, c.askOfUser(addr, access.ReqDeleteUser, name, nil)
	case lot == 1:
		e.kind = password
		return "update", e, c.askOfUser(addr, access.ReqUpdateUser, name, access.UserInfo{Password: password})
	case lot == 2 && e.policy != "":
		e.policy = ""
		return "delete policy", e, c.askOfUser(addr, access.ReqDeleteACL, name, nil)
	}
	e.policy = []string{"Allow", "Deny"}[rand.IntN(2)]
	return "put policy", e, c.putPolicy(addr, name, e.policy, "Topic:"+faultsTopic)
}

// readUsers adds the users and policies of a broker to t.
func (g *group) readUsers(b *host, t *tables) error {
	if !g.plan.has(Users) {
		return nil
	}
	var users []access.UserInfo
	var acls []access.ACLInfo
	err := errors.Join(g.operator.ask(b.Addr, access.ReqListUsers, nil, "", &users), g.operator.ask(b.Addr, access.ReqListACLs, nil, "", &acls))
	t.users, t.policies = map[string]access.UserInfo{}, map[string][]access.PolicyInfo{}
	for _, u := range users {
		t.users[u.Name] = u
	}
	for _, acl := range acls {
		t.policies[acl.Subject] = acl.Policies
	}
	return err
}

func (t *tables) user(name string) entry {
	e := entry{kind: t.users[name].Password}
	for _, policy := range t.policies["User:"+name] {
		for _, rule := range policy.Entries {
			e.policy += rule.Decision
		}
	}
	return e
}

// Administrator returns the name and the password of the user who may do everything in a plan with users.
func Administrator() (name, password string) { return root.AccessKey, root.SecretKey }
