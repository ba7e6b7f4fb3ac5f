package doctor

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
)

func TestOpenPorts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wide := []string{"bindAddress=0.0.0.0", "brokerIP1=127.0.0.1"}
		r := newRig(t, wide...)
		r.expect(r.examine(nil), OpenPorts, "Broker broker-a", "neither authenticationEnabled nor aclEnable")

		r = newRig(t)
		r.startBroker("broker-b", func(o *broker.Options) { o.GRPCListen = "0.0.0.0:18081" })
		r.expect(r.examine(nil), OpenPorts, "Broker broker-b", ":18081")

		r = newRig(t)
		r.startBroker("broker-b", nil, append(wide, "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`)...)
		r.Admin = admin.New(r.connect(client.Options{Credentials: client.Credentials{AccessKey: "root", SecretKey: "12345678"}}))
		r.expectHealthy(r.examine(nil))
	})
}
