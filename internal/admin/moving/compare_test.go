package moving

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/remoting"
)

func TestDefaultFlushModeOfJavaIsNoDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t)
		for _, java := range []string{c.A.Addr(), c.B.Addr()} { // first beside a Gantry broker, then without one
			c.Must(c.Do(t.Context(), java, remoting.ReqUpdateBrokerConfig, nil, []byte("flushDiskType=ASYNC_FLUSH")))
			c.Network = admintest.Hiding(c.Network, java, admintest.AsRocketMQ)
			reports, err := Cluster(t.Context(), admin.New(c.Connect()))
			c.Must(err)
			for _, f := range reports[0].Findings {
				if f.Feature == featureJoining && strings.Contains(fmt.Sprint(f), "flushDiskType") {
					t.Error(f)
				}
			}
			if Judge(reports...) != Yes || strings.Contains(fmt.Sprint(reports[0].Live), "flushDiskType") {
				t.Error(reports)
			}
		}
	})
}

func TestJavaBrokerIsComparedWithItsSuccessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t)
		c.Must(c.Do(t.Context(), c.A.Addr(), remoting.ReqUpdateBrokerConfig, nil, []byte("fileReservedTime=720")))
		c.Consume(true)
		time.Sleep(time.Second)
		for _, step := range []struct{ java, want string }{
			{c.A.Addr(), "fileReservedTime is 720 on broker-a, but 72 on broker-b"},
			{c.B.Addr(), "needs these settings [fileReservedTime=720]"},
		} {
			c.Network = admintest.Hiding(c.Network, step.java, admintest.AsRocketMQ)
			reports, err := Cluster(t.Context(), admin.New(c.Connect()))
			c.Must(err)
			if got := fmt.Sprint(reports[0].Findings); !strings.Contains(got, step.want) || !strings.Contains(got, "need a takeover instead [T]") {
				t.Errorf("want %s: %s", step.want, got)
			}
		}
	})
}
