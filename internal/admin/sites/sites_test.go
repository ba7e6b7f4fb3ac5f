package sites

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/remoting"
)

const timeout = 3 * time.Second

// A fakeCluster has a controller and a broker in each of the sites east and west. East is the home.
type fakeCluster struct {
	mu     sync.Mutex
	leader string // a site, or ""
	lost   string // the site whose servers are silent
	group  sitewire.Group
	// onSwitch serves the nth request to switch. It holds mu.
	onSwitch func(n int) error
	switches int
}

func newFakeCluster() *fakeCluster {
	members := admin.Map(healthyGroup().Members, func(m Member) sitewire.Member { return m.Member })
	return &fakeCluster{leader: "east", group: sitewire.Group{Name: "broker-a", Home: "east", Master: 1, Members: members}}
}

func (c *fakeCluster) env() Env { return Env{Invoke: c.invoke, Timeout: timeout} }

func (c *fakeCluster) invoke(ctx context.Context, addr string, req *remoting.Command) (*remoting.Command, error) {
	site, _, _ := strings.Cut(addr, ":")
	if site == c.lost {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch req.Code {
	case ownreq.GetSites.Code:
		return ownreq.Respond(ownreq.GetSites, sitewire.View{
			ID: site, Site: site, IsLeader: site == c.leader, Groups: []sitewire.Group{c.group},
			Controllers: []sitewire.Controller{{ID: "east", Addr: "east:9878", Site: "east"}, {ID: "west", Addr: "west:9878", Site: "west"}},
		}, nil)
	case ownreq.GetSiteReport.Code:
		report := *healthyGroup().At(site)[0].Report
		report.IsMaster = site == c.group.Home
		return ownreq.Respond(ownreq.GetSiteReport, report, nil)
	case ownreq.SwitchSite.Code:
		c.switches++
		return ownreq.Respond(ownreq.SwitchSite, ownreq.None{}, c.onSwitch(c.switches))
	}
	return nil, errors.New("unexpected request")
}

// after changes the cluster when some time has passed.
func (c *fakeCluster) after(d time.Duration, change func()) {
	time.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		change()
	})
}

func (c *fakeCluster) read(t *testing.T) Status {
	t.Helper()
	s, err := Read(t.Context(), c.env(), []string{"west:9878"})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (c *fakeCluster) switchToWest(t *testing.T) (master string, err error) {
	s := c.read(t)
	return Switch(t.Context(), c.env(), s, s.Groups[0], "west")
}

func TestReadFindsTheLeaderThroughAnotherController(t *testing.T) {
	if leader, err := newFakeCluster().read(t).Leader(); leader != "east:9878" || err != nil {
		t.Errorf("got %q, %v", leader, err)
	}
}

func TestReadShowsALostSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster()
		c.lost, c.group.Members[0].IsHeard = "east", false
		began := time.Now()
		s := c.read(t)
		if took := time.Since(began); took != timeout {
			t.Errorf("it took %v, want one timeout", took)
		}
		members := s.Groups[0].Members
		if s.Controllers[0].Responds || !s.Controllers[1].Responds || members[0].Report != nil || members[1].Report == nil {
			t.Errorf("got %+v", s)
		}
		if _, err := Promote(t.Context(), c.env(), s, s.Groups[0], "west"); !errors.Is(err, admin.ErrNoLeader) {
			t.Errorf("a promotion without a leader: got %v", err)
		}
	})
}

func TestSwitchEndsWhenTheOldSiteHasLeftTheInSyncSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster()
		c.onSwitch = func(n int) error {
			if n == 1 {
				return remoting.Errorf(remoting.CodeNotLeader, "not the leader")
			}
			c.group.Home, c.group.Master, c.leader = "west", 2, "west"
			c.after(5*time.Second, func() { c.group.Members[0].IsInSync = false })
			return nil
		}
		began := time.Now()
		master, err := c.switchToWest(t)
		if took := time.Since(began); master != "west:10911" || err != nil || c.switches != 2 || took < 5*time.Second {
			t.Errorf("got %q, %v after %v and %d requests", master, err, took, c.switches)
		}
	})
}

func TestFailedSwitchIsNotRepeated(t *testing.T) {
	for want, serve := range map[string]func(*fakeCluster) error{
		"not allowed": func(*fakeCluster) error { return remoting.Errorf(remoting.CodeNoPermission, "not allowed") },
		"site east has taken over again": func(c *fakeCluster) error {
			c.group.Home, c.group.Master = "west", 2
			c.after(time.Second, func() { c.group.Home, c.group.Master = "east", 1 })
			return nil
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster()
			c.onSwitch = func(int) error { return serve(c) }
			_, err := c.switchToWest(t)
			wantRefusal(t, "switch", err, want)
			if c.switches != 1 {
				t.Errorf("%s: %d requests", want, c.switches)
			}
		})
	}
}
