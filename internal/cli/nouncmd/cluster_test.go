package nouncmd

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/servertest"
)

// showsTrouble checks the output of a "cluster status" that finds something.
func (r *rig) showsTrouble(pattern string) {
	r.t.Helper()
	out := r.refuses("cluster status", "down or degraded")
	if !regexp.MustCompile(pattern).MatchString(regexp.MustCompile(` +`).ReplaceAllString(out, " ")) {
		r.t.Errorf("got\n%swant %s", out, pattern)
	}
	for line := range strings.Lines(out) {
		if len(line) > 101 {
			r.t.Errorf("too wide: %s", line)
		}
	}
}

func TestClusterStatusShowsBrokersThatDoNotRespond(t *testing.T) {
	withRig(t, func(r *rig) {
		r.both("cluster status", `(?s)name server \S+ up Gantry \(devel\) .*cluster DefaultCluster.*broker-a master \S+ up Gantry \(devel\) .*broker-b master \S+ up `, `"name":"broker-b".*"state":"up".*"release":"Gantry \(devel\)".*"inTps"`)
		r.Cut(r.B.Addr())
		r.showsTrouble(`(?s)broker-a master \S+ up.*broker-b master \S+ down .*cut off by the test`)
		r.prints("cluster status --broker broker-a", `broker-a master .*\n$`)
		r.Cut(r.NameServers()[0])
		if out := r.refuses("cluster status", "cut off"); !strings.Contains(out, "down") {
			t.Errorf("without a name server:\n%s", out)
		}
	})
}

func TestClusterStatusMissesAMaster(t *testing.T) {
	withRig(t, func(r *rig) {
		r.StartBroker("lonely", "brokerRole=SLAVE", "brokerId=1")
		r.showsTrouble(`(?s)lonely slave \S+ degraded.*lonely master - down.*it has no master`)
	})
}

func TestClusterStatusShowsControllersAndReplicas(t *testing.T) {
	withRig(t, func(r *rig) {
		controller := servertest.Controller(r.t, r.Network)
		r.StartBroker("pair", "enableControllerMode=true", "controllerAddr="+controller)
		slave := r.StartBroker("pair", "enableControllerMode=true", "controllerAddr="+controller)
		time.Sleep(20 * time.Second)
		r.prints("cluster status", `(?s)controller \S+ \S+ up Gantry \(devel\) leader.*pair master \S+ up.*pair slave \S+ up Gantry \(devel\)`)
		r.Must(slave.Shutdown(r.t.Context()))
		r.showsTrouble(`pair slave ` + slave.Addr() + ` down`)
		r.Cut(controller)
		r.showsTrouble(`controller ` + controller + ` down`)
	})
}
