package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/grant"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

// A userRow is a user as some brokers have it. It has no password.
type userRow struct {
	Name    string   `json:"username"`
	Type    string   `json:"userType"`
	Status  string   `json:"userStatus"`
	Brokers []string `json:"brokers"`
}

// A policyRow is an entry of a policy as some brokers have it.
type policyRow struct {
	User     string   `json:"username"`
	Resource string   `json:"resource"`
	Actions  []string `json:"actions"`
	Decision string   `json:"decision"`
	Sources  []string `json:"sourceIps"`
	Type     string   `json:"policyType"`
	Brokers  []string `json:"brokers"`
}

// A realm is the brokers of one cluster, each of which has a copy of the users and policies.
type realm struct {
	Cluster  string
	clusters []string
	brokers  []admin.Broker
}

// link returns the address of the page of a user, or of all users if name is "".
func (r realm) link(name string) string {
	if name == "" {
		return "users?cluster=" + url.QueryEscape(r.Cluster)
	}
	return "user?" + url.Values{"cluster": {r.Cluster}, "name": {name}}.Encode()
}

// inRealm wraps a page about the cluster of the parameter "cluster", or the first one. It rejects the
// visit unless the user may send a request with the code.
func inRealm(code int32, page func(*visit, realm)) func(*visit) {
	return func(v *visit) {
		if !v.needAll(v.may(code, nil)) {
			return
		}
		all, err := v.admin.Brokers(v.ctx())
		var r realm
		for _, b := range all {
			r.clusters, r.Cluster = append(r.clusters, b.Cluster), cmp.Or(r.Cluster, v.Field("cluster"), b.Cluster)
			if b.Cluster == r.Cluster {
				r.brokers = append(r.brokers, b)
			}
		}
		r.clusters = slices.Compact(r.clusters)
		v.noteVanished(admin.NeedsAll, admin.Reach{Within: cmp.Or(r.Cluster, v.Field("cluster"))})
		if len(r.brokers) == 0 {
			err = cmp.Or(err, admin.NotFoundf("no broker of this cluster is registered"))
		}
		if v.needAll(err) {
			page(v, r)
		}
	}
}

// sameRows reads rows from the masters of r, and joins the rows that several have.
func sameRows[R any](r realm, brokersOf func(*R) *[]string, read func(addr string) ([]R, error)) (joined []R, err error) {
	all, err := admin.Gather(admin.Leaders(r.brokers), func(b admin.Broker) ([]R, error) {
		rows, err := read(b.Addr)
		for i := range rows {
			*brokersOf(&rows[i]) = []string{b.Name}
		}
		return rows, err
	})
	index := make(map[string]int)
	for _, row := range all {
		broker := (*brokersOf(&row))[0]
		*brokersOf(&row) = nil
		key := fmt.Sprintf("%#v", row)
		if _, ok := index[key]; !ok {
			index[key], joined = len(joined), append(joined, row)
		}
		brokers := brokersOf(&joined[index[key]])
		*brokers = append(*brokers, broker)
	}
	return joined, err
}

// userRows returns the user with a name, or all if name is "".
func (v *visit) userRows(r realm, name string) ([]userRow, error) {
	rows, err := sameRows(r, func(u *userRow) *[]string { return &u.Brokers }, func(addr string) (rows []userRow, err error) {
		users, err := admin.Users.Read(v.ctx(), v.admin, addr, nil, map[string]string{"filter": name})
		for _, u := range users {
			if name == "" || u.Name == name {
				rows = append(rows, userRow{Name: u.Name, Type: u.Type, Status: cmp.Or(u.Status, "enable")})
			}
		}
		return rows, err
	})
	return rows, cmp.Or(sortRows(rows, "username"), err)
}

// policyRows returns the entries of the user with a name, or of all if name is "".
func (v *visit) policyRows(r realm, name string) ([]policyRow, error) {
	rows, err := sameRows(r, func(p *policyRow) *[]string { return &p.Brokers }, func(addr string) (rows []policyRow, err error) {
		acls, err := admin.ACLs.Read(v.ctx(), v.admin, addr, nil, map[string]string{"subjectFilter": name})
		for _, acl := range acls {
			user := strings.TrimPrefix(acl.Subject, grant.SubjectOf(""))
			if name != "" && user != name {
				continue
			}
			for _, p := range acl.Policies {
				for _, e := range p.Entries {
					rows = append(rows, policyRow{user, e.Resource, append([]string{}, e.Actions...), e.Decision, append([]string{}, e.SourceIPs...), cmp.Or(p.Type, "Custom"), nil})
				}
			}
		}
		return rows, err
	})
	return rows, cmp.Or(sortRows(rows, "username,resource"), err)
}

// hasNoUsers reports whether all masters say that they do not authenticate the users of RocketMQ 5.
func (v *visit) hasNoUsers(r realm) bool {
	return !slices.ContainsFunc(admin.Leaders(r.brokers), func(b admin.Broker) bool {
		config, err := v.admin.Config(v.ctx(), b.Addr, remoting.ReqGetBrokerConfig)
		return err != nil || config["authenticationEnabled"] == "true"
	})
}

func (v *visit) users(r realm) {
	var policies []policyRow
	// A Java broker that has a store for users lets them be prepared before authentication is turned on.
	users, err := v.userRows(r, "")
	enabled := !admin.Failed(err) || !v.hasNoUsers(r)
	if enabled && v.need(err) {
		policies, err = v.policyRows(r, "")
		v.note(err)
	}
	v.render("users", "users", phrase.Of("Users"), data{
		"Cluster": r.Cluster, "Clusters": r.clusters, "Enabled": enabled,
		"Users":    tableOf(v, "", matching(v, users, func(u userRow) string { return u.Name })),
		"Policies": tableOf(v, "policies", matching(v, policies, func(p policyRow) string { return p.User + " " + p.Resource })),
	})
}

// namedUser returns the user of the parameter "name" and its policies, or fails the visit.
func (v *visit) namedUser(r realm) (copies []userRow, policies []policyRow, ok bool) {
	name := v.required("name")
	if !v.OK() {
		return nil, nil, false
	}
	copies, err := v.userRows(r, name)
	if !v.need(err) {
		return nil, nil, false
	}
	if len(copies) == 0 {
		v.fail(admin.NotFoundf("no broker has %q", name))
		return nil, nil, false
	}
	policies, err = v.policyRows(r, name)
	v.note(err)
	return copies, policies, true
}

func (v *visit) userPage(r realm) {
	if copies, policies, ok := v.namedUser(r); ok {
		isSuper := v.user.allows(access.ReqGetAccounts, nil) // only an administrator may send it
		v.render("user", "users", phrase.Verbatim(copies[0].Name), data{
			"Cluster": r.Cluster, "Name": copies[0].Name, "Copies": copies, "Policies": tableOf(v, "", policies),
			"mayChange": v.May("user-settings") && (isSuper || copies[0].Type != "Super"),
		})
	}
}
