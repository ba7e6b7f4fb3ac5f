// Package httpapi is the edge at which programs send and receive messages over HTTP. openapi.yaml describes it.
//
// It reads requests and writes responses. Messages go through package gateway, so routes, rights, receipts,
// waiting and the retries during a failover are the same as for gRPC clients. The table statuses turns the
// gateway's errors into HTTP's, and wording.go says them in the terms of the request. HTTP has no sessions,
// so worker.go makes the gateway's clients of the receives from an address.
//
// Topics, groups, lags and dead letters are the business of a Manager, which does what the commands do.
package httpapi

import (
	_ "embed"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
)

// Mount gives h all paths of the API. They do not include /topics and /groups, which are pages of the console.
func Mount(mux *http.ServeMux, h http.Handler) {
	mux.Handle("/topics/{topic}", h)
	mux.Handle("/topics/{topic}/", h)
	mux.Handle("/groups/{group}", h)
	mux.Handle("/groups/{group}/", h)
}

// Options are what an API is made of.
type Options struct {
	// Gateway returns nil while the process starts.
	Gateway func() *gateway.Gateway
	// Identify returns the sender of a request, or why the port does not let it in.
	Identify func(r *http.Request, from netip.Addr) (access.Caller, error)
	// Manage returns the Manager for a request whose sender Identify has returned.
	Manage func(r *http.Request, caller access.Caller) (Manager, error)
	// AdmitsHost reports whether the port responds under the name in a Host header.
	AdmitsHost func(string) bool
	Memory     *base.Budget // nil: requests are not bounded
}

// An API is the handler for Mount.
type API struct {
	opts Options
	mux  *http.ServeMux
	// Sends and receives are counted apart, so that waiting consumers do not keep their producers out.
	open     map[string]*atomic.Int64 // by route.method
	managing base.Semaphore
	notes    base.RefusalLog
}

// A route is an operation of the API on messages. All are POSTs.
type route struct {
	path   string
	method string // metrics and rejections are counted by it; it is that of the gRPC call which does the same
	params []string
	serve  func(*request) error
}

const methodListDelayed = "ListDelayed"

const groupPath = "/topics/{topic}/groups/{group}"

var labelParams = []string{"tag", "key", "property", "header", "dedupHeader", "messageGroup", "messageGroupHeader", "delay", "deliverAt"}

var routes = []route{
	{"/topics/{topic}/messages", "SendMessage", labelParams, (*request).sendOne},
	{"/topics/{topic}/batch", "SendMessage", append([]string{"envelope", "list"}, labelParams...), (*request).sendMany},
	{"/topics/{topic}/delayed", methodListDelayed, []string{"key", "id", "max"}, (*request).listDelayed},
	{"/topics/{topic}/recall", "RecallMessage", []string{"key", "id", "handle"}, (*request).recall},
	{groupPath + "/receive", "ReceiveMessage", []string{"max", "wait", "invisible", "tag", "sql"}, (*request).receive},
	{groupPath + "/ack", "AckMessage", []string{"receipt"}, (*request).ack},
	{groupPath + "/extend", "ChangeInvisibleDuration", []string{"receipt", "invisible"}, (*request).extend},
	{groupPath + "/nack", "ChangeInvisibleDuration", []string{"receipt", "delay", "reason"}, (*request).nack},
	{groupPath + "/reject", "ForwardMessageToDeadLetterQueue", []string{"receipt", "reason"}, (*request).reject},
}

const usage = "POST to /topics/TOPIC/messages or /topics/TOPIC/batch to send, to /topics/TOPIC/delayed or /topics/TOPIC/recall to list or cancel delayed messages, and to /topics/TOPIC/groups/GROUP/receive, ack, extend, nack or reject to consume; PUT /topics/TOPIC or /groups/GROUP to create one, and GET /topics/TOPIC/groups/GROUP/lag for the lag; GET /groups/GROUP/dead-letters to list dead letters, and POST to its /resend or /purge"

// New returns the handler.
func New(opts Options) *API {
	a := &API{opts: opts, mux: http.NewServeMux(), open: make(map[string]*atomic.Int64), managing: make(base.Semaphore, maxManaging)}
	allowed := make(map[string][]string) // the methods of each path
	for _, rt := range routes {
		a.open[rt.method] = new(atomic.Int64)
		a.mux.HandleFunc("POST "+rt.path, func(w http.ResponseWriter, r *http.Request) { a.serve(&rt, w, r) })
		allowed[rt.path] = append(allowed[rt.path], http.MethodPost)
	}
	for _, rt := range managingRoutes {
		a.mux.HandleFunc(rt.method+" "+rt.path, func(w http.ResponseWriter, r *http.Request) { a.serveManaging(&rt, w, r) })
		allowed[rt.path] = append(allowed[rt.path], rt.method)
	}
	for path, methods := range allowed {
		a.mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Allow", strings.Join(methods, ", "))
			turnAway(w, http.StatusMethodNotAllowed, gateway.BadRequest, "the method is not allowed; "+usage)
		})
	}
	a.mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		turnAway(w, http.StatusNotFound, notFound, "there is no such path; "+usage)
	})
	return a
}

// ServeHTTP implements http.Handler.
//
// It rejects all web pages. One that has pointed its own name at this server looks like a page of the same
// origin, but browsers send Origin with every POST, and other programs do not.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch site := r.Header.Get("Sec-Fetch-Site"); {
	case r.Header["Origin"] != nil || site != "" && site != "none":
		turnAway(w, http.StatusForbidden, gateway.Forbidden, "web pages may not use this API; call it from a server, without the headers Origin and Sec-Fetch-Site")
	case !a.opts.AdmitsHost(r.Host):
		turnAway(w, http.StatusForbidden, gateway.Forbidden, "this port has no users, so it responds only as localhost or 127.0.0.1; for another name, switch on access control, or set consoleUser and consolePassword")
	default:
		a.mux.ServeHTTP(w, r)
	}
	discardBody(w, r)
}

// ServeOff is the handler for Mount on a port that takes no messages.
func ServeOff(w http.ResponseWriter, r *http.Request) {
	turnAway(w, http.StatusNotFound, notFound, "this port takes no messages; start gantry serve, broker or proxy with --http-messages")
	discardBody(w, r)
}

//go:embed openapi.yaml
var openAPI []byte

// ServeOpenAPI responds with the description of the API.
func ServeOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = w.Write(openAPI) // a failure means that the client has left
}

// A request is an HTTP request until its response. The function of its route either responds, or returns an error.
type request struct {
	in    *http.Request
	out   response
	query url.Values

	// These are zero for a managingRoute.
	gateway  *gateway.Gateway
	caller   gateway.Caller
	warnings []string
	notes    *base.RefusalLog

	// properties is the body of a request for a topic or a group.
	properties map[string]string

	memory *base.Budget
	body   *base.Buffer // nil until it is read
	loans  []*base.Loan
	// isBodyHeld says that a connection to a broker may still read the body, so that its memory must not be reused.
	isBodyHeld bool
}

func (a *API) newRequest(w http.ResponseWriter, in *http.Request) *request {
	r := &request{in: in, out: response{w: w, memory: a.opts.Memory}, memory: a.opts.Memory}
	r.out.about = subject{topic: in.PathValue("topic"), group: in.PathValue("group")}
	return r
}

func clientAddr(in *http.Request) netip.AddrPort {
	from, _ := netip.ParseAddrPort(in.RemoteAddr) // the port is a TCP port
	return netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
}

func turnAwayWhileStarting(w http.ResponseWriter) {
	turnAway(w, http.StatusServiceUnavailable, gateway.InternalServerError, "the server is starting; try again")
}

func (a *API) serve(rt *route, w http.ResponseWriter, in *http.Request) {
	gw, began := a.opts.Gateway(), time.Now()
	if gw == nil {
		turnAwayWhileStarting(w)
		return
	}
	r := a.newRequest(w, in)
	r.gateway, r.caller.From, r.notes = gw, clientAddr(in), &a.notes
	defer r.out.close()
	err := a.run(rt, r)
	r.conclude(protocol+"/"+rt.method, began, err)
	if !r.out.hasBegun() {
		r.out.begin(err)
		r.out.end()
	}
}

// requestCost is about what an open request takes without a loan: its connection, goroutines and buffers.
const requestCost = 64 << 10

// run reads nothing of the body before it has checked the sender's rights.
func (a *API) run(rt *route, r *request) error {
	caller, err := a.opts.Identify(r.in, r.caller.From.Addr())
	if err != nil {
		return err
	}
	r.out.about.method, r.out.about.caller = rt.method, caller
	r.caller.Rights = caller
	if err := r.admit(); err != nil {
		return err
	}
	if r.query, err = parseQuery(r.in.URL.RawQuery, rt.params); err != nil {
		return err
	}
	open, most := a.open[rt.method], r.memory.Size()/requestCost
	defer open.Add(-1)
	if open.Add(1) > most && most > 0 {
		return gateway.Reject(gateway.TooManyRequests, "the server's memory allows %d such requests at a time", most)
	}
	defer r.release()
	return rt.serve(r)
}

func (r *request) release() {
	if r.body != nil && !r.isBodyHeld {
		r.body.Release()
	}
	r.body = nil
	for _, loan := range r.loans {
		loan.Return()
	}
}
