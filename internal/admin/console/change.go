package console

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// Each user may have so many changes that wait for their confirmation, and so many forms that can be shown again.
const maxAsked, maxPosted = 16, 4

// A change is what the visitor is asked to confirm. It stays on the server, so the
// confirmation can neither alter it nor run it twice.
type change struct {
	Question, Button phrase.Phrase
	Back             string // the address of the page that shows the effect
	Destroys         bool   // what cannot be brought back
	cancel           string // the address for a user who does not confirm; "": Back
	details          string // for the log, where Question does not have them
	long             bool   // it stops when the browser leaves
	// subject, unless it is nil, describes what the change is made to. The confirmation fails if that differs from the preview.
	subject   func(*visit) (string, error)
	previewed string
	// check, unless it is nil, is called before run. It fails if the change would do more than the preview has shown.
	check func(*visit) error
	// run makes the change for the confirming visit. It says what it has done, also
	// beside an error.
	run func(*visit) (done phrase.Phrase, err error)
}

func (c change) carryOut(v *visit) (done phrase.Phrase, err error) {
	if c.subject != nil {
		now, err := c.subject(v)
		if err != nil {
			return done, err
		}
		if now != c.previewed {
			return done, outdatedPreview()
		}
	}
	if c.check != nil {
		if err := c.check(v); err != nil {
			return done, err
		}
	}
	return c.run(v)
}

// outdatedPreview returns the error of a confirmation that would not do what its preview has shown.
func outdatedPreview() error {
	return refusef(http.StatusConflict, "What the preview showed has been changed or deleted since. Nothing was changed now. Preview the change again.")
}

// checkWarned fails if a change would now do a harm of which its preview has not warned.
func checkWarned(previewed, now harms.Stakes) error {
	for _, stake := range now {
		if previewed.Index(stake.Harm) < 0 {
			return unwarned(stake)
		}
	}
	return nil
}

func unwarned(stake harms.Stake) error {
	return refusef(http.StatusConflict, "Nothing was changed, because the preview did not show this warning: %s", stake.Phrase())
}

// Token proves that a form comes from a page that this process gave to this user.
func (v *visit) Token() string {
	mac := hmac.New(sha256.New, []byte(v.c.secret))
	mac.Write([]byte(v.user.name))
	return hex.EncodeToString(mac.Sum(nil))
}

// changing guards a page that leads to a change.
func changing(page func(*visit)) func(*visit) {
	return func(v *visit) {
		switch {
		case v.c.opts.ReadOnly:
			v.fail(refusef(http.StatusForbidden, "This console changes nothing: it was started with --http-readonly."))
		case v.r.Method == http.MethodPost && !sameSecret(v.r.PostForm.Get("token"), v.Token()):
			v.fail(refusef(http.StatusForbidden, "The form's token is missing or from before a restart. Nothing was changed. Load the form again."))
		case v.needAll(v.checkRight()):
			page(v)
		}
	}
}

// A postedForm is kept so that its preview, or the form with its error, can be shown in another language.
// The link has only a ticket, since the form may have a password.
type postedForm struct {
	path   string
	fields url.Values
	page   func(*visit)
}

// previewing is changing for a page that takes a form, and changes nothing yet.
func previewing(page func(*visit)) func(*visit) {
	return changing(func(v *visit) {
		ticket := v.c.posted.add(v.user.name, postedForm{v.r.URL.Path, v.r.PostForm, previewing(page)}, maxPosted)
		v.address = "preview?ticket=" + ticket
		page(v)
	})
}

// previewAgain responds to a form that was posted earlier.
func (v *visit) previewAgain() {
	form, ok := v.c.posted.find(v.user.name, v.Field("ticket"))
	if !ok {
		v.fail(admin.NotFoundf("This preview is too old. Nothing was changed. Fill in the form again."))
		return
	}
	v.r = v.r.Clone(v.ctx())
	v.r.Method, v.r.URL.Path, v.r.Form, v.r.PostForm = http.MethodPost, form.path, form.fields, form.fields
	form.page(v)
}

// ask shows what c would do, with a template that ends in the button to confirm it.
func (v *visit) ask(template, section string, c change, d data) {
	if c.subject != nil {
		var err error
		if c.previewed, err = c.subject(v); !v.needAll(err) {
			return
		}
	}
	d["cancel"] = cmp.Or(c.cancel, c.Back)
	d["Question"], d["change"], d["ticket"] = c.Question, c, v.c.asked.add(v.user.name, c, maxAsked)
	v.render(template, section, c.Question, d)
}

func (v *visit) confirm() {
	c, ok := v.c.asked.take(v.user.name, v.Field("ticket"))
	if !ok {
		v.fail(refusef(http.StatusConflict, "This confirmation was used already or is too old. It has changed nothing now."))
		return
	}
	// A change on several brokers continues when the browser leaves; each request has its own timeout.
	if !c.long {
		v.r = v.r.WithContext(context.WithoutCancel(v.ctx()))
	}
	done, err := c.carryOut(v)
	log, title := v.c.opts.Logger.With("user", v.user.name, "remote", v.r.RemoteAddr, "asked", c.Question.String(), "done", done.String()), phrase.Of("Done")
	if c.details != "" {
		log = log.With("details", c.details)
	}
	if err != nil {
		v.fail(err)
		log, title = log.With("err", err), phrase.Of("Not completed")
	}
	log.Info("change by the console")
	v.address = c.Back
	v.render("done", "", title, data{"Done": done, "line": v.lineOf(done), "back": c.Back})
}

// onEach makes a change on each broker, and returns the addresses at which it succeeded.
func onEach(brokers []admin.Broker, do func(admin.Broker) error) (changed string, err error) {
	var addrs []string
	err = admin.Each(brokers, func(b admin.Broker) error {
		err := do(b)
		if err == nil {
			addrs = append(addrs, b.Addr)
		}
		return err
	})
	return strings.Join(addrs, ", "), err
}
