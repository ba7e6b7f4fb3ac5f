package console

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/base"
)

// The history takes about 4 MiB at most.
const (
	sampleInterval = 15 * time.Second
	historyLength  = 6 * time.Hour
	sampledGroups  = 100 // that lag or consume, the worst first
)

// A sample is the cluster at one moment. NaN stands for a figure that is unknown.
type sample struct {
	at           time.Time
	in, out, lag float64
	groups       []groupSample
	otherGroups  float64 // lag and rate of a group that is not listed: 0 or NaN
}

type groupSample struct {
	name     unique.Handle[string]
	lag, out float64
}

func (s sample) group(name unique.Handle[string]) groupSample {
	if i := slices.IndexFunc(s.groups, func(g groupSample) bool { return g.name == name }); i >= 0 {
		return s.groups[i]
	}
	return groupSample{name, s.otherGroups, s.otherGroups}
}

// A history holds the samples of the last hours.
type history struct {
	mu      sync.Mutex
	samples []sample
	brokers []admin.BrokerStatus // of the last sample
	err     error                // of the last sample
}

// record takes samples until ctx ends. Where sampling takes long, it slows down to
// about one a minute.
func (h *history) record(ctx context.Context, a *admin.Admin) {
	for pause := time.Second; base.Sleep(ctx, pause); {
		began := time.Now()
		brokers, brokersErr := brokerStatus(ctx, a)
		groups, groupsErr := lags.GroupSummaries(ctx, a, false)
		h.add(began, brokers, groups, errors.Join(brokersErr, groupsErr))
		pause = max(sampleInterval, base.Rest(began, 20))
	}
}

func brokerStatus(ctx context.Context, a *admin.Admin) ([]admin.BrokerStatus, error) {
	brokers, err := a.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	return a.Status(ctx, brokers)
}

func answers(b admin.BrokerStatus) bool { return b.Err == nil }

func (h *history) add(at time.Time, brokers []admin.BrokerStatus, groups []lags.GroupSummary, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := sample{at: at}
	for _, b := range brokers {
		in, out := h.ratesLocked(at, b)
		if s.out += out; b.ID == 0 { // a slave may count what it replicates
			s.in += in
		}
	}
	for _, g := range groups {
		switch s.lag += float64(g.Lag); {
		case g.Lag == 0 && g.TPS == 0:
		case len(s.groups) < sampledGroups:
			s.groups = append(s.groups, groupSample{unique.Make(g.Name), float64(g.Lag), g.TPS})
		default:
			s.otherGroups = math.NaN()
		}
	}
	if !slices.ContainsFunc(brokers, answers) {
		s.in, s.out = math.NaN(), math.NaN()
	}
	if err != nil && len(groups) == 0 || gapsOf(groups).LeaveOut() { // a chart cannot say that a figure is too small
		s.lag, s.groups, s.otherGroups = math.NaN(), nil, math.NaN()
	}
	h.samples = append(slices.DeleteFunc(h.samples, func(s sample) bool { return at.Sub(s.at) > historyLength }), s)
	h.brokers, h.err = brokers, err
}

// ratesLocked returns a broker's rates since the last sample, so that no burst falls
// between two. For a broker that is new or has restarted it returns the broker's own.
func (h *history) ratesLocked(at time.Time, b admin.BrokerStatus) (in, out float64) {
	for _, old := range h.brokers {
		if old.Addr == b.Addr && answers(old) && old.InTotal <= b.InTotal && old.OutTotal <= b.OutTotal {
			seconds := at.Sub(h.samples[len(h.samples)-1].at).Seconds()
			return float64(b.InTotal-old.InTotal) / seconds, float64(b.OutTotal-old.OutTotal) / seconds
		}
	}
	return b.InTPS, b.OutTPS
}

// since returns the samples from a time on, and the error of the last one.
func (h *history) since(t time.Time) ([]sample, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.samples), func(s sample) bool { return s.at.Before(t) }), h.err
}
