package rosterwire

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func FuzzDecode(f *testing.F) {
	f.Add((&Roster{Now: 5, Brokers: []Broker{{Name: "a", Members: []Member{{Addr: "h:1", Gone: Stopped}}}, {Name: "empty"}}}).Encode())
	f.Add(`{"brokers":7}`)
	f.Fuzz(func(t *testing.T, text string) {
		r, err := Decode(text)
		if err != nil || r == nil {
			return
		}
		for _, b := range r.Brokers {
			if len(b.Members) == 0 {
				t.Errorf("%q has no member", b.Name)
			}
		}
	})
}

func FuzzRetirement(f *testing.F) {
	f.Add("a", "h:1", "2")
	f.Add("a", "", "-1")
	f.Add("", "", "")
	f.Fuzz(func(t *testing.T, name, addr, members string) {
		var ext remoting.Fields
		ext.Set(fieldBroker, name)
		ext.Set(fieldAddr, addr)
		if members != "" {
			ext.Set(fieldMembers, members)
		}
		var r, again Retirement
		if r.Decode(&remoting.Command{Ext: ext}) != nil {
			return
		}
		req := new(remoting.Command)
		r.Encode(req)
		if err := again.Decode(req); err != nil || again != r || r.Broker == "" || r.Members < 0 {
			t.Errorf("%+v becomes %+v, %v", r, again, err)
		}
	})
}
