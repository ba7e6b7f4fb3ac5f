//go:build interop

package bucket

import (
	"bytes"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
)

// A Fault is what the proxy does to a request.
type Fault int

// The faults.
const (
	None          Fault = iota
	Drop                // the connection is closed, and the server sees nothing
	SlowDown            // the response is 503 SlowDown, and the server sees nothing
	Hang                // the request waits until SetFaults is called again, or its client gives up
	LoseResponse        // the server executes the request, and then the connection is closed
	CutBody             // the connection is closed in the middle of the response's body
	DamageBody          // the middle byte of the response's body is inverted
	DamageRequest       // the middle byte of the request's body is inverted
)

// Counts are the requests that have reached the proxy, and the bytes of their bodies.
type Counts struct {
	Puts, Gets, Lists, Deletes int
	BytesUp, BytesDown         int64
}

// Requests is the number of all requests.
func (c Counts) Requests() int { return c.Puts + c.Gets + c.Lists + c.Deletes }

// A Proxy stands in front of a server. Its URL method gives locations that lead through it.
type Proxy struct {
	Endpoint
	forward *httputil.ReverseProxy

	mu      sync.Mutex
	choose  func(*http.Request) Fault
	changed chan struct{}
	counts  Counts
}

// NewProxy starts a proxy on 127.0.0.1, as yet without faults. It ends with the test.
func NewProxy(t testing.TB, server Endpoint) *Proxy {
	t.Helper()
	target, err := url.Parse(string(server))
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16}
	p := &Proxy{changed: make(chan struct{}), forward: httputil.NewSingleHostReverseProxy(target)} // keeps Host, which is signed
	p.forward.Transport, p.forward.ErrorLog = transport, log.New(io.Discard, "", 0)
	p.forward.ModifyResponse = func(resp *http.Response) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.counts.BytesDown += max(resp.ContentLength, 0)
		return nil
	}
	front := httptest.NewServer(http.HandlerFunc(p.serve))
	t.Cleanup(func() {
		p.SetFaults(nil)
		front.Close()
		transport.CloseIdleConnections()
	})
	p.Endpoint = Endpoint(front.URL)
	return p
}

// SetFaults lets choose decide about each request from now on; nil ends the faults. Calls of
// choose do not overlap, so it can keep state. Requests that hang go on to the server.
func (p *Proxy) SetFaults(choose func(*http.Request) Fault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.changed)
	p.choose, p.changed = choose, make(chan struct{})
}

// Every returns a choice for SetFaults that hits the first request and then every n-th.
func Every(n int, fault Fault) func(*http.Request) Fault {
	seen := 0
	return func(*http.Request) Fault {
		seen++
		if (seen-1)%n == 0 {
			return fault
		}
		return None
	}
}

// Counts returns the counts since the last call.
func (p *Proxy) Counts() Counts {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := p.counts
	p.counts = Counts{}
	return counts
}

func (p *Proxy) admit(r *http.Request) (Fault, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case r.Method == http.MethodPut:
		p.counts.Puts++
		p.counts.BytesUp += r.ContentLength
	case r.Method == http.MethodDelete:
		p.counts.Deletes++
	case strings.Contains(r.URL.RawQuery, "list-type="):
		p.counts.Lists++
	default:
		p.counts.Gets++
	}
	if p.choose == nil {
		return None, nil
	}
	return p.choose(r), p.changed
}

func (p *Proxy) serve(w http.ResponseWriter, r *http.Request) {
	fault, changed := p.admit(r)
	if fault == None {
		p.forward.ServeHTTP(w, r)
		return
	}
	body, err := io.ReadAll(r.Body) // only then does the context notice a closed connection
	if err != nil || fault == Drop {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	switch fault {
	case SlowDown:
		http.Error(w, "<Error><Code>SlowDown</Code><Message>Reduce the rate.</Message></Error>", http.StatusServiceUnavailable)
		return
	case Hang:
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	case DamageRequest:
		invertMiddle(body)
	}
	response := httptest.NewRecorder()
	p.forward.ServeHTTP(response, r)
	body = response.Body.Bytes()
	switch fault {
	case LoseResponse:
		panic(http.ErrAbortHandler)
	case DamageBody:
		invertMiddle(body)
	case CutBody:
		body = body[:len(body)/2]
	}
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	_, _ = w.Write(body)
	if fault == CutBody {
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
}

func invertMiddle(b []byte) {
	if len(b) > 0 {
		b[len(b)/2] ^= 0xff
	}
}
