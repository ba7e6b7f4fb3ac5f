//go:build interop

package differ

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/remoting"
)

// A variant is a recorded request with some variations.
type variant struct {
	family     *family
	recorded   *request
	variations []variation
}

func (v variant) String() string {
	header := v.recorded.header
	return fmt.Sprintf("%s of %s %s %q", v.family.name, header.member("language").text, header.member("version").text, v.variations)
}

// An outcome is what a broker has made of a variant.
type outcome struct {
	accepted bool
	response *remoting.Command // nil if the broker was silent or closed the connection
	status   string            // the response code, or why there is none
	answer   string
	state    string
	sent     *request
}

func (o outcome) sameEffect(p outcome) bool {
	return o.accepted == p.accepted && o.answer == p.answer && o.state == p.state
}

func (o outcome) String() string {
	return fmt.Sprintf("%s | %.700s | %.700s", o.status, o.answer, o.state)
}

// setStage prepares the broker for a variant, and binds a copy of the recorded request to it.
func (b *Broker) setStage(v variant) *stage {
	b.trials++
	sc, addr := v.family.scene, b.Addr
	if sc.namesrv {
		addr = b.Namesrv
	}
	client, err := dial(addr)
	if err != nil {
		b.fail("%w", err)
		return nil
	}
	r := v.recorded.clone()
	s := &stage{Broker: b, client: client, request: r, name: fmt.Sprintf("%s%06d", unique, b.trials), cleanUp: func() {}}
	r.bind(inTopic, topicNames...)
	r.bind(s.name, groupNames...)
	r.bind(clientID, "clientID", "clientId")
	r.bind(1, "queueId", "e")
	if sc.prepare != nil {
		sc.prepare(s, r)
	}
	return s
}

func (s *stage) clear() {
	s.client.Close()
	s.cleanUp()
}

// bound returns the request of v as a broker gets it before any variation.
func (b *Broker) bound(v variant) *request {
	s := b.setStage(v)
	if s == nil {
		return v.recorded
	}
	defer s.clear()
	return s.request
}

// try sends a variant as a user, and takes no response within patience for silence.
func (b *Broker) try(v variant, user access.Credentials, patience time.Duration) (o outcome) {
	s, sc := b.setStage(v), v.family.scene
	if s == nil {
		return o
	}
	defer s.clear()
	for _, variation := range v.variations {
		variation.apply(s.request)
	}
	resp, err := s.client.exchange(s.request.frame(user), patience)
	switch o.sent = s.request; {
	case errors.Is(err, os.ErrDeadlineExceeded):
		o.status = "silent"
	case err != nil:
		o.status = "closed"
	default:
		o.response, o.status = resp, fmt.Sprintf("code %d %.150q", resp.Code, resp.Remark)
		o.accepted = resp.Code == 0 || slices.Contains(sc.accepting, resp.Code)
	}
	if o.accepted {
		o.answer = fmt.Sprintf("%d, same opaque: %t, ", resp.Code, resp.Opaque == opaque)
		if sc.answer != nil {
			o.answer += strings.ReplaceAll(sc.answer(s, resp), s.name, unique)
		}
	}
	if sc.state != nil {
		o.state = strings.ReplaceAll(sc.state(s), s.name, unique)
	}
	return o
}

// unsupported makes a request that no broker knows, whose outcome is the state without a request.
var unsupported = change{"unsupported", nil, becomes(literal, "9999")}.at("header.code")

// singles returns the recorded requests of f as they are, and each variation on the first that has a place for it.
func (b *Broker) singles(f *family, more func(*request) []variation) (all []variant) {
	seen := map[string]bool{}
	for _, recorded := range f.requests {
		plain := variant{family: f, recorded: recorded}
		all = append(all, plain)
		r := b.bound(plain)
		for _, v := range append(variationsOf(r, f.scene.withHeader), more(r)...) {
			if changed := r.clone(); !seen[v.String()] {
				v.apply(changed)
				if seen[v.String()] = !slices.Equal(changed.encode(), r.encode()); seen[v.String()] {
					all = append(all, variant{f, recorded, []variation{v}})
				}
			}
		}
	}
	return all
}

func (v variation) conflictsWith(w variation) bool {
	return v.path == w.path || v.how == overridden && w.how == reversed || v.how == reversed && w.how == overridden
}

// combine draws up to four variations from pool, each at another place, for any request of f.
func combine(random *rand.Rand, f *family, pool []variation) variant {
	v := variant{family: f, recorded: f.requests[random.IntN(len(f.requests))]}
	for range 2 + random.IntN(3) {
		next := pool[random.IntN(len(pool))]
		if !slices.ContainsFunc(v.variations, next.conflictsWith) {
			v.variations = append(v.variations, next)
		}
	}
	return v
}
