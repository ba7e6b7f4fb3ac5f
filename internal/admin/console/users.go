package console

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

// Rights returns an error for a request that a user may not send. If the error has a method
// Report, the console calls it when it rejects the visitor, and not when it only leaves something out.
type Rights func(*remoting.Command) error

// Users are the accounts that may log in, by HTTP basic authentication. The zero
// value lets everybody in.
type Users struct {
	// Name and Password are the user from the settings, who has the server's own rights.
	Name, Password string
	// Login checks a user of access control. It is nil while that is off.
	Login func(name, password string, from netip.Addr) (Rights, error)
	// Refused, if set, is told why a visitor is not let in, unless Login has rejected them.
	Refused func(r *http.Request, why string)
}

// Any reports whether visitors have to log in.
func (u Users) Any() bool { return u.Name != "" || u.Login != nil }

type user struct {
	name, password string
	rights         Rights // nil: the server's own
}

// check applies the user's rights before a broker does. The broker sees the console's
// address, for which its white list and policies may allow more than for the visitor's.
func (u user) check(req *remoting.Command) error {
	// Where to find brokers is left to the name server, whose routes are open by default.
	if u.rights == nil || req.Code == remoting.ReqGetBrokerClusterInfo || req.Code == remoting.ReqGetRouteInfoByTopic {
		return nil
	}
	err := u.rights(req)
	if err == nil {
		return nil
	}
	if refusal, ok := err.(interface{ Report() }); ok {
		refusal.Report()
	}
	return notPermitted{remoting.Errorf(remoting.CodeNoPermission, "%v", err)}
}

// allows reports whether the user may send a request, without counting as a rejection.
func (u user) allows(code int32, h remoting.Header) bool {
	return u.permits(remoting.NewRequest(code, h))
}

// permits is allows for a request that is already made.
func (u user) permits(req *remoting.Command) bool { return u.rights == nil || u.rights(req) == nil }

// mayKnowTopic reports whether the user may see the state of a topic.
func (u user) mayKnowTopic(topic string) bool {
	return u.allows(remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: topic})
}

// mayKnowGroup reports whether the user may see the state of a group.
func (u user) mayKnowGroup(group string) bool {
	return u.allows(remoting.ReqGetConsumerConnectionList, &remoting.ConsumerGroupRequest{ConsumerGroup: group})
}

// mayList reports whether the user may read the cluster, and not just some topics and groups.
func (v *visit) mayList() bool { return v.user.allows(remoting.ReqGetBrokerRuntimeInfo, nil) }

// may checks the user's right to a request, so that a preview is rejected like its change.
func (v *visit) may(code int32, h remoting.Header) error {
	return v.user.check(remoting.NewRequest(code, h))
}

// identify returns the user of a request, or asks for one and returns false.
func (u Users) identify(w http.ResponseWriter, r *http.Request) (user, bool) {
	if !u.Any() {
		return user{}, true
	}
	name, password, given := r.BasicAuth()
	if u.IsOwn(name, password) {
		return user{name: name}, true
	}
	if from, err := netip.ParseAddrPort(r.RemoteAddr); err == nil && given && u.Login != nil {
		if rights, err := u.Login(name, password, from.Addr().Unmap()); err == nil {
			return user{name, password, rights}, true
		}
	} else if u.Refused != nil && given {
		u.Refused(r, "the name or the password is not that of consoleUser and consolePassword")
	} else if u.Refused != nil {
		u.Refused(r, "the request has no name and password")
	}
	askForLogin(w)
	turnAway(w, r, http.StatusUnauthorized, phrase.Of("This port needs a user and a password."))
	return user{}, false
}

// askForLogin makes a response with the status 401 a challenge.
func askForLogin(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", `Basic realm="Gantry", charset="UTF-8"`)
}

// Require restricts next to the users that may send a request with the code. It
// is only for access control, so Login must be set.
func (u Users) Require(code int32, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		visitor, ok := u.identify(w, r)
		if !ok {
			return
		}
		if err := visitor.check(remoting.NewRequest(code, nil)); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// sameSecret compares in a time that depends on neither content nor common length.
func sameSecret(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}

// IsLocalHost reports whether a Host header names this machine. A foreign site that
// points its own name at 127.0.0.1 could otherwise read the pages.
func IsLocalHost(header, own string) bool {
	host := (&url.URL{Host: header}).Hostname()
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsLoopback()
	}
	return strings.EqualFold(host, "localhost") || own != "" && strings.EqualFold(host, own)
}
