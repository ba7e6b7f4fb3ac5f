// Package exporter hands metrics to monitoring: as the page that Prometheus scrapes, and by OTLP
// over gRPC.
//
// A broker with many topics has hundreds of thousands of series, and their objects take several
// times the memory of their encoding. So both ways collect a batch at a time and keep only
// its encoding, and only one collection runs at a time.
package exporter

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	batchSize = 2048 // metrics
	// leastLoan is borrowed for a first collection, whose size is unknown.
	leastLoan = 512 << 10
)

// A Source is the metrics of a process. Its methods may be called concurrently.
type Source struct {
	collectors []prometheus.Collector
	labels     []*dto.LabelPair
	memory     *base.Budget

	turn     base.Semaphore
	lastSize atomic.Int64 // of the last encoding
}

// NewSource returns the metrics of collectors, with labels added to each. memory may be nil.
func NewSource(memory *base.Budget, labels []Pair, collectors ...prometheus.Collector) *Source {
	s := &Source{collectors: collectors, memory: memory, turn: make(base.Semaphore, 1)}
	for _, l := range labels {
		s.labels = append(s.labels, &dto.LabelPair{Name: new(l.Name), Value: new(l.Value)})
	}
	return s
}

// gather waits for its turn and passes all metrics to encode, which returns the bytes that it
// keeps of them. A family may come in several batches. The loan covers those bytes.
func (s *Source) gather(ctx context.Context, encode func([]*dto.MetricFamily) (int, error)) (*base.Loan, error) {
	if !s.turn.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	defer s.turn.Release()
	// Monitoring is needed most when memory is short, so this loan is not rejected.
	estimate, err := s.memory.BorrowMore(ctx.Done(), max(s.lastSize.Load(), leastLoan))
	if err != nil {
		return nil, err
	}
	defer estimate.Return()

	metrics := make(chan prometheus.Metric, batchSize/8)
	go s.collect(metrics)
	size := 0
	for more := true; more; { // the channel is emptied also after an error, or collect would not end
		var b batch
		for m := range metrics {
			if b = append(b, m); len(b) == batchSize {
				break
			}
		}
		more = len(b) == batchSize
		if err == nil {
			var n int
			n, err = s.encodeBatch(b, encode)
			size += n
		}
	}
	if err != nil {
		return nil, err
	}
	s.lastSize.Store(int64(size))
	return s.memory.Owe(int64(size)), nil
}

func (s *Source) collect(out chan<- prometheus.Metric) {
	defer close(out)
	defer func() {
		if p := recover(); p != nil {
			err := fmt.Errorf("a collector has panicked: %v", p)
			out <- prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(err), err)
		}
	}()
	for _, c := range s.collectors {
		c.Collect(out)
	}
}

func (s *Source) encodeBatch(b batch, encode func([]*dto.MetricFamily) (int, error)) (int, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(b)
	families, err := registry.Gather()
	if err != nil {
		return 0, err
	}
	for _, f := range families {
		for _, m := range f.Metric {
			for _, added := range s.labels {
				if !slices.ContainsFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName() == added.GetName() }) {
					m.Label = append(slices.Clip(m.Label), added)
				}
			}
		}
	}
	return encode(families)
}

// A batch is a prometheus.Collector of metrics that were collected already.
type batch []prometheus.Metric

func (batch) Describe(chan<- *prometheus.Desc) {}

func (b batch) Collect(out chan<- prometheus.Metric) {
	for _, m := range b {
		out <- m
	}
}
