package admincmd

import (
	"context"
	"strings"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
)

const aclExample = "-c DefaultCluster -s User:worker -r 'Topic:Ord*,Group:billing' -a Sub,Get -d Allow"

var policyVerbs = []verb{
	{"createAcl", "Allow or deny a user actions on resources", aclExample, putACL(admin.ACLs.Create, "create acl to")},
	{"updateAcl", "Replace a user's entries for resources", aclExample, putACL(admin.ACLs.Update, "update acl to")},
	{"deleteAcl", "Delete a user's entries for resources, or all", "-c DefaultCluster -s User:worker -r Group:billing", deleteACL},
	{"getAcl", "Show the policies of a user", "-c DefaultCluster -s User:worker", getACL},
	{"listAcl", "List policies", "-c DefaultCluster -r Orders", listACL},
	{"copyAcl", "Copy policies from one broker to another\nTheir users must exist there.", "-f 127.0.0.1:10911 -t 127.0.0.1:20911", copyACL},
}

func (f flags) subject() *string { return f.name("s,subject!", "the user, as User:NAME") }

func putACL(change func(access.ACLInfo) admin.AccessChange, done string) func(flags) action {
	return func(f flags) action {
		var (
			where, subject = f.target(), f.subject()
			resources      = f.list("r,resources!", "such as Topic:Orders, Group:bill*, Cluster:* or *")
			actions        = f.list("a,actions!", "All, Pub, Sub, Create, Update, Delete, Get or List")
			decision       = f.choice("d,decision!", "what the entries do", "Allow", "Deny")
			sources        = f.list("i,sourceIp", "addresses or networks that the entries apply to (default: all)")
		)
		return func(ctx context.Context, s *session) error {
			var p access.PolicyInfo
			for _, r := range *resources {
				p.Entries = append(p.Entries, access.EntryInfo{Resource: r, Actions: *actions, Decision: *decision, SourceIPs: *sources})
			}
			acl := access.ACLInfo{Subject: *subject, Policies: []access.PolicyInfo{p}}
			return s.changeAccess(ctx, where, done, change(acl))
		}
	}
}

func deleteACL(f flags) action {
	where, subject, resources := f.target(), f.subject(), f.list("r,resources", "the resources (default: all)")
	return func(ctx context.Context, s *session) error {
		remove := func(resource string) error {
			return s.changeAccess(ctx, where, "delete acl to", admin.DeletePolicyEntry(*subject, "", resource))
		}
		if len(*resources) == 0 {
			return remove("")
		}
		return admin.Each(*resources, remove)
	}
}

func getACL(f flags) action {
	where, subject := f.target(), f.subject()
	return func(ctx context.Context, s *session) error { return s.showACLs(ctx, where, []string{*subject}, nil) }
}

func listACL(f flags) action {
	where, subject, resource := f.target(), f.text("s,subject", "a part of the subject"), f.text("r,resource", "a part of the resource")
	return func(ctx context.Context, s *session) error {
		return s.showACLs(ctx, where, nil, extFields{"subjectFilter": *subject, "resourceFilter": *resource})
	}
}

const aclFormat = "%-16s  %-10s  %-22s  %-20s  %-24s  %-10s\n"

func (s *session) showACLs(ctx context.Context, where target, subjects []string, filters extFields) error {
	return s.onMasters(ctx, where, func(b admin.Broker) error {
		acls, err := admin.ACLs.Read(ctx, s.Admin, b.Addr, subjects, filters)
		if len(acls) > 0 {
			s.Text(aclFormat, "#Subject", "#PolicyType", "#Resource", "#Actions", "#SourceIp", "#Decision")
		}
		for _, acl := range acls {
			s.showACL(b.Addr, acl)
		}
		return err
	})
}

func (s *session) showACL(addr string, acl access.ACLInfo) {
	s.Object(object{"brokerAddr": addr, "subject": acl.Subject, "policies": acl.Policies})
	for _, p := range acl.Policies {
		for _, e := range p.Entries {
			s.Text(aclFormat, acl.Subject, p.Type, e.Resource, listOr(e.Actions, "null"), listOr(e.SourceIPs, "null"), e.Decision)
		}
	}
}

// listOr formats a list as Java does, and a nil one as absent.
func listOr(list []string, absent string) string {
	if list == nil {
		return absent
	}
	return "[" + strings.Join(list, ", ") + "]"
}

func copyACL(f flags) action {
	from, to := f.fromAndTo()
	subjects := f.list("s,subjects", "the users, as User:NAME (default: all)")
	return func(ctx context.Context, s *session) error {
		acls, err := admin.ACLs.Read(ctx, s.Admin, *from, *subjects, nil)
		if err != nil {
			return err
		}
		return copyRows(ctx, s, admin.ACLs, acls, *from, *to)
	}
}
