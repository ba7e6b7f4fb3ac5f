package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestSiteNameReachesEveryServer(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, command := range []string{
		"serve --data /a --namesrv-listen 127.0.0.1:0 --controller-listen 127.0.0.1:0 " + strings.Join(smallSizes, " "),
		"broker --data /a --namesrv 127.0.0.1:9876 --set enableControllerMode=true --set controllerAddr=127.0.0.1:9878 " + strings.Join(smallSizes, " "),
		"controller --data /a",
		"namesrv --data /a --controller-listen 127.0.0.1:0",
	} {
		for _, how := range []string{"--set=siteName=east", "--config=" + writeFile(t, "site.conf", "siteName=east\r\n")} {
			inBubble(t, func(t *testing.T) {
				b := newBench(t)
				b.server("namesrv", "--controller", "--data", "/c")
				at := b.server(append(strings.Fields(command), "--listen", "127.0.0.1:0", how)...).at
				if at.Broker != "" {
					b.says(exitOK, "admin getBrokerConfig --json -b "+at.Broker, `"east"`)
				}
				if at.Controller != "" {
					b.says(exitOK, "admin getControllerConfig --json -a "+at.Controller, `"east"`)
				}
			})
		}
	}
}

func TestReaderSeesSitesAndMovesNone(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		withContexts(t)
		b := newBench(t)
		start := func(line string) *running {
			defer time.Sleep(15 * time.Second)
			return b.server(slices.Concat(strings.Fields(line+` --listen 127.0.0.1:0 --set minInSyncReplicas=1 --set allAckInSyncStateSet=true
				--set innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"between"}`), guarded, smallSizes)...)
		}
		east := start("serve --data /a --namesrv-listen 127.0.0.1:0 --controller-listen 127.0.0.1:0 --set siteName=east").at
		start("broker --data /b --set siteName=west --set enableControllerMode=true --set controllerAddr=" + east.Controller + " --namesrv " + east.NameServer)
		b.says(exitOK, "context add root --access-key root --secret-key hush -n "+east.NameServer)
		b.says(exitOK, "user create reader --password secret")
		const asReader = " --access-key reader --secret-key secret"
		b.says(exitFailed, "site status"+asReader)
		b.says(exitOK, "user allow reader --resource Cluster:* --actions get,list")
		time.Sleep(5 * time.Second)
		b.says(exitOK, "site status"+asReader, "0.0s", "!does not tell")
		b.says(exitFailed, "site switch west"+asReader, "reader")
		b.says(exitOK, "site switch west", "site west is the primary site, ")
	})
}
