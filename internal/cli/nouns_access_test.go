package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// startGuarded starts a server with access control, and makes its super user the current context.
func startGuarded(t *testing.T) *bench {
	withContexts(t)
	b := newBench(t)
	b.says(exitOK, "context add root --access-key root --secret-key hush -n "+b.serve(guarded...).at.NameServer)
	return b
}

func TestUsersGetWhatIsAllowed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := startGuarded(t)
		b.says(exitOK, "send Orders --body first")
		_, password, _ := strings.Cut(b.says(exitOK, "user create shop"), "password: ")
		password = strings.TrimSpace(password)
		send, receive := "send Orders --body x --access-key shop --secret-key "+password, "receive Orders --group g --from-earliest -n 1 --access-key shop --secret-key "+password
		b.says(exitFailed, "user create shop --password other", "exists already")
		b.says(exitFailed, send)
		b.says(exitOK, "user allow shop --topic Orders --actions pub", "allow pub")
		b.says(exitOK, "user allow shop --topic Orders --group g --actions sub", "allow pub,sub,get")
		b.says(exitOK, send)
		b.says(exitOK, receive)
		b.says(exitOK, "user deny shop --topic Orders --actions pub", "allow sub,get")
		b.says(exitFailed, send)
		b.says(exitOK, "user allow shop --topic Ord* --actions pub")
		b.says(exitOK, send)
		b.says(exitFailed, "user deny shop --topic Orders --actions pub", "Topic:Ord* allows", "--force")
		b.says(exitOK, "user deny shop --topic Orders --actions pub --force", "deny pub")
		b.says(exitFailed, send)
		b.says(exitOK, "users ls", "everything", "deny pub on Topic:Orders", "allow sub,get on Group:g", "!"+password, "!hush")
		b.says(exitOK, "user list --json", `"username":"shop"`, "!"+password, "!hush")
		b.says(exitUsage, "user allow shop --topic Orders --actions write", "none of pub")
		b.says(exitFound, "user allow nobody --topic Orders --actions pub", "no user")

		b.says(exitOK, "user update shop --super", "normal  super")
		b.says(exitOK, send)
		b.says(exitOK, "user update shop --enabled=false", "enabled  disabled", "!super")
		b.says(exitFailed, send)
		b.mustIn(exitOK, "fresh\r\n", "user", "update", "shop", "--enabled", "--password-stdin")
		b.says(exitOK, "send Orders --body x --access-key shop --secret-key fresh")
		b.says(exitOK, "user rm shop")
		b.says(exitFound, "user list shop")
	})
}

// A broker without topics still has users.
func TestUsersOfAVanishedBrokerAreMissed(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		withContexts(t)
		b := newBench(t)
		nameServer := b.serve(guarded...).at.NameServer
		b.says(exitOK, "context add root --access-key root --secret-key hush -n "+nameServer)
		b.server(slices.Concat([]string{
			"broker", "--namesrv", nameServer, "--listen", "127.0.0.1:0", "--data", "/other", "--set", "brokerName=other",
			"--set", `innerClientAuthenticationCredentials={"accessKey":"root","secretKey":"hush"}`,
		}, guarded, smallSizes)...).stop()
		b.says(exitFailed, "user list", "root", "broker other is not running")
		b.says(exitFailed, "user list alice", "broker other is not running")
		b.says(exitFailed, "admin listUser -c DefaultCluster", "root", "broker other is not running")
		b.says(exitOK, "topic list")
	})
}

func TestTheLastSuperUserStays(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := startGuarded(t)
		b.says(exitOK, "user create spare --super --password secret")
		b.says(exitOK, "user update spare --enabled=false")
		for _, line := range []string{"user delete root", "user update root --enabled=false", "user update root --super=false"} {
			b.says(exitFailed, line, "the last enabled super user on broker-a", "--force")
		}
		b.says(exitOK, "user update root --password hush")
		b.says(exitOK, "user update spare --enabled")
		b.says(exitOK, "user delete root")
		b.says(exitOK, "user delete spare --force --access-key spare --secret-key secret")
	})
}

// The operator has the rights that the manual names.
func TestRedeliveryNeedsRights(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := startGuarded(t)
		id := jsonLines[sendJSON](t, b.says(exitOK, "send Orders --body x --json"))[0].MsgID
		b.says(exitOK, "user create op --password secret")
		b.says(exitOK, "user allow op --resource Cluster:* --actions get")
		b.says(exitOK, "user allow op --topic Orders --group TOOLS_CONSUMER --actions sub")
		for group, how := range map[string]string{"pulls": "", "pops": "--pop"} {
			receive := "receive Orders --from-earliest --idle 5s --oneline --group " + group + " " + how
			redeliver := "message redeliver " + id + " --topic Orders --access-key op --secret-key secret --group " + group
			b.says(exitOK, receive)
			b.says(exitOK, "user allow op --actions get --group "+group)
			b.says(exitFailed, redeliver, "permission")
			b.says(exitFound, receive)
			b.says(exitOK, "user allow op --actions sub --group "+group)
			if how != "" {
				b.says(exitOK, "user allow op --actions sub,create --group pops_Orders")
			}
			b.says(exitOK, redeliver)
			if got := b.says(exitOK, receive); strings.Count(got, " x\n") != 1 {
				t.Errorf("%s got %q", group, got)
			}
		}
	})
}
