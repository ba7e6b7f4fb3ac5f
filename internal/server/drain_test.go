package server

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/namesrv"
)

func TestDrainNamesTheServersInItsProcess(t *testing.T) {
	withSite(t, func(s *site) {
		const controllerAddr = "10.0.0.1:9878"
		t := s.t
		o := s.brokerOptions("10.0.0.1", "broker-a")
		o.NameServer = &namesrv.Options{Listen: namesAddr, Dir: "/names", FS: memfs.New()}
		o.Controller = &controller.Options{Listen: controllerAddr, Dir: "/controller", FS: memfs.New()}
		o.Relay = &RelayOptions{Listen: "10.0.0.1:8080"}
		s.start("10.0.0.1", o)
		s.startBroker("10.0.0.3", "broker-b", "enableControllerMode=true", "controllerAddr="+controllerAddr)
		time.Sleep(20 * time.Second)
		a := admin.New(s.client("10.0.0.9", access.Credentials{}))
		look := func(force bool, want string) {
			t.Helper()
			d, err := drain.Look(t.Context(), drain.EnvOf(a), "broker-a", force)
			s.must(err)
			items := admin.Map(d.Items, func(i drain.Item) string { return i.What.String() + map[bool]string{true: " !"}[i.Blocks] })
			if got := strings.Join(items, ", "); got != want || d.Done != !strings.Contains(want, "!") {
				t.Errorf("done: %v, %v\n got %s\nwant %s", d.Done, d.Unknown, got, want)
			}
		}
		_, err := drain.Start(t.Context(), drain.EnvOf(a), "broker-a", false)
		s.must(err)
		time.Sleep(41 * time.Second)
		look(false, "name server !, controller !, relay !")
		look(true, "name server, controller, relay")

		o = s.brokerOptions("10.0.0.4", "broker-c")
		o.Relay = &RelayOptions{Listen: "10.0.0.4:8080"}
		s.start("10.0.0.4", o)
		look(false, "name server !, controller !, relay")
	})
}
