package access

import (
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/remoting"
)

// Every rejection wraps one of these errors, and a *remoting.Error with NO_PERMISSION.
var (
	ErrUnauthenticated = errors.New("not authenticated")
	ErrDenied          = errors.New("no permission")
)

type reason int

const (
	noCredentials reason = iota
	unknownUser
	disabledUser
	badSignature
	oldDate
	badAddress
	noPermission
)

var reasonNames = [...]string{"no_credentials", "unknown_user", "disabled_user", "bad_signature", "old_date", "address", "no_permission"}

// texts are RocketMQ's sentences for a failed authentication. NAME is replaced.
type texts [badAddress + 1]string

const oldDateText = "x-mq-date-time is no time within a day of the server's clock."

var (
	accountTexts = texts{
		noCredentials: remark.NoAccessKey,
		unknownUser:   "No acl config for NAME",
		badSignature:  remark.BadSecretKey + "NAME",
		oldDate:       oldDateText,
		badAddress:    "The address is not in the white list for accessKey=NAME",
	}
	userTexts = texts{
		noCredentials: remark.NoUserName,
		unknownUser:   "User:NAME is not found.",
		disabledUser:  "User:NAME is disabled.",
		badSignature:  remark.BadPassword,
		oldDate:       oldDateText,
	}
)

// AsksForCredentials reports whether err has a server's answer to a request without any.
func AsksForCredentials(err error) bool {
	e, ok := errors.AsType[*remoting.Error](err)
	return ok && (strings.Contains(e.Remark, remark.NoAccessKey) || e.Remark == remark.NoUserName)
}

// RejectsPassword reports whether err has a server's answer to a request with a wrong password.
func RejectsPassword(err error) bool {
	e, ok := errors.AsType[*remoting.Error](err)
	return ok && (strings.Contains(e.Remark, remark.BadSecretKey) || e.Remark == remark.BadPassword)
}

type refusal struct {
	reason reason
	text   string
	// allow is the command that gives the missing permission, or "".
	allow string
}

func (r *refusal) Error() string { return r.text }

func (r *refusal) Unwrap() []error {
	class := ErrUnauthenticated
	if r.reason == noPermission {
		class = ErrDenied
	}
	return []error{class, &remoting.Error{Code: remoting.CodeNoPermission, Remark: r.text}}
}

// Explain implements refused.Denial.
func (r *refusal) Explain() (reason string, login bool) { return Reason(r), r.reason != noPermission }

// Reason returns the text of a rejection for others than the client. It leaves out the name of a user
// that does not exist, which may be a secret in the wrong field.
func Reason(err error) string {
	if r, ok := errors.AsType[*refusal](err); ok && r.reason == unknownUser {
		return "the user does not exist"
	}
	return err.Error()
}

// A Why is the cause of a rejection, for an edge that has words of its own.
type Why int

// The values of Why.
const (
	NoLogin    Why = iota
	BadLogin       // the user is unknown or disabled, or the proof is wrong
	BadAddress     // the proof is right, but the address is not whitelisted
	NotAllowed
)

// WhyRefused returns the cause of err. It reports false unless err is a rejection of this package.
func WhyRefused(err error) (Why, bool) {
	r, ok := errors.AsType[*refusal](err)
	if !ok {
		return 0, false
	}
	switch r.reason {
	case noCredentials:
		return NoLogin, true
	case badAddress:
		return BadAddress, true
	case noPermission:
		return NotAllowed, true
	}
	return BadLogin, true
}

// refusals counts what was rejected.
type refusals struct {
	counts [len(reasonNames)]atomic.Uint64
	logged [len(reasonNames)]base.RefusalLog
}

// refuse counts a rejection and logs it at a bounded rate. For oneway requests and traces the log
// is the only sign.
func (c *Control) refuse(why reason, text string, from netip.Addr) error {
	key, attrs := from.String(), []any{"reason", reasonNames[why], "remote", from, "total", c.refusals.counts[why].Add(1)}
	if why != unknownUser { // the name may be a secret in the wrong field
		key, attrs = key+text, append(attrs, "answer", text)
	}
	c.refusals.logged[why].Note(c.env.Log, slog.LevelWarn, key, "request rejected", attrs...)
	return &refusal{reason: why, text: text}
}

// Refusals returns the number of rejections by reason.
func (c *Control) Refusals() map[string]uint64 {
	if c == nil {
		return nil
	}
	counts := make(map[string]uint64)
	for i, name := range reasonNames {
		counts[name] = c.refusals.counts[i].Load()
	}
	return counts
}

// maxName bounds, in bytes, the names of users and resources, and passwords.
const maxName = 1024

// shorten bounds a client's text for an answer or the log.
func shorten(s string) string {
	if len(s) > maxName {
		return strings.ToValidUTF8(s[:maxName], "") + "…"
	}
	return s
}
