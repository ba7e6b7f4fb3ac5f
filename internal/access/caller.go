package access

import (
	"crypto/hmac"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gantrymq/gantry/remoting"
)

// A Caller is the sender of one request, with the rights that it had then. The zero
// Caller has none.
type Caller struct {
	control *Control
	who     *principal // nil: anonymous
	from    netip.Addr
	proven  bool // the signature or password was right
	exempt  bool // permissions are not checked
	quiet   bool // see Quiet
}

// A claim is what a client presents.
type claim struct {
	name   string
	proves func(secret string) bool
	from   netip.Addr

	expired  bool // the proof is too old
	optional bool // the settings ask for no proof
	login    bool // no white address replaces the proof
}

func (c *Control) authenticate(cl claim) (Caller, error) {
	r := c.rules.Load()
	who := c.principalIn(r, cl.name)
	caller := Caller{
		control: c, who: who, from: cl.from.Unmap().WithZone(""),
		exempt: c.cfg.hasUsers() && !c.cfg.Authorization,
	}
	white := r.white.contains(caller.from) || who != nil && who.white.contains(caller.from)
	var why reason
	switch {
	case cl.name == "":
		why = noCredentials
	case who == nil:
		why = unknownUser
	case who.disabled:
		why, caller.who = disabledUser, nil
	case !cl.proves(who.secret):
		why = badSignature
	case cl.expired:
		why = oldDate
	case c.cfg.StrictWhiteList && !white && len(r.white)+len(who.white) > 0 && who != c.self:
		why = badAddress
	default:
		caller.proven = true
	}
	// A user of the settings may have got another password at the master since. The servers' own user cannot.
	hasOtherPassword := why == badSignature && !cl.optional && cl.name != c.own.AccessKey
	mayBeValidAtMaster := why == unknownUser || hasOtherPassword
	switch {
	case white && !c.cfg.StrictWhiteList && !cl.login:
		caller.exempt = true
	case mayBeValidAtMaster && c.lacksUsers():
		return Caller{}, ErrNoUsersYet
	case mayBeValidAtMaster && c.rules.Load() != r: // the users have arrived since the look-up
		return c.authenticate(cl)
	case !caller.proven && !cl.optional:
		return Caller{}, c.refuse(why, strings.Replace(c.texts[why], "NAME", shorten(cl.name), 1), caller.from)
	}
	return caller, nil
}

// trustsNames reports whether authorization is on without authentication.
func (c *Control) trustsNames() bool { return c.cfg.Authorization && !c.cfg.Authentication }

// Authenticate identifies the sender of a remoting request.
func (c *Control) Authenticate(cmd *remoting.Command, from netip.Addr) (Caller, error) {
	if c == nil {
		return Caller{exempt: true}, nil
	}
	return c.authenticateRequest(cmd, from, nil)
}

// authenticateRequest is Authenticate for a request of a run, which may be nil.
func (c *Control) authenticateRequest(cmd *remoting.Command, from netip.Addr, run *Run) (Caller, error) {
	caller, err := c.authenticate(claim{
		name: cmd.Ext.Value(fieldAccessKey), from: from, optional: c.trustsNames() || c.unsigned[cmd.Code],
		login:  WaivesWhiteList(cmd),
		proves: func(secret string) bool { return isSigned(cmd, run.macOf(secret)) },
	})
	if r, ok := errors.AsType[*refusal](err); ok && r.reason == badSignature && slices.ContainsFunc(cmd.Ext, isGarbled) {
		r.text += " (a field has bytes that are not UTF-8; they change on the way, so the signature cannot match)"
	}
	return caller, err
}

func isGarbled(f remoting.Field) bool { return strings.ContainsRune(f.Value, utf8.RuneError) }

// AuthenticateCall identifies the sender of a gRPC call by its metadata
// authorization and x-mq-date-time.
func (c *Control) AuthenticateCall(authorization, dateTime string, from netip.Addr) (Caller, error) {
	if c == nil {
		return Caller{exempt: true}, nil
	}
	name, sum := parseAuthorization(authorization)
	return c.authenticate(claim{
		name: name, from: from, optional: c.trustsNames(), expired: !isRecent(dateTime),
		proves: func(secret string) bool { return hmac.Equal(sum, digest(newMAC(secret), []byte(dateTime))) },
	})
}

// Login identifies a person by name and password. A white address replaces neither
// the password nor a permission.
func (c *Control) Login(name, password string, from netip.Addr) (Caller, error) {
	if c == nil {
		return Caller{exempt: true}, nil
	}
	return c.authenticate(claim{
		name: name, from: from, login: true,
		proves: func(secret string) bool { return equal(password, secret) },
	})
}

// Refresh returns the caller with the rights that it has now, for a stream that
// outlives its signature. A changed secret voids the earlier proof.
func (c Caller) Refresh() (Caller, error) {
	if c.control == nil {
		return c, nil
	}
	cl := claim{from: c.from, optional: c.control.trustsNames()}
	if c.who != nil {
		cl.name, cl.proves = c.who.name, func(secret string) bool { return c.proven && secret == c.who.secret }
	}
	return c.control.authenticate(cl)
}

const loginToken = "gantry-login"

// OnBehalfOf returns the credentials for the requests of a person who has logged in.
// Their token keeps a white address of the console from lending that person its rights.
func OnBehalfOf(name, password string) Credentials {
	return Credentials{AccessKey: name, SecretKey: password, SecurityToken: loginToken, BindCode: true}
}

// Check returns a rejection for the first need that the caller has no permission for.
func (c Caller) Check(needs ...Need) error {
	if c.mayDoAll() {
		return nil
	}
	for _, n := range needs {
		if text := c.refusal(n); text != "" {
			err := c.deny(text)
			if r, ok := refusalIn(err); ok {
				r.allow = c.commandToAllow(n)
			}
			return err
		}
	}
	return nil
}

// May reports whether the caller has a permission. Unlike Check it counts and logs no rejection.
func (c Caller) May(n Need) bool { return c.mayDoAll() || c.refusal(n) == "" }

func (c Caller) refusal(n Need) string {
	if c.who == nil {
		return "The request names no user that is enabled."
	}
	if n.kind == clusterKind {
		n.name = c.control.env.Cluster
	}
	return c.who.rights.refusal(c.who, n, c.from)
}

// Quiet returns a caller whose rejections are counted and logged only by their method Report. It is
// for a page that asks what it may show.
func (c Caller) Quiet() Caller {
	c.quiet = true
	return c
}

type quietRefusal struct {
	*refusal
	of Caller
}

// Report counts and logs the rejection.
func (q quietRefusal) Report() { _ = q.of.control.refuse(q.reason, q.text, q.of.from) }

func (c Caller) deny(text string) error {
	if c.control == nil {
		return &refusal{reason: noPermission, text: text}
	}
	if c.quiet {
		return quietRefusal{&refusal{reason: noPermission, text: text}, c}
	}
	return c.control.refuse(noPermission, text, c.from)
}

func (c Caller) name() string {
	if c.who == nil {
		return ""
	}
	return c.who.name
}

// An Identity tells the callers of different users apart. A name without proof, which a white
// address or a setting may allow, differs from the same name with proof.
type Identity struct {
	Name   string
	Proven bool
}

// Identity returns who c is. It is the zero value without access control.
func (c Caller) Identity() Identity { return Identity{c.name(), c.proven} }

func (c Caller) mayDoAll() bool { return c.exempt || c.who != nil && c.who.rights == nil }

// isSuper reports whether the caller may see secrets and make super users. No white
// list and no setting replaces the signature for that.
func (c Caller) isSuper() bool { return c.proven && c.who.admin }
