package stats

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/remoting"
	"github.com/prometheus/client_golang/prometheus"
)

// Requests measures how long remoting requests take. The zero value is ready.
type Requests struct {
	mu        sync.RWMutex
	latencies map[callKind]*histogram
}

// callKind is a kind of request with one kind of outcome.
type callKind struct {
	request, response int32
	oneway, held      bool
}

// Upper bounds of latencies, in ms, as upstream's.
var latencyBounds = [...]float64{1, 3, 5, 7, 10, 100, 1000, 2000, 3000}

type histogram struct {
	mu     sync.Mutex
	count  uint64
	sum    float64 // ms
	bucket [len(latencyBounds)]uint64
}

// add counts n requests of the same latency.
func (h *histogram) add(took time.Duration, n int) {
	ms := float64(took) / float64(time.Millisecond)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.count += uint64(n)
	h.sum += ms * float64(n)
	for i, bound := range &latencyBounds {
		if ms <= bound {
			h.bucket[i] += uint64(n)
		}
	}
}

// send sends h as descLatency.
func (h *histogram) send(c collector, labels ...string) {
	h.mu.Lock()
	buckets := make(map[float64]uint64, len(latencyBounds))
	for i, bound := range latencyBounds {
		buckets[bound] = h.bucket[i]
	}
	count, sum := h.count, h.sum
	h.mu.Unlock()
	c.out <- prometheus.MustNewConstHistogram(descLatency, count, sum, buckets, slices.Concat(c.node, labels)...)
}

// Observe records the latency of a request.
func (m *Requests) Observe(_ *remoting.Conn, req *remoting.Command, code int32, took time.Duration) {
	k := callKind{request: req.Code, response: code, oneway: req.IsOneway(), held: req.IsLongPoll()}
	m.record(k, took, 1)
}

// ObserveRun records the common latency of n requests of a run.
func (m *Requests) ObserveRun(request int32, oneway bool, code int32, took time.Duration, n int) {
	m.record(callKind{request: request, response: code, oneway: oneway}, took, n)
}

func (m *Requests) record(k callKind, took time.Duration, n int) {
	m.mu.RLock()
	h := m.latencies[k]
	m.mu.RUnlock()
	if h == nil {
		if h = m.first(k); h == nil {
			return
		}
	}
	h.add(took, n)
}

// first returns the histogram for calls of kind k and creates it if need be. It
// returns nil for an unknown request code, so that clients cannot invent labels.
func (m *Requests) first(k callKind) *histogram {
	if !knownRequests[k.request] {
		return nil
	}
	if !knownResponses[k.response] {
		k.response = -1 // the answer of a client, which was relayed
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.latencies[k]
	if h == nil {
		h = new(histogram)
		if m.latencies == nil {
			m.latencies = make(map[callKind]*histogram)
		}
		m.latencies[k] = h
	}
	return h
}

var knownRequests = func() map[int32]bool {
	known := make(map[int32]bool)
	for _, c := range remoting.RequestCodes() {
		known[c.Code] = true
	}
	return known
}()

var knownResponses = func() map[int32]bool {
	known := make(map[int32]bool)
	for _, c := range remoting.ResponseCodes() {
		known[c.Code] = true
	}
	return known
}()

// rpc sends the latencies. It holds no lock meanwhile, since the receiver may pause.
func (m *Requests) rpc(c collector) {
	m.mu.RLock()
	latencies := maps.Clone(m.latencies)
	m.mu.RUnlock()
	for k, h := range latencies {
		result := "success"
		if k.oneway {
			result = "oneway"
		}
		h.send(c, protocolRemoting, strings.ToLower(remoting.RequestName(k.request)), strings.ToLower(remoting.ResponseName(k.response)), yes(k.held), result)
	}
}
