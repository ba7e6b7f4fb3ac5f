package console

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestStandbySites(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		s := admintest.StartSites(t, "third")
		master, standby := s.Start("east", "a"), s.Start("west", "a")
		s.Send("east", master)
		r := &rig{Console: must(New(Options{Client: client.Options{Network: s.Hosts["third"], NameServers: s.NameServers()}})), t: t, header: http.Header{}}
		r.Close()
		r.get("brokers").want(http.StatusOK, "Standby sites", "slave 2 standby", "a east west copying 0 s")
		p := r.get("broker?addr="+master.Addr()).want(http.StatusOK, "Standby sites", "slave standby", "would remain: 0")
		if found := p.all(`(not in sync|>Make master|action="[^"]*switch)`); len(found) > 0 {
			t.Errorf("the page has %q", found)
		}
		r.get("broker?addr="+standby.Addr()).want(http.StatusOK, "can be stopped now")

		s.Net.Partition(s.Hosts["east"], s.Hosts["west"])
		s.Send("east", master)
		time.Sleep(time.Minute)
		r.get("brokers").want(http.StatusOK, "west not copying 61 s")
		servertest.Stop(t, master)
		r = &rig{Console: must(New(Options{Client: client.Options{Network: s.Hosts["third"], NameServers: s.NameServers()[1:]}})), t: t, header: http.Header{"Accept-Language": {"zh"}}}
		r.Close()
		r.get("brokers").want(http.StatusOK, "备用站点", "west 复制已中断 未知")
	})
}
