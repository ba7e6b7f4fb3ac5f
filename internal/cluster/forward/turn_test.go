package forward

import (
	"slices"
	"testing"
	"time"
)

func TestOrderOutlastsASwitch(t *testing.T) {
	for name, next := range map[string]func(*group) *member{
		"to another member": func(g *group) *member {
			g.b.follow(g.c.addr, 2)
			return g.c
		},
		"to this member": func(g *group) *member { return g.b },
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, func(t *testing.T, g *group) {
				g.a.pause(1)
				calls, want := g.beginNumbers(100)
				time.Sleep(time.Second) // they wait at a, which then rejects them
				master := next(g)
				master.lead(2)
				g.a.follow(master.addr, 2)
				calls, want = append(calls, g.begin(reqStore, "later")), append(want, "later")
				for _, call := range calls {
					g.want(call, master.name)
				}
				if got := master.bodies(); !slices.Equal(got, want) || len(g.a.requests()) > 0 {
					t.Errorf("the new master has %v, and the old one %v", got, g.a.bodies())
				}
			})
		})
	}
}

func TestRequestsDoNotWaitForEachOthersResponses(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		const delay = 10 * time.Millisecond
		g.net.Delay(g.b.host, g.a.host, delay)
		calls, want := g.beginNumbers(100)
		if took := g.want(calls[99], "a"); took > 10*delay || !slices.Equal(g.a.bodies(), want) {
			t.Errorf("after %v the master has %v", took, g.a.bodies())
		}
	})
}

func TestWaitingRequestsOfAClientAreBounded(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		const most = maxPending / minCost
		g.a.hangs.Store(true)
		g.beginNumbers(most + 10)
		time.Sleep(time.Second)
		if n := len(g.a.requests()); n != most {
			t.Errorf("%d requests are on their way, want %d", n, most)
		}
		time.Sleep(responseTimeout)
		if n := len(g.a.requests()); n != most+10 {
			t.Errorf("after those have ended, the master has %d, want %d", n, most+10)
		}
	})
}
