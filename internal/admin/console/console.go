// Package console serves the web pages that show a cluster and change it. The pages
// are rendered here. Only the live tail has a script, and it also works without.
//
// Each request gets a client of its own that signs as the visitor, so the console can
// do what the visitor could do with mqadmin, on Java's brokers too. Only the history
// for the charts, the findings, and the names that listFor chooses from are read with the
// server's own credentials.
//
// All pages lie directly below the root and link to each other relatively, so a
// reverse proxy may put them under a prefix.
//
// # Adding a page
//
// A page is a method of visit with a line in routes, a template in pages/, and its
// Chinese texts in a file of its own in zh/. A line in sections puts it into the
// navigation. clients.go and pages/clients.html are a short example.
//
//   - The method reads parameters with Field, required, number and time, calls v.admin,
//     and gives errors to need, note or fail. It ends with render; to reject the visit, it just returns.
//   - What it passes to render is also the page's JSON (see data), whose field names
//     scripts rely on. Pass structs that have just the fields shown, each with a JSON
//     name. Times and durations are milliseconds.
//   - A list goes through tableOf, which sorts and pages it. The template writes each
//     heading as {{.By "jsonName" (t "Title")}} and ends with {{template "pages" .}}.
//   - A template writes each text as {{t "English, with %s" .Argument}}, or with prose
//     if it has code or a link. Go code makes a phrase.Phrase, which {{t .Phrase}} shows.
//     {{t .Word}} also translates a string from a fixed set. A test fails for a text
//     that is outside t or that zh/ lacks; a translation may reorder arguments with %[2]s.
//   - A page that reads all brokers is wrapped in stored or configured, which name those that have vanished.
//   - A page that changes something is wrapped in previewing, its form in changing, and it calls ask. It has a row in changeRights,
//     and its button stands within {{if .V.May "page" .Name}}.
package console

import (
	"context"
	"crypto/rand"
	"embed"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
)

//go:embed pages static zh
var files embed.FS

// Options configure a Console.
type Options struct {
	// Client says how the cluster is reached. A user of access control replaces
	// its credentials.
	Client client.Options
	Users  Users
	// Host is a name of this machine besides localhost. Without users, requests for
	// other names are rejected.
	Host       string
	ReadOnly   bool
	TraceTopic string
	Version    string
	Memory     *base.Budget  // of the process; nil: visits are not bounded
	Doctor     *doctor.Watch // whose findings the pages show; may be nil
	Logger     *slog.Logger  // receives a line for each change
}

// A Console is the handler of the pages.
type Console struct {
	opts    Options
	handler http.Handler
	secret  string // the key of the forms' tokens
	asked   tickets[change]
	posted  tickets[postedForm]
	history history

	memberPatience time.Duration        // tests replace it
	searchLimits   reading.SearchLimits // likewise

	forTables, forMessages base.Borrower

	stop     context.CancelFunc
	sampling sync.WaitGroup
}

// New returns a console that records the history of the cluster until Close.
func New(opts Options) (*Console, error) {
	own, err := client.New(opts.Client)
	if err != nil {
		return nil, err
	}
	opts.Logger = base.LoggerOrDiscard(opts.Logger)
	ctx, stop := context.WithCancel(context.Background())
	c := &Console{opts: opts, secret: rand.Text(), stop: stop, memberPatience: memberPatience, searchLimits: reading.DefaultSearchLimits}
	c.handler = http.NewCrossOriginProtection().Handler(c.routes())
	c.sampling.Go(func() {
		defer own.Close()
		c.history.record(ctx, admin.New(own))
	})
	return c, nil
}

// Close stops recording.
func (c *Console) Close() {
	c.stop()
	c.sampling.Wait()
}

// weights has the pages that read messages.
var weights = map[string]weight{
	"GET /topic": mixed, "GET /messages": previews, "GET /tail": previews, "GET /dead-letters": previews,
	"GET /search": bodies, "GET /delayed": bodies, "GET /transactions": bodies, // the last two read messages of Java's brokers
	"GET /message": bodies, "GET /body": bodies, "GET /export": bodies, "POST /resend": bodies, "POST /redeliver": bodies, "POST /confirm": bodies,
	"GET /preview":             bodies, // it stands for any form
	"POST /purge-dead-letters": bodies, // only its whole body tells a dead letter from another with its id
}

func (c *Console) routes() http.Handler {
	mux := http.NewServeMux()
	for pattern, page := range map[string]func(*visit){
		"GET /{$}":          (*visit).overview,
		"GET /topics":       stored("", (*visit).topics),
		"GET /topic":        stored("name", (*visit).topic),
		"GET /groups":       configured((*visit).groups),
		"GET /group":        configured((*visit).group),
		"GET /clients":      stored("", (*visit).clients),
		"GET /messages":     stored("topic", (*visit).messages),
		"GET /message":      stored("topic", (*visit).message),
		"GET /tail":         stored("topic", (*visit).tail),
		"GET /body":         stored("topic", (*visit).body),
		"GET /search":       stored("topic", (*visit).searchContent),
		"GET /delayed":      stored("topic", (*visit).delayed),
		"GET /transactions": stored("topic", (*visit).transactions),
		"GET /in-flight":    stored("topic", (*visit).inFlight),
		"GET /dead-letters": stored("", (*visit).deadLetters),
		"GET /findings":     (*visit).findings,
		"GET /export":       (*visit).export,
		"GET /brokers":      (*visit).brokers,
		"GET /broker":       onBroker((*visit).broker),
		"GET /users":        inRealm(access.ReqListUsers, (*visit).users),
		"GET /user":         inRealm(access.ReqListUsers, (*visit).userPage),
		"GET /sign-out":     (*visit).signOut,
		"GET /":             func(v *visit) { v.fail(admin.NotFoundf("There is no such page.")) },

		"GET /send":     changing((*visit).sendForm),
		"POST /send":    previewing((*visit).askSend),
		"GET /reset":    changing(stored("topic", (*visit).resetForm)),
		"POST /reset":   previewing((*visit).askReset),
		"POST /resend":  previewing((*visit).askResend),
		"POST /confirm": changing((*visit).confirm),
		"GET /preview":  (*visit).previewAgain,

		"POST /purge-dead-letters": previewing((*visit).askPurgeLetters),
		"POST /recall":             previewing((*visit).askRecall),

		"POST /redeliver":      previewing(stored("topic", (*visit).askRedeliver)),
		"POST /spread":         previewing((*visit).askSpread),
		"POST /skip":           previewing((*visit).askSkip),
		"POST /restart-queues": previewing((*visit).askRestartQueues),

		"GET /topic-settings":  changing(topicKind.form),
		"POST /topic-settings": previewing(topicKind.ask),
		"POST /delete-topic":   previewing((*visit).askDeleteTopic),
		"GET /group-settings":  changing(groupKind.form),
		"POST /group-settings": previewing(groupKind.ask),
		"POST /delete-group":   previewing((*visit).askDeleteGroup),
		"GET /broker-setting":  changing(onBroker((*visit).brokerSettingForm)),
		"POST /broker-setting": previewing(onBroker((*visit).askBrokerSetting)),
		"POST /switch":         previewing(onBroker((*visit).askSwitch)),
		"GET /user-settings":   changing(inRealm(access.ReqUpdateUser, (*visit).userForm)),
		"POST /user-settings":  previewing(inRealm(access.ReqUpdateUser, (*visit).askUser)),
		"POST /delete-user":    previewing(inRealm(access.ReqDeleteUser, (*visit).askDeleteUser)),
		"GET /policy":          changing(inRealm(access.ReqUpdateACL, (*visit).policyForm)),
		"POST /policy":         previewing(inRealm(access.ReqUpdateACL, (*visit).askPolicy)),
		"POST /delete-policy":  previewing(inRealm(access.ReqDeleteACL, (*visit).askDeletePolicy)),
	} {
		mux.Handle(pattern, c.serve(page, weights[pattern]))
	}
	mux.Handle("GET /static/{file}", http.FileServerFS(files))
	return mux
}

const contentPolicy = "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	if !c.opts.Users.AdmitsHost(r.Host, c.opts.Host) {
		turnAway(w, r, http.StatusForbidden, phrase.Of("The console has no user, so it answers only as localhost or 127.0.0.1. Set consoleUser and consolePassword to use another name."))
		return
	}
	c.handler.ServeHTTP(w, r)
}
