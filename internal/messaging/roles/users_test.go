package roles

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/remoting"
)

func TestWhereAChangeOfUsersIsMade(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(master, m *member)
		want    string
	}{
		"a master":                       {func(_, m *member) { m.promote() }, "at the master"},
		"a new slave":                    {func(_, _ *member) {}, "here"},
		"a new slave under a controller": {func(_, m *member) { m.Controlled = true }, "refused"},
		"a slave with a log and without a master": {func(master, m *member) { m.copyLog(master) }, "refused"},
		"a slave whose master gives out no users": {func(master, m *member) {
			m.copyLog(master)
			m.copyAll(m.ExactMirror(master.peer()))
		}, "here"},
		"a slave with the users of its master": {func(master, m *member) {
			m.check(m.ExactMirror(master.peer()).(*exactMirror).copyUsers([]byte("sealed"), ""))
		}, "forwarded to peer"},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, func(master, m *member) {
				master.check(master.put("T", 1))
				var got string
				m.Access = new(access.Control)
				m.Forward = func(_ context.Context, to string, _ netip.Addr, _ *remoting.Command) (*remoting.Command, error) {
					got = "forwarded to " + to
					return remoting.NewResponse(remoting.CodeSuccess, ""), nil
				}
				c.prepare(master, m)
				err := m.ChangeUsers(m.t.Context(), netip.Addr{}, nil, func(atMaster bool) error {
					got = map[bool]string{true: "at the master", false: "here"}[atMaster]
					return nil
				})
				if errors.Is(err, errUsersAtMaster) {
					got, err = got+"refused", nil
				}
				if got != c.want || err != nil {
					m.t.Errorf("the change is %q, %v, want %q", got, err, c.want)
				}
			})
		})
	}
}
