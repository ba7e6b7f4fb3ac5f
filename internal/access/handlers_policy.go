package access

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// ACLInfo is the policies of a user in requests and answers.
type ACLInfo struct {
	Policies []PolicyInfo `json:"policies"`
	Subject  string       `json:"subject"` // User:NAME
}

// PolicyInfo is the Custom or the Default policy of a user.
type PolicyInfo struct {
	Entries []EntryInfo `json:"entries"`
	Type    string      `json:"policyType,omitempty"`
}

// EntryInfo allows or denies actions on a resource.
type EntryInfo struct {
	Actions   []string `json:"actions"`
	Decision  string   `json:"decision"`
	Resource  string   `json:"resource"`
	SourceIPs []string `json:"sourceIps,omitzero"`
}

func (info EntryInfo) entry() entry {
	e := entry{Resource: parseResource(info.Resource), Decision: decisionNames.number(info.Decision)}
	if len(info.SourceIPs) > 0 { // a tool sends back the empty list that it was given
		e.Environment.SourceIPs = info.SourceIPs
	}
	for _, name := range info.Actions {
		e.Actions = append(e.Actions, actionNames.number(name))
	}
	return e
}

// Check returns the error with which a server would reject the entry.
func (info EntryInfo) Check() error {
	e := info.entry()
	if err := e.compile(); err != nil {
		return err
	}
	return e.Resource.checkCanMatch()
}

// Canonical spells a resource as servers list it. It returns an invalid one as it is.
func Canonical(text string) string {
	if r := parseResource(text); r.validate() == nil {
		return r.String()
	}
	return text
}

func (e *entry) info() EntryInfo {
	info := EntryInfo{Resource: e.Resource.String(), Decision: decisionNames[e.Decision], SourceIPs: orEmpty(e.Environment.SourceIPs)}
	for _, number := range e.Actions {
		info.Actions = append(info.Actions, actionNames[number])
	}
	return info
}

// aclInfo returns the entries whose resource contains filter.
func (u *user) aclInfo(filter string) ACLInfo {
	acl := ACLInfo{Subject: subjectPrefix + u.Name}
	for typ, entries := range u.policies {
		p := PolicyInfo{Type: policyNames[typ]}
		for _, e := range entries {
			if info := e.info(); strings.Contains(info.Resource, filter) {
				p.Entries = append(p.Entries, info)
			}
		}
		if len(p.Entries) > 0 {
			acl.Policies = append(acl.Policies, p)
		}
	}
	return acl
}

// subject returns the user that the field subject names.
func (r request) subject(all users) (user, error) {
	text := r.cmd.Ext.Value("subject")
	typ, name, _ := strings.Cut(text, ":")
	if !strings.EqualFold(typ, "User") || isBlank(name) {
		return user{}, sentence("The subject must be of the form User:NAME.")
	}
	u, ok := all[name]
	if !ok {
		return u, sentence("The subject of " + shorten(text) + " is not exist.")
	}
	return u, nil
}

func policyType(name string) int { return policyNames.number(cmp.Or(name, policyNames[customPolicy])) }

// checkMayChange keeps an operator of the cluster from extending that role.
func (r request) checkMayChange(entries []entry) error {
	if !r.isSuper() && slices.ContainsFunc(entries, coversCluster) {
		return r.deny("Policies for * or Cluster can only be changed by a super user.")
	}
	return nil
}

func putACL(r request, all users) error {
	u, err := r.subject(all)
	if err != nil {
		return err
	}
	var acl ACLInfo
	if err := r.decodeBody(&acl); err != nil {
		return err
	}
	switch {
	case acl.Subject != "" && acl.Subject != r.cmd.Ext.Value("subject"):
		return sentence("The subject in the body differs from the field subject.")
	case len(acl.Policies) == 0:
		return sentence("The policies is empty.")
	}
	byType := make(map[int][]entry)
	for _, p := range acl.Policies {
		if len(p.Entries) == 0 {
			return sentence("The policy entries is empty.")
		}
		typ := policyType(p.Type)
		for _, info := range p.Entries {
			if err := info.Check(); err != nil {
				return err
			}
			byType[typ] = append(byType[typ], info.entry())
		}
	}
	change := u.policies.put
	if len(u.policies.entries()) == 0 { // as in Java, so that copyAcl loses no entry
		change = u.policies.add
	}
	for typ, entries := range byType {
		if err := cmp.Or(change(typ, entries...), r.checkMayChange(entries)); err != nil {
			return err
		}
	}
	all[u.Name] = u
	return nil
}

// deleteACL removes the entry for a resource, or without a resource all policies.
func deleteACL(r request, all users) error {
	u, err := r.subject(all)
	if err != nil {
		return err
	}
	removed := u.policies.entries()
	switch text, typ := r.cmd.Ext.Value("resource"), policyType(r.cmd.Ext.Value("policyType")); {
	case len(removed) == 0:
		return repeated{"The acl is not exist."}
	case !policyNames.has(typ):
		return errPolicyType
	case isBlank(text):
		u.policies = policies{}
	default:
		gone := parseResource(text)
		if err := gone.validate(); err != nil {
			return err
		}
		removed = []entry{{Resource: gone}}
		u.policies[typ] = slices.DeleteFunc(slices.Clone(u.policies[typ]), func(e entry) bool { return e.Resource == gone })
	}
	all[u.Name] = u
	return r.checkMayChange(removed)
}

func (c *Control) getACL(r request) (*remoting.Command, error) {
	u, err := r.subject(c.rules.Load().users)
	if err != nil {
		return nil, asAnswer(err)
	}
	if acl := u.aclInfo(""); len(acl.Policies) > 0 {
		return jsonResponse(acl)
	}
	return handler.Success(), nil
}

func (c *Control) listACLs(r request) (*remoting.Command, error) {
	var list []ACLInfo
	for _, u := range c.rules.Load().users.sorted() {
		acl := u.aclInfo(r.cmd.Ext.Value("resourceFilter"))
		if len(acl.Policies) > 0 && strings.Contains(acl.Subject, r.cmd.Ext.Value("subjectFilter")) {
			list = append(list, acl)
		}
	}
	return jsonResponse(orEmpty(list))
}
