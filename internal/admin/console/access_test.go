package console

import (
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

const rootPassword = "root-password"

// newGuardedRig returns a rig whose broker has users, and which signs as the super user.
func newGuardedRig(t testing.TB, opts Options) *rig {
	opts.Client.Credentials = access.OnBehalfOf("root", rootPassword)
	return newRig(t, opts, "authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"`+rootPassword+`"}`)
}

func TestUsersAndPolicies(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := newGuardedRig(t, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		stored := func() access.UserInfo { return *must(admin.Users.Get(t.Context(), r.admin, r.pair.Addr, "worker")) }
		const user = "name=worker&type=Normal&status=enable&password=+first-password"
		r.get("user-settings").submit("user-settings", user).want(200, "Create the user worker?", "!-password").confirmed(200, r.pair.Addr)
		if again := r.get("user-settings").submit("user-settings", user).want(409, "exists"); strings.Contains(again.Body.String(), "first-password") {
			t.Error("the form repeats the password")
		}
		r.get("user-settings?name=worker").submit("user-settings", "type=Normal&status=disable").want(200, "rejected from then on").confirmed(200)
		if got, want := stored(), (access.UserInfo{Name: "worker", Password: " first-password", Type: "Normal", Status: "disable"}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		r.get("user-settings?name=worker").submit("user-settings", "type=Super&status=enable&password=second-password").want(200, "may do everything").confirmed(200)
		if got := stored(); got.Password != "second-password" || got.Type != "Super" {
			t.Errorf("got %+v", got)
		}
		r.get("user-settings?name=worker").submit("user-settings", "type=Normal&status=enable").confirmed(200)

		form := r.get("policy?name=worker").want(200, "Pub send to a topic")
		form.submit("policy", "resource=Orders&action=Pub&decision=Allow").want(400, "Topic:Orders")
		form.submit("policy", "resource=Topic:Orders&decision=Allow").want(400, "actions")
		form.submit("policy", "resource=Topic:Orders&action=Pub&action=Sub&decision=Allow&sources=10.0.0.0/8").confirmed(200)
		form.submit("policy", "resource=Group:g&action=Sub&decision=Allow").confirmed(200)
		r.get("users").want(200, "root super user", "worker Topic:Orders Pub, Sub, Get allow 10.0.0.0/8 broker-a")
		form = r.get("policy?name=worker&resource=Topic:Orders")
		form.submit("policy", "resource=Topic:Orders&action=Get&decision=Deny").want(200, "Is removed", "Pub, Sub, Get allow", "Get deny").confirmed(200)
		form.submit("delete-policy", "").want(404)
		form.submit("delete-policy", "resource=Group:g").confirmed(200)
		r.get("user?name=worker").want(200, "Topic:Orders Get deny any", "!Group:g")

		for _, path := range []string{"users?", "user?name=worker&", "user-settings?name=worker&", "broker?q=auth&addr=" + r.pair.Addr + "&"} {
			for _, format := range []string{"", "format=json"} {
				if p := r.get(path + format).want(200); strings.Contains(p.Body.String(), "second-password") || strings.Contains(p.Body.String(), rootPassword) {
					t.Errorf("%s shows a password", p.path)
				}
			}
		}
		r.post("delete-user", "name=worker").want(200, "Topic:Orders").confirmed(200)
		r.get("users").want(200, "!worker")
		if strings.Contains(log.String(), "-password") || !strings.Contains(log.String(), "status disable") {
			t.Errorf("the log: %s", &log)
		}
	})
}

func TestSeveralEntriesForAResourceAreKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newGuardedRig(t, Options{})
		r.post("user-settings", "new=1&name=worker&type=Normal&status=enable&password=password").confirmed(200)
		const edit = "name=worker&type=Custom&action=Sub&action=Get&decision=Allow&resource="
		asked := r.post("policy", edit+"Topic:Orders").want(200)
		must(r.admin.ChangeAccess(t.Context(), r.pair.Addr, admin.ACLs.Create(access.ACLInfo{Subject: "User:worker", Policies: []access.PolicyInfo{{Entries: []access.EntryInfo{
			{Resource: "Topic:Orders", Actions: []string{"Pub"}, Decision: "Deny"}, {Resource: "Topic:Orders", Actions: []string{"Sub"}, Decision: "Allow"},
		}}}})))
		asked.confirmed(409, "changed or deleted since")
		form := r.get("policy?name=worker&resource=Topic:Orders").want(409, "several entries", "updateAcl", "Delete…")
		r.post("policy", edit+"Topic:Orders").want(409, "several entries")
		r.post("policy", edit+"topic:Orders").want(409, "several entries")
		r.post("policy", edit+"Topic:orders").confirmed(200)
		r.get("user?name=worker").want(200, "Topic:Orders Pub deny", "Topic:Orders Sub allow")
		form.submit("delete-policy", "resource=Topic:Orders").want(200, "Pub deny", "Sub allow").confirmed(200)
		r.post("policy", edit+"Topic:Orders").confirmed(200)
	})
}

func TestNamesOfUsersStayText(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newGuardedRig(t, Options{})
		user := strings.ReplaceAll(markup, "/", "")
		name := "name=" + url.QueryEscape(user)
		var pages []page
		for _, change := range [][2]string{
			{"user-settings", "&new=1&type=Normal&status=enable&password=password"},
			{"policy", "&type=Custom&decision=Allow&action=Pub&resource=Cluster:" + url.QueryEscape(markup)},
		} {
			asked := r.post(change[0], name+change[1]).want(200, user)
			pages = append(pages, asked, asked.confirmed(200))
		}
		r.get("users").want(200, "Cluster:"+markup)
		r.header.Set("Accept-Language", "zh")
		for _, p := range append(append(pages, r.crawl()...), r.post("delete-user", name).want(200, user)) {
			if strings.Contains(p.Body.String(), "<script") {
				t.Errorf("%s: %s", p.path, p.Body)
			}
		}
	})
}

func TestNoUserIsChangedWhileABrokerHasVanished(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newGuardedRig(t, Options{})
		must(0, r.pair.StartBroker(t, "broker-b").Shutdown(t.Context()))
		r.post("user-settings", "new=1&name=ann&type=Normal&status=enable&password=password").want(409, "broker broker-b is not running")
	})
}

func TestNoUserIsChangedIfABrokerHasVanishedSinceThePreview(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newGuardedRig(t, Options{})
		b := r.pair.StartBroker(t, "broker-b", "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"`+rootPassword+`"}`)
		r.added.Store(b.Addr(), true)
		asked := r.post("user-settings", "new=1&name=ann&type=Normal&status=enable&password=password").want(200)
		must(0, b.Shutdown(t.Context()))
		asked.confirmed(409, "broker broker-b is not running")
		if u := must(admin.Users.Get(t.Context(), r.admin, r.pair.Addr, "ann")); u != nil {
			t.Errorf("the other broker has got %+v", u)
		}
	})
}

func TestNewPolicyAddsToTheRightsOfAUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newGuardedRig(t, Options{})
		r.post("user-settings", "new=1&name=ann&type=Normal&status=enable&password=password").confirmed(200)
		form := r.get("policy?name=ann").want(200, "Pub send to a topic", "Allowing it also allows Get")
		form.submit("policy", "resource=Topic:Orders&action=Sub&decision=Allow").confirmed(200)
		form.submit("policy", "resource=topic:Orders&action=Pub&decision=Allow").confirmed(200)
		r.get("user?name=ann").want(200, "Topic:Orders Pub, Sub, Get allow")
		form.submit("policy", "resource=Topic:Orders&action=Sub&decision=Deny").confirmed(200)
		r.get("user?name=ann").want(200, "Topic:Orders Pub, Get allow")
		form.submit("policy", "resource=Topic:*&action=Pub&decision=Allow").confirmed(200)
		form.submit("policy", "resource=Topic:Orders&action=Pub&decision=Deny").want(409, "Topic:* allows", "!--force")
	})
}
