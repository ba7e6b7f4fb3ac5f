package broker

import (
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/namesrv"
)

func TestServersWithoutAnAddressServeOnlyTheirMachine(t *testing.T) {
	withoutAddress := NewConfig()
	withoutAddress.BindAddress = ""
	for name, config := range map[string]Config{
		"zero":          {},
		"empty address": withoutAddress,
		"literal":       {ClusterName: "c", BrokerName: "b", Advertise: "10.0.0.1", ListenPort: 10911},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := memnet.New()
				own, other := network.Host("10.0.0.1"), network.Host("10.0.0.2")
				names, err := namesrv.Start(t.Context(), namesrv.Options{Network: own})
				if err != nil {
					t.Fatal(err)
				}
				defer names.Shutdown(t.Context())
				opts := smallOptions(own)
				opts.Config = config
				b, err := Start(t.Context(), opts)
				if err != nil {
					t.Fatal(err)
				}
				defer stopBroker(t, b)
				for _, port := range []int{9876, 10911, 10909, 8081, b.haPort} {
					conn, err := own.Dial(t.Context(), "tcp", "127.0.0.1:"+strconv.Itoa(port))
					if err != nil {
						t.Fatal(err)
					}
					conn.Close()
					if conn, err := other.Dial(t.Context(), "tcp", "10.0.0.1:"+strconv.Itoa(port)); err == nil {
						conn.Close()
						t.Errorf("another machine reaches port %d", port)
					}
				}
			})
		})
	}
}
