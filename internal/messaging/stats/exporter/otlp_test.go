package exporter

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/prometheus/client_golang/prometheus"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

// A receiver is an OTLP collector that wants a token.
type receiver struct {
	host   *memnet.Host
	target Target
	down   atomic.Bool
	got    chan []string // a line for each point of a request
}

func startReceiver(t *testing.T) *receiver {
	host := memnet.New().Host()
	l, err := host.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &receiver{host: host, target: Target{Addr: l.Addr().String()}, got: make(chan []string, 1)}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		if r.down.Load() || method != "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export" ||
			!slices.Equal(metadata.ValueFromIncomingContext(stream.Context(), "token"), []string{"a:b"}) {
			return status.Error(codes.Unavailable, "no")
		}
		var req metricspb.MetricsData
		if err := stream.RecvMsg(&req); err != nil {
			return err
		}
		select {
		case r.got <- linesOf(&req):
		default:
		}
		return stream.SendMsg(new(emptypb.Empty))
	}))
	go server.Serve(l)
	t.Cleanup(server.Stop)
	return r
}

func linesOf(req *metricspb.MetricsData) (lines []string) {
	for _, m := range req.ResourceMetrics[0].ScopeMetrics[0].Metrics {
		for _, p := range slices.Concat(m.GetSum().GetDataPoints(), m.GetGauge().GetDataPoints()) {
			lines = append(lines, fmt.Sprintf("%s[%s] %s=%s %d %v", m.Name, m.Unit, p.Attributes[0].Key, p.Attributes[0].Value.GetStringValue(), m.GetSum().GetAggregationTemporality(), p.GetAsDouble()))
		}
		for _, p := range m.GetHistogram().GetDataPoints() {
			lines = append(lines, fmt.Sprint(m.Name, p.ExplicitBounds, p.BucketCounts, p.Count, p.GetSum()))
		}
	}
	return lines
}

func (r *receiver) push(t *testing.T, opts OTLPOptions, c ...prometheus.Collector) *Pusher {
	opts.Target, opts.Timeout, opts.Headers = r.target, time.Minute, []Pair{{"Token", "a:b"}}
	p, err := NewSource(nil, nil, c...).Push(r.host, opts, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Case: metricsExporterType=OTLP_GRPC.
func TestMetricsArePushedAtIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startReceiver(t)
		defer r.push(t, OTLPOptions{Interval: time.Millisecond}, topics(1)).Close()
		for range 2 {
			if got, want := <-r.got, []string{"in_total[] topic=0 2 1", "lag[milliseconds] topic=0 0 2"}; !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestDeltasLoseNothingWhileTheCollectorIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startReceiver(t)
		in := prometheus.NewCounter(prometheus.CounterOpts{Name: "in_total", ConstLabels: prometheus.Labels{"topic": "T"}})
		size := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "size", Buckets: []float64{10, 100}})
		p := r.push(t, OTLPOptions{Interval: time.Hour, Delta: true}, in, size)
		for _, n := range []float64{5, 50, 500} {
			in.Inc()
			size.Observe(n)
			r.down.Store(n == 50)
			if n == 500 {
				p.Close()
			} else if err := p.export(t.Context()); (err != nil) != r.down.Load() {
				t.Fatalf("export after %v: %v", n, err)
			}
			want := map[float64][]string{5: {"in_total[] topic=T 1 1", "size[10 100] [1 0 0] 1 5"}, 500: {"in_total[] topic=T 1 2", "size[10 100] [0 1 1] 2 550"}}[n]
			if want == nil {
				continue
			}
			if got := <-r.got; !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestParseTarget(t *testing.T) {
	for text, want := range map[string]Target{
		"collector:4317": {"collector:4317", true}, "http://[::1]:4317/": {"[::1]:4317", false}, "https://collector": {"collector:https", true},
		"": {}, "grpc://collector:4317": {}, "collector:port": {},
	} {
		if got, err := ParseTarget(text); got != want || (err != nil) != (want == Target{}) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

func FuzzSettingsAndResponses(f *testing.F) {
	f.Add("zone:a, token: b:c ,")
	f.Add("http://collector:4317")
	f.Add("\n\x05\x12\x03why")
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = ParseTarget(text)
		_, _ = ParseHeaders(text)
		bytesField(bytesField([]byte(text), 1), 2)
		labels, _ := ParseLabels(text)
		if _, err := NewSource(nil, labels, topics(1)).gather(t.Context(), make(page).add); err != nil {
			t.Errorf("labels %q: %v", labels, err)
		}
	})
}
