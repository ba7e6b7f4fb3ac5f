package controller

import (
	"strings"
	"testing"
)

func TestPeers(t *testing.T) {
	for _, c := range []struct{ peers, self, want string }{
		{"", "", DefaultListen},
		{"n0-my-host:1", "", "my-host:1"},
		{" n0-a:1; n1-[::1]:2;", "n1", "[::1]:2"},
		{"n0-a:1;n1-b:1", "", "controllerDLegerSelfId is"},
		{"n0-a:1", "n1", "controllerDLegerSelfId is"},
		{"a:1", "", "is not ID-HOST:PORT"},
		{"n0-a:0", "", "is not ID-HOST:PORT"},
		{"n0-a:1,n1-b:1", "n0", "is not ID-HOST:PORT"},
		{"n0-a:1;n0-b:1", "n0", "repeats"},
		{"n0-a:1;n1-a:1", "n0", "repeats"},
	} {
		o := Options{Dir: "/d", Peers: c.peers, SelfID: c.self}
		if _, err := o.complete(); err == nil && o.Listen != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %q, %v", c, o.Listen, err)
		}
	}
}

func FuzzPeers(f *testing.F) {
	f.Add("n0-a:1;n1-[::1]:2")
	f.Fuzz(func(t *testing.T, text string) {
		peers, _ := parsePeers(text)
		for _, p := range peers {
			if !strings.Contains(text, p.id+"-"+p.addr) {
				t.Errorf("%+v is not in %q", p, text)
			}
		}
	})
}
