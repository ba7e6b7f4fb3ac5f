package server

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// startHome starts the process of a master in site east.
func startHome(t *testing.T, s *admintest.Sites, disk *memfs.FS) *Process {
	o := Options{Network: s.Hosts["east"], Broker: new(s.Options("east", "a", "listenPort=10911"))}
	o.HTTP.Listen, o.Broker.FS = "127.0.0.1:0", disk
	p := newProcess(t, o)
	must(t, p.Start(t.Context()))
	time.Sleep(20 * time.Second)
	return p
}

// metricsOfAHome returns the metrics of a master that has a standby.
func metricsOfAHome(t *testing.T) (families map[string]*dto.MetricFamily) {
	synctest.Test(t, func(t *testing.T) {
		s := admintest.StartSites(t, "third")
		p := startHome(t, s, memfs.New())
		s.Start("west", "a")
		families = scrape(t, p)
	})
	return families
}

func TestStandbyMetrics(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		s, disk := admintest.StartSites(t, "third"), memfs.New()
		p := startHome(t, s, disk)
		want := func(lag, connected, stopped float64) {
			t.Helper()
			families := scrape(t, p)
			for name, value := range map[string]float64{"standby_lag_seconds": lag, "standby_connected": connected, "replica_stopped": stopped, "replica_in_sync_slaves": 0} {
				if all := families["gantry_"+name].GetMetric(); len(all) != 1 || math.Round(all[0].GetGauge().GetValue()) != value {
					t.Errorf("%s is %v, want %v", name, all, value)
				}
			}
		}
		s.Start("west", "a")
		s.Start("west", "a")
		s.Send("east", p.Servers().Broker)
		want(0, 1, 0)
		s.Silence("west")
		s.Send("east", p.Servers().Broker)
		time.Sleep(time.Minute)
		want(61, 0, 1)
		must(t, p.Servers().Broker.Shutdown(t.Context()))
		p = startHome(t, s, disk)
		want(math.Inf(1), 0, 0)
	})
}
