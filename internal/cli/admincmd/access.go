package admincmd

import (
	"context"

	"github.com/gantrymq/gantry/internal/admin"
)

// extFields are the fields of a request.
type extFields = map[string]string

// changeAccess sends a change to masters and slaves, since each keeps its own rules.
// done is mqadmin's text before the address.
func (s *session) changeAccess(ctx context.Context, where target, done string, c admin.AccessChange) error {
	return s.onBrokers(ctx, where, func(b admin.Broker) error {
		return s.Report(s.sendChange(ctx, b.Addr, c), object{"brokerAddr": b.Addr}, "%s %s success.\n", done, b.Addr)
	})
}

// sendChange sends a change to one server, and prints the server's warning if it has one.
func (s *session) sendChange(ctx context.Context, addr string, c admin.AccessChange) error {
	warning, err := s.ChangeAccess(ctx, addr, c)
	if warning != "" {
		s.Note("warning of %s: %s", addr, warning)
	}
	return err
}

// putRow creates or updates a row at the server at addr, and returns the former one, or nil.
func putRow[T any](ctx context.Context, s *session, t admin.AccessTable[T], addr string, row T) (old *T, err error) {
	c, old, err := t.Put(ctx, s.Admin, addr, row)
	if err != nil {
		return nil, err
	}
	return old, s.sendChange(ctx, addr, c)
}

// copyRows creates or updates rows at the broker to.
func copyRows[T any](ctx context.Context, s *session, t admin.AccessTable[T], rows []T, from, to string) error {
	return admin.Each(rows, func(row T) error {
		_, err := putRow(ctx, s, t, to, row)
		return s.Report(err, object{t.Field: t.Key(row), "from": from, "to": to}, "copy %s of %s from %s to %s success.\n", t.Noun, t.Key(row), from, to)
	})
}

func (f flags) fromAndTo() (from, to *string) {
	return f.address("f,fromBroker!", "the broker to read"), f.address("t,toBroker!", "the broker to change")
}

// passwordMask declares --show-passwords, and returns what hides a password without it.
// The server sends passwords to a super user, because copyUser of either tool needs them.
func (f flags) passwordMask() func(string) string {
	show := f.toggle("show-passwords", "print passwords instead of ******; only an administrator gets them")
	return func(password string) string {
		if *show || password == "" {
			return password
		}
		return "******"
	}
}
