package cli

import (
	"strings"
	"testing"
)

// If one of these were ignored, the server would be open or run alone.
func TestIgnoredProtectionStopsTheStart(t *testing.T) {
	const root = `initAuthenticationUser={"username":"root","password":"hush"}`
	for _, tc := range []struct{ line, want, decision string }{
		{"enableACL=true", "did you mean aclEnable?", ""},
		{"authenticationEnable=true\n" + root, "did you mean authenticationEnabled?", ""},
		{"tls.server.mode=enforcing", "tls.server.certPath", ""},
		{root, "authenticationEnabled=true", "authenticationEnabled=false"},
		{"aclFile=acl.yml", "aclEnable=true", "aclEnable=false"},
		{"controllerAddr=127.0.0.1:1", "enableControllerMode=true", "enableControllerMode=false"},
		{"controllerDLegerPeers=n0-127.0.0.1:1", "enableControllerInNamesrv=true", "enableControllerInNamesrv=false"},
		{"haMasterAddress=127.0.0.1:1", "brokerRole=SLAVE", "brokerRole=ASYNC_MASTER"},
		{"dLegerPeers=n0-127.0.0.1:1", "a group of servers", "enableDLegerCommitLog=false"},
	} {
		conf := writeFile(t, "b.conf", tc.line)
		_, _, err := serveOptions(t, "--config", conf)
		if err == nil || err.(*exitError).code != exitUsage || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v; want %q", tc.line, err, tc.want)
		}
		if tc.decision == "" {
			continue
		}
		if _, _, err := serveOptions(t, "--config", conf, "--set", tc.decision); err != nil {
			t.Errorf("%s with %s: %v", tc.line, tc.decision, err)
		}
	}
}

func TestReplicasWithoutARoleAreWarnedOf(t *testing.T) {
	for role, warned := range map[string]bool{"": true, "SYNC_MASTER": false} {
		_, notes, err := serveOptions(t, "--set", "inSyncReplicas=2", "--set", "brokerRole="+role)
		if err != nil || strings.Contains(notes, "wait for no slave") != warned {
			t.Errorf("brokerRole=%s: %v, %q", role, err, notes)
		}
	}
}
