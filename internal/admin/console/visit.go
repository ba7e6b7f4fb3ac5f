package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/grant"
	"github.com/gantrymq/gantry/internal/admin/lockout"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/remoting"
)

const (
	maxForm     = 1 << 20 // bytes
	maxProblems = 5       // on one page

	maxProblemLength = 400 // characters
)

// A visit is one request for a page. Templates get it as V.
type visit struct {
	c     *Console
	w     http.ResponseWriter
	r     *http.Request
	user  user
	admin *admin.Admin

	language *language
	address  string // of a page that responds to a form: where a link finds the same again

	status    int             // of the first failure; 0: none
	Problems  []phrase.Phrase // shown above the page
	Withheld  bool            // the page leaves out what the user has no permission for
	responded bool            // the page has begun its response
}

// serve returns the handler of a page. A page that returns without a response has rejected the visit,
// which then gets nothing but its problems.
func (c *Console) serve(page func(*visit), holds weight) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		u, ok := c.opts.Users.identify(w, r)
		if !ok {
			return
		}
		v := &visit{c: c, w: w, r: r, user: u, language: chooseLanguage(w, r)}
		v.run(page, holds)
		if !v.responded {
			v.render("refused", "", statusTitles[v.status], data{})
		}
	}
}

// run calls a page when the visit has its parameters, its memory and a client that signs as the user.
func (v *visit) run(page func(*visit), holds weight) {
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, maxForm)
	if err := v.r.ParseForm(); err != nil {
		v.fail(invalidf("The request cannot be read: %v. In an address, write %% as %%25; a form may have %d KiB.", err, maxForm>>10))
		return
	}
	loan, err := v.borrow(holds, visitPatience)
	if err != nil {
		v.fail(refusef(http.StatusServiceUnavailable, "The server is short of memory. Load the page again in a moment."))
		return
	}
	defer loan.Return()
	opts := v.c.opts.Client
	opts.MaxPlain = v.c.maxPlain()
	if holds != bodies && v.Field("text") == "" { // a search for text needs whole bodies, and trims its matches
		opts.Trim = keepPreview
	}
	if u := v.user; u.rights != nil {
		opts.Credentials, opts.Check = access.OnBehalfOf(u.name, u.password), u.check
	}
	own, err := client.New(opts)
	if !v.needAll(err) {
		return
	}
	defer own.Close()
	v.admin = admin.New(own)
	page(v)
}

func (v *visit) ctx() context.Context { return v.r.Context() }

// Field returns a parameter of the address or the form.
func (v *visit) Field(name string) string { return strings.TrimSpace(v.r.Form.Get(name)) }

// required is Field for a parameter that must be there. Like number and time, it fails
// the visit for a bad value.
func (v *visit) required(name string) string {
	if v.Field(name) == "" {
		v.fail(invalidf("The field %q is missing.", name))
	}
	return v.Field(name)
}

// number returns a parameter from 0 to most; a missing one is 0.
func (v *visit) number(name string, most int64) int64 {
	n, err := strconv.ParseInt(cmp.Or(v.Field(name), "0"), 10, 64)
	if err != nil || n < 0 || n > most {
		v.fail(invalidf("%s: %q is not a number from 0 to %d.", name, v.Field(name), most))
		return 0
	}
	return n
}

// time returns a parameter that is a time; a missing one is zero.
func (v *visit) time(name string) time.Time { return v.timeBy(msgtext.ParseTypedTime, name) }

func (v *visit) timeBy(parse func(string, time.Time) (int64, error), name string) time.Time {
	if v.Field(name) == "" {
		return time.Time{}
	}
	ms, err := parse(v.Field(name), time.Now())
	if err != nil {
		v.fail(invalidf("%s: %v.", name, err))
	}
	return time.UnixMilli(max(ms, 0)) // the year 1 would count as missing
}

// period returns the parameters "from" and "to". The latter includes all of its day, minute or second.
func (v *visit) period() (from, to time.Time) {
	from, to = v.time("from"), v.timeBy(msgtext.ParseTypedEnd, "to")
	if v.OK() && !to.IsZero() && to.Before(from) {
		v.fail(invalidf("The time under From is after the one under To."))
	}
	return from, to
}

// With returns the address of this page with some parameters changed, given as name
// and value in turn. The value "" removes a parameter.
func (v *visit) With(pairs ...any) string {
	q := v.r.URL.Query()
	q.Del(languageKey) // the cookie has it
	for pair := range slices.Chunk(pairs, 2) {
		name, value := fmt.Sprint(pair[0]), fmt.Sprint(pair[1])
		q.Del(name)
		if value != "" {
			q.Set(name, value)
		}
	}
	return "?" + q.Encode()
}

// Posted reports whether the page is the response to a form, so that no link leads to it.
func (v *visit) Posted() bool { return v.r.Method == http.MethodPost }

// A refusal is an error of the visitor.
type refusal struct {
	status int
	error
}

func (e refusal) Unwrap() error { return e.error }

func refusef(status int, format string, args ...any) error {
	return refusal{status, phrase.Errorf(format, args...)}
}

func invalidf(format string, args ...any) error {
	return refusef(http.StatusBadRequest, format, args...)
}

func statusOf(err error) int {
	switch e, refused := errors.AsType[refusal](err); {
	case refused:
		return e.status
	case admin.HasCode(err, remoting.CodeNoPermission):
		return http.StatusForbidden
	case admin.HasCode(err, remoting.CodeInvalidParameter), errors.Is(err, admin.ErrBadValue), errors.Is(err, admin.ErrHarmfulSetting):
		return http.StatusBadRequest
	case errors.Is(err, admin.ErrMissingBroker), errors.Is(err, lockout.ErrLockout), errors.Is(err, grant.ErrConflict):
		return http.StatusConflict
	case errors.Is(err, admin.ErrNotFound):
		return http.StatusNotFound
	}
	return http.StatusBadGateway
}

// note shows err above the page, and reports whether its call had a usable result. That the user has no
// permission for a part of the page is no problem, and its error would name what the user may not see.
func (v *visit) note(err error) bool {
	if err == nil {
		return true
	}
	refusals := refusalsIn(err)
	v.Withheld = v.Withheld || len(refusals) > 0
	v.showError(err, refusals)
	return admin.Partial(err)
}

// showError shows each line of err, except those that have one of the hidden texts.
func (v *visit) showError(err error, hidden []string) {
	for line := range strings.SplitSeq(err.Error(), "\n") {
		if slices.ContainsFunc(hidden, func(text string) bool { return strings.Contains(line, text) }) {
			continue
		}
		problem := phrase.Verbatim(shorten(line, maxProblemLength)) // what servers say stays English
		if own, ok := errors.AsType[*phrase.Error](err); ok && own.Error() == problem.String() {
			problem = own.Phrase
		}
		v.addProblem(problem)
	}
}

func (v *visit) addProblem(problem phrase.Phrase) {
	if !hasPhrase(v.Problems, problem) && len(v.Problems) < maxProblems {
		v.Problems = append(v.Problems, problem)
	}
}

func hasPhrase(list []phrase.Phrase, wanted phrase.Phrase) bool {
	return slices.ContainsFunc(list, func(p phrase.Phrase) bool { return p.String() == wanted.String() })
}

// need is note for a call without whose result the visit fails.
func (v *visit) need(err error) bool {
	if !v.note(err) {
		v.fail(err)
	}
	return v.OK()
}

// needAll is need for a call whose result is of no use if a broker has failed.
func (v *visit) needAll(err error) bool {
	v.fail(err)
	return v.OK()
}

// fail fails the visit for any error, a partial one too.
func (v *visit) fail(err error) {
	if err != nil {
		v.showError(err, nil)
		v.status = cmp.Or(v.status, statusOf(err))
	}
}

// OK reports whether the visit has not failed.
func (v *visit) OK() bool { return v.status == 0 }

// keepWriting moves the server's write deadline for work that is still progressing.
func (v *visit) keepWriting() {
	_ = http.NewResponseController(v.w).SetWriteDeadline(time.Now().Add(time.Minute)) // not every writer has one
}
