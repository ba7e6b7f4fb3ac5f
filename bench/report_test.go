package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

func readPage(t *testing.T, dir, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, page+".md"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

func TestColdJVMsCountOnlyAsLosses(t *testing.T) {
	measure := func(_ context.Context, r *runner) error {
		keep := func(b broker, mode string, v float64, w *warmth) {
			r.keepWith(bench.Result{Name: b.name, Mode: mode, Seconds: 10, Offered: 2, PerSecond: v, P50: v, P99: v, CPU: v}, w)
		}
		keep(gantryBroker, "everyday", 2, nil)
		keep(rocketMQBroker, "everyday", 777, &warmth{Compilers: 0.3})
		keep(rocketMQBroker, "everyday", 3, &warmth{Compilers: 0.01})
		keep(rocketMQBroker, grpcMode, 777, nil)
		keep(gantryBroker, "everyday-java", 777, nil)
		keep(gantryBroker, "everyday-grpc-java", 1, nil)
		keep(gantryBroker, "pull", 111, nil)
		keep(kafkaBroker, "pull", 777, nil)
		keep(broker{name: javaName + "5.4.0"}, "burst", 777, nil)
		return nil
	}
	o := options{tools: "unused", version: "abc1234", dir: t.TempDir(), out: t.TempDir(), scale: 1, timeout: time.Hour}
	for _, name := range []string{"step", "report"} { // the report reads the saved results
		if err := o.run(t.Context(), []step{{"step", measure}}, []string{name}); err != nil {
			t.Fatal(err)
		}
	}
	page := readPage(t, o.out, usersPage)
	for _, want := range []string{
		"pulls of 32 from a backlog, Kafka 4.4.0" + coldRemark + ": rate 7.0 ×",
		"| gantry abc1234 | 2.00 ms |", "| | RocketMQ 5.4.0 | 3.00 ms | 3.00 ms | 3.00 µs | 1 × 10 s |", "have been warm: Kafka 4.4.0.",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("%q is missing in:\n%s", want, page)
		}
	}
	if both := page + readPage(t, o.out, developersPage); strings.Contains(both, "777 ms") || strings.Contains(both, "777/s") {
		t.Errorf("a figure of a cold JVM is shown in:\n%s", both)
	}
}

func TestPagesFollowTheResults(t *testing.T) {
	const docs = "../docs"
	var all records
	if err := all.load(filepath.Join(docs, usersPage, "results.jsonl")); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := writeReport(dir, all); err != nil {
		t.Fatal(err)
	}
	for _, page := range []string{usersPage, developersPage} {
		if readPage(t, dir, page) != readPage(t, docs, page) {
			t.Errorf("docs/%s.md is out of date; run: go run ./bench report", page)
		}
	}
}
