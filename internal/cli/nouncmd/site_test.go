package nouncmd

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
)

func withTwoSites(t *testing.T, third string, test func(*rig, *admintest.Sites)) {
	synctest.Test(t, func(t *testing.T) {
		s := admintest.StartSites(t, third)
		test(&rig{t: t, connect: s.Connect}, s)
	})
}

// failsWith is refuses for a command whose output must match. Runs of white space count as one space.
func (r *rig) failsWith(line, text, pattern string) {
	r.t.Helper()
	if out := r.refuses(line, text); !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(out), " ")) {
		r.t.Errorf("%s:\n%swant %s", line, out, pattern)
	}
}

func TestSiteSwitch(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withTwoSites(t, "west", func(r *rig, s *admintest.Sites) {
		s.Start("east", "plain", "enableControllerMode=false", "siteName=")
		r.refuses("site status", "no broker has a siteName")
		s.Send("east", s.Start("east", "a"))
		s.Start("west", "a")
		s.Start("east", "b")
		r.both("site status", `(?s)a east \S+ west 0.0s connected\nb east \S+ none.*b: no standby: it has no member.*\nplain: no standby: these controllers do not know it\n.*not survive the loss of site west.\n$`,
			`(?s)"standby":"west","lagSeconds":0,"connected":true.*"wouldNotSurvive":\["west"\]`)
		r.refuses("site switch wset", "the sites are: east, west")
		r.refuses("site switch west -b a,x", `broker "x" is not known`)
		r.refuses("site switch west -c x", "no such broker")
		r.refuses("site status --controllers ,", "HOST:PORT")
		r.refuses("site promote west --force", "use switch")
		r.both("site switch west --dry-run", `b stays where it is: it has no member in site west\nplain stays.*\na can switch from east to west`, `"dryRun":true`)

		servertest.Stop(r.t, s.Start("west", "b"))
		r.refuses("site switch west", "b: too few brokers in site west")
		r.failsWith("site status", "not connected", `a east .* b east \S+ west \S+ not connected`)
		r.both("site switch west -b a --controllers 10.3.0.1:9878", `^a: site west is the primary site, and the master is 10.2`, `"changed":false`)
		r.noted("would not survive the loss of site west")
		r.prints("site switch east", `a: site east is the primary site, .*\nb: site east is the primary site already`)

		s.Start("west", "b", "asyncLearner=true")
		r.failsWith("site promote west -b b", "nothing was changed", "asyncLearner=true")
		s.Start("third", "c", "controllerAddr="+servertest.Controller(r.t, s.Hosts["third"]))
		r.refuses("site switch east --controllers 10.3.0.1:9878", "other controllers")
	})
}

func TestSitePromoteWhileTheHomeIsSilent(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withTwoSites(t, "third", func(r *rig, s *admintest.Sites) {
		s.Send("east", s.Start("east", "a"))
		s.Start("west", "a", "minInSyncReplicas=2")
		second := s.Options("west", "a", "listenPort=10911")
		servertest.Stop(r.t, s.StartWith(second))
		s.Silence("east")

		began := time.Now()
		r.failsWith("site promote west", "--force promotes", `a east 2000-\S+ \S+ 2000-.*10.2.0.1:10911 in site west is down.*minInSyncReplicas would block sends`)
		r.failsWith("site status", "not connected", `a east - west unknown no master .*last copied message 2000.*last contact 2000.*n0 east \S+ down`)
		r.failsWith("site status --json", "not connected", `"lagSeconds":null`)
		r.refuses("site switch west", "use promote")
		r.both("site promote west --force -b a", `(?s)a: site west is the primary site, .*these broadcast: none`, `"changed":false`)
		if each := time.Since(began) / 6; each > 7*time.Second {
			r.t.Errorf("a command takes %v, which is more than one timeout", each)
		}
		r.prints("site promote west --force", `^a: site west is the primary site already.*\n$`)
		r.failsWith("site status", "not connected", `a west \S+ east unknown not connected`)
	})
}

func TestCommandsWorkAfterAPromotion(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withTwoSites(t, "third", func(r *rig, s *admintest.Sites) {
		s.Credentials = access.Credentials{AccessKey: "root", SecretKey: "hush"}
		guarded := []string{
			"authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"hush"}`,
			`innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"between"}`,
		}
		master := s.Start("east", "a", guarded...)
		s.Start("east", "a", guarded...)
		s.Start("west", "a", guarded...)
		s.Send("east", master)
		r.prints("cluster status", `a standby 10.2\S+ up`)
		r.prints("group create G", "")
		_, err := client.NewConsumer(r.t.Context(), s.Connect(), client.ConsumerOptions{
			Group: "radio", Broadcast: true, Subscriptions: map[string]client.Expression{"T": {}},
			Handler: func(context.Context, message.Ext) (consumed client.Result) { return consumed },
		})
		if err != nil {
			r.t.Fatal(err)
		}
		time.Sleep(40 * time.Second)
		s.Silence("east")
		r.prints("site promote west --force", "these broadcast: radio\n")
		r.both("cluster forget-master a --json", `"wasAwaited":true`, `"wasAwaited":false`)
		r.refuses("cluster forget-master x", "not registered")
		r.prints("user create u", "created")
		r.noted("it copies the users when it reaches its master")
		r.refuses("user create u", "exists already")
		r.prints("user delete u", "deleted")
		for _, line := range []string{"topic create U", "topic update U --retention 1h", "group create H", "group seek G --topic T --to earliest", "topic list"} {
			r.prints(line, "")
		}
		time.Sleep(2 * time.Minute)
		r.prints("user create u", "created")
		for _, line := range []string{"group delete H", "topic delete U"} {
			r.refuses(line, "leave one that is lost out of --namesrv")
		}
		r.prints("cluster retire "+master.Addr(), "is retired") // the silent name server is on the same host
		r.refuses("group describe H", "not exist")
		r.refuses("topic describe U", "not exist")
	})
}
