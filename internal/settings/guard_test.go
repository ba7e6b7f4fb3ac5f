package settings

import (
	"fmt"
	"strings"
	"testing"
)

func sourceOf(t *testing.T, text string) *Source {
	f, err := parseFile([]byte(text))
	must(t, err)
	return newSource("b.conf", f.values())
}

// If one of these lines were ignored, the server would be open or run alone.
func TestMissedSettings(t *testing.T) {
	for want, texts := range map[string][]string{
		protection: {
			"enableACL=true", "authenticationEnable=true", "athenticationEnabld=true", "authorisationEnabled=true", "ACL_ENABLE=1", "acl.enable=yes",
			"-Dtls.server.mode=enforcing", "tls.ciphers=hush", "sslEnabled=true", "TLSEnabled=true", "usessl=true", "useTLS=true", "tls.server.mode=enforcing",
			"export aclEnable=true", `"aclEnable": true,`, "secretKey=hush", "consoleUsr=op", "configBlakList=fileReservedTime", "enableAuth=${X}",
		},
		group: {
			"controllerDLedgerPeers=n0-a:1", "dLegerPeers=n0-a:1", "jRaftInitConf=a:1", "brokerRol=SYNC_MASTER", "enableControlerMode=true",
			"controllerAddress=a:1", "minInSyncReplica=2", "enableDLedgerCommitLog=true",
		},
		"": {
			"enableACL=false", "sslEnabled=", "brokerRol=ASYNC_MASTER", "aclEnable=true\nenableACL=true", "brokerRole=SLAVE",
			"enableDLegerCommitLog=false\ndLegerPeers=n0-a:1", "controllerDLegerPeers=n0-a:1\njRaftInitConf=a:1",
			"timerProgressLogIntervalMs=10", "oracleUrl=x", "ttlSeconds=1", "author=me", "fileReserveTime=1",
			"aclCacheMaxNum=1000", "authenticationStrategy=x", "authConfigPath=/x", "tls.client.certPath=/x",
		},
	} {
		for _, text := range texts {
			src := sourceOf(t, text)
			src.Take("aclEnable")
			err := src.Missed()
			if got := fmt.Sprint(err); (err == nil) != (want == "") || err != nil && !strings.Contains(got, "asks for "+want) || strings.Contains(got, "hush") {
				t.Errorf("%q: %v; want %q", text, err, want)
			}
		}
	}
}

func TestMissedVariables(t *testing.T) {
	t.Setenv("GANTRY_AUTH", "true")
	for pair, missed := range map[string]bool{
		"GANTRY_ENABLE_ACL=true": true, "GANTRY_TLS_REQUIRED=true": true, "GANTRY_INIT_AUTHENTICATON_USER_FILE=/x": true,
		"GANTRY_AUTH=true": false, "GANTRY_SECRET_KEY=x": false, "GANTRY_ENABLE_ACL=false": false,
	} {
		src := sourceOf(t, "aclEnable=${GANTRY_AUTH}")
		must(t, src.ReadEnvironment([]string{pair}))
		if err := src.Missed(); (err != nil) != missed {
			t.Errorf("%s: %v", pair, err)
		}
	}
}
