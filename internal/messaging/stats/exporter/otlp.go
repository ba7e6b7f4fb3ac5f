package exporter

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vnet"
)

// exportMethod takes an ExportMetricsServiceRequest, which has the encoding of a MetricsData.
// The package with the service's own types would bring an HTTP gateway into the program.
const exportMethod = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"

// OTLPOptions say where metrics are pushed, and how.
type OTLPOptions struct {
	Target            Target
	Headers           []Pair
	Interval, Timeout time.Duration
	// Delta sends of counters and histograms only what was added since the last export.
	Delta bool
	// Resource has the attributes by which a collector tells this process from others.
	Resource []Pair
}

// A Target is the address of a collector.
type Target struct {
	Addr string // host:port
	TLS  bool
}

// ParseTarget reads "http://host:port" or "https://host:port". As in RocketMQ, an address
// without a scheme means TLS.
func ParseTarget(text string) (Target, error) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
		return Target{}, errors.New("want the collector's address: http://HOST:PORT, or https://HOST:PORT for TLS")
	}
	return Target{net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme)), u.Scheme == "https"}, nil
}

// A Pusher exports the metrics of a Source at intervals.
type Pusher struct {
	source *Source
	opts   OTLPOptions
	log    *slog.Logger
	conn   *grpc.ClientConn

	started time.Time
	sent    map[string]point // by series, under Delta: what the collector has got
	failing bool

	stop context.CancelFunc
	done chan struct{}
}

// Push starts to export. It connects when there is something to send. The caller has to call Close.
func (s *Source) Push(network vnet.Network, opts OTLPOptions, log *slog.Logger) (*Pusher, error) {
	security := insecure.NewCredentials()
	if opts.Target.TLS {
		security = credentials.NewTLS(new(tls.Config))
	}
	options := []grpc.DialOption{grpc.WithTransportCredentials(security)}
	if network != vnet.OS() { // with a dialer of ours, gRPC would ignore HTTPS_PROXY
		options = append(options, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return network.Dial(ctx, "tcp", addr) }))
	}
	conn, err := grpc.NewClient("passthrough:///"+opts.Target.Addr, options...)
	if err != nil {
		return nil, fmt.Errorf("OTLP collector %s: %w", opts.Target.Addr, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &Pusher{source: s, opts: opts, log: base.LoggerOrDiscard(log), conn: conn, started: time.Now(), stop: stop, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		// An export is not cancelled: the collector might have got it, and under Delta get it again.
		base.Every(ctx.Done(), opts.Interval, p.exportAndLog)
	}()
	return p, nil
}

// Close exports once more and disconnects.
func (p *Pusher) Close() {
	p.stop()
	<-p.done
	if !p.failing { // a collector that is away must not delay the shutdown
		p.exportAndLog()
	}
	p.conn.Close()
}

// exportAndLog logs the first failure of a series of them, and their end.
func (p *Pusher) exportAndLog() {
	err := p.export(context.Background())
	switch {
	case err != nil && !p.failing:
		p.log.Warn("metrics cannot be exported; check metricsGrpcExporterTarget, which means TLS unless it begins with http://", "collector", p.opts.Target.Addr, "err", err)
	case err == nil && p.failing:
		p.log.Info("metrics are exported again", "collector", p.opts.Target.Addr)
	}
	p.failing = err != nil
}

// A request is an encoded batch, with the points that the collector has once it has accepted it.
type request struct {
	data   []byte
	points map[string]point
}

// export sends a request for each batch, which keeps them below the 4 MiB that collectors take.
func (p *Pusher) export(ctx context.Context) error {
	var requests []request
	now := time.Now()
	loan, err := p.source.gather(ctx, func(families []*dto.MetricFamily) (int, error) {
		c := converter{resource: p.opts.Resource, started: p.started, now: now, delta: p.opts.Delta, before: p.sent, points: make(map[string]point)}
		data, err := proto.Marshal(&metricspb.MetricsData{ResourceMetrics: c.convert(families)})
		requests = append(requests, request{data, c.points})
		return len(data), err
	})
	if err != nil {
		return err
	}
	defer loan.Return()
	for _, h := range p.opts.Headers {
		ctx = metadata.AppendToOutgoingContext(ctx, h.Name, h.Value)
	}
	sent := make(map[string]point) // without the series that have ended
	for _, r := range requests {
		if err == nil {
			err = p.send(ctx, r.data)
		}
		for series, now := range r.points {
			if err == nil {
				sent[series] = now
			} else if before, ok := p.sent[series]; ok {
				sent[series] = before
			}
		}
	}
	p.sent = sent
	return err
}

// send passes encoded bytes through gRPC as the unknown fields of an empty message.
func (p *Pusher) send(ctx context.Context, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, p.opts.Timeout)
	defer cancel()
	var req, resp emptypb.Empty
	req.ProtoReflect().SetUnknown(data)
	if err := p.conn.Invoke(ctx, exportMethod, &req, &resp); err != nil {
		return err
	}
	// The only field of the response is its partial_success, which has the reason in field 2.
	if reason := bytesField(bytesField(resp.ProtoReflect().GetUnknown(), 1), 2); len(reason) > 0 {
		p.log.Warn("the collector has not accepted all metrics", "collector", p.opts.Target.Addr, "reason", fmt.Sprintf("%.300s", reason))
	}
	return nil
}

// bytesField returns a field of an encoded message, or nil.
func bytesField(data []byte, want protowire.Number) []byte {
	for {
		number, typ, size := protowire.ConsumeField(data)
		if size < 0 {
			return nil
		}
		if number == want && typ == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(data)
			value, _ := protowire.ConsumeBytes(data[tagSize:])
			return value
		}
		data = data[size:]
	}
}
