package cli

import (
	"strings"
	"testing"
)

func TestServeWithController(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		first := b.server(append(strings.Fields("serve --data /a --listen 127.0.0.1:0 --namesrv-listen 127.0.0.1:0 --controller-listen 127.0.0.1:0"), smallSizes...)...)
		shown := strings.Join(strings.Fields(first.must(exitOK, "admin", "getBrokerConfig", "-b", first.at.Broker)), "")
		for _, want := range []string{"enableControllerMode=true", "minInSyncReplicas=2", "controllerAddr=" + first.at.Controller} {
			if !strings.Contains(shown, want) {
				t.Errorf("no %s in %s", want, shown)
			}
		}
		first.stop()
		if found := b.must(exitOK, "store", "verify", "/a"); strings.Contains(found, "leftover") {
			t.Error(found)
		}
		b.must(exitOK, "store", "repair", "/a", "--out", "/copy")
		if _, err := b.fs.Stat("/copy/controller/raft.state"); err != nil {
			t.Error(err)
		}
	})
}

func TestControllerCommand(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		c := b.server("controller", "--listen", "127.0.0.1:0", "--set", "controllerStorePath=/raft", "--bootstrap")
		if _, err := b.fs.Stat("/raft/raft.state"); err != nil || c.at.Controller == "" {
			t.Errorf("ready with %+v, %v", c.at, err)
		}
		if shown := b.must(exitOK, "admin", "getControllerConfig", "-a", c.at.Controller); !strings.Contains(strings.Join(strings.Fields(shown), ""), "controllerBootstrap=true") {
			t.Error(shown)
		}
		for _, flags := range []string{"--peers n0", "--peers n0-127.0.0.1:1 --id n1", "--listen 9878", "--set controllerType=jRaft"} {
			b.must(exitUsage, strings.Fields("controller "+flags)...)
		}
	})
}
