package server

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/stats/exporter"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// Case: metricsExporterType=OTLP_GRPC.
func TestMetricsAreScrapedAndPushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := pairOptions(memfs.New())
		l, err := o.Network.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		pushed := make(chan []byte, 1)
		collector := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			var req emptypb.Empty
			_ = stream.RecvMsg(&req) // the test then misses the metrics
			pushed <- req.ProtoReflect().GetUnknown()
			return stream.SendMsg(new(emptypb.Empty))
		}))
		go collector.Serve(l)
		defer collector.Stop()

		o.HTTP.Listen, o.Memory = "127.0.0.1:0", base.NewBudget(64<<20)
		o.OTLP = &exporter.OTLPOptions{Target: exporter.Target{Addr: l.Addr().String()}, Interval: time.Hour, Timeout: time.Minute}
		p := newProcess(t, o)
		if err := p.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, page := get(t, p, "/metrics"); !strings.Contains(page, "\ngantry_memory_budget_bytes 6.7108864e+07\n") {
			t.Error("the page lacks the budget")
		}
		b := p.Servers().Broker
		if err := p.Shutdown(t.Context()); err != nil || len(pushed) == 0 {
			t.Fatalf("nothing was exported at the end: %v", err)
		}
		data := <-pushed
		if !bytes.Contains(data, []byte("rocketmq_topic_number")) {
			t.Error("the broker's metrics were not exported")
		}
		var decoded metricspb.MetricsData
		must(t, proto.Unmarshal(data, &decoded))
		got := make(map[string]string)
		for _, a := range decoded.ResourceMetrics[0].GetResource().GetAttributes() {
			got[a.Key] = a.Value.GetStringValue()
		}
		if got["service.name"] != "gantry" || !strings.HasSuffix(got["service.instance.id"], "/"+b.Addr()) || got["gantry.broker.name"] != o.Broker.Config.BrokerName {
			t.Errorf("resource %v", got)
		}
	})
}

func TestBackupAlertFollowsTheInterval(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/chart/alerts.yml")
	must(t, err)
	if !bytes.Contains(rules, []byte("expr: gantry_backup_age_seconds > gantry_backup_interval_seconds + 60\n")) {
		t.Error("GantryBackupBehind does not allow for the interval")
	}
	synctest.Test(t, func(t *testing.T) {
		o := pairOptions(memfs.New())
		o.HTTP.Listen = "127.0.0.1:0"
		p := newProcess(t, o)
		must(t, p.Start(t.Context()))
		must(t, p.Servers().Broker.UpdateSettings(t.Context(), remoting.Fields{{Name: "backupIntervalMillis", Value: "300000"}}))
		if _, page := get(t, p, "/metrics"); !strings.Contains(page, "\ngantry_backup_interval_seconds 300\n") {
			t.Error("the page lacks the interval")
		}
	})
}
