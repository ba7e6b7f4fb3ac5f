package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// allWarm returns a step in which every JVM was warm.
func allWarm(results ...bench.Result) records {
	rec := record{Scale: 1, Results: results, Warmth: make(map[int]warmth)}
	for i := range results {
		rec.Warmth[i] = warmth{}
	}
	return records{rec}
}

// The ratio to the floor is the median of those of the rounds, and a mode that was not measured has an empty cell.
func TestTableOfBrokers(t *testing.T) {
	of := func(b broker, rate, cpu float64, limits ...bench.Result) bench.Result {
		return bench.Result{Name: b.name, Mode: "pull", PerSecond: rate, CPU: cpu, Limits: limits}
	}
	p := report{Records: allWarm(
		of(gantryBroker, 100, 2, of(floorBroker, 900, 1)), of(gantryBroker, 200, 3, of(floorBroker, 900, 2)), of(gantryBroker, 300, 9, of(floorBroker, 900, 3)),
		of(natsBroker, 50, 5), of(kafkaBroker, 400, 3),
	)}
	got := p.Brokers("pull pop")
	for _, want := range []string{
		"| gantry | " + gantryBroker.promise + " | 200/s<br>3.00 µs | |\n",
		"| Kafka 4.4.0 | " + kafkaBroker.promise + " | 400/s<br>3.00 µs | |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in:\n%s", want, got)
		}
	}
	if len(p.ToPeers) != 1 || !strings.HasSuffix(p.ToPeers[0], "Kafka 4.4.0: rate 2.0 ×") {
		t.Errorf("losses: %q", p.ToPeers)
	}
	if got := p.our("pull", "cpuTo"); got != "2.0 ×" {
		t.Errorf("CPU to the floor's: %s", got)
	}
}

func TestTableOfEverydayLoads(t *testing.T) {
	of := func(b broker, rate, p99 float64) bench.Result {
		return bench.Result{Name: b.name, Mode: "everyday", PerSecond: rate, Offered: 10_000, P99: p99}
	}
	p := report{Records: allWarm(
		of(gantryBroker, 10_000, 2), of(natsBroker, 10_000, 1), of(kafkaBroker, 9000, 50),
		of(gantryBroker, 9990, 4), of(natsBroker, 10_000, 1), of(kafkaBroker, 10_000, 10),
	)}
	got := p.Everyday("p99")
	for _, want := range []string{"| gantry | | 3.00 ms (2.00 ms – 4.00 ms) |", "| Kafka 4.4.0 | **fell behind** | 30.0 ms", "Not measured: 1000 a second;"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in:\n%s", want, got)
		}
	}
	if len(p.ToPeers) != 1 || !strings.HasSuffix(p.ToPeers[0], "NATS 2.15.3: p99 3.0 ×") {
		t.Errorf("losses: %q", p.ToPeers)
	}
}

// Every step of a steady load reaches the page by itself.
func TestPageShowsEverySteadyLoad(t *testing.T) {
	pageOf := func(results ...bench.Result) string {
		dir := t.TempDir()
		if err := writeReport(dir, allWarm(results...)); err != nil {
			t.Fatal(err)
		}
		text, _ := os.ReadFile(filepath.Join(dir, developersPage+".md"))
		return string(text)
	}
	check := func(page string, wanted ...string) {
		t.Helper()
		for _, want := range wanted {
			if !strings.Contains(page, want) {
				t.Fatalf("%q is missing in:\n%s", want, page)
			}
		}
	}
	// rounds returns two rounds of each broker. The last broker is behind in one.
	rounds := func(l steadyLoad) (all []bench.Result) {
		for i, b := range l.brokers {
			res := bench.Result{Name: b.name, Mode: l.mode, Offered: l.rate, PerSecond: l.rate, P50: 1}
			all = append(all, res)
			if res.P50 = 3; i == len(l.brokers)-1 {
				res.PerSecond /= 2
			}
			all = append(all, res)
		}
		return all
	}
	const spread = " 2.00 ms (1.00 ms – 3.00 ms) |"
	var withAcks []bench.Result
	for _, l := range steadyLoads {
		check(pageOf(rounds(l)...), "\n| "+l.about+" | | p50 |", "\n| gantry | |"+spread, "\n| "+l.brokers[len(l.brokers)-1].name+" | **fell behind** |"+spread)
		if l.acks {
			withAcks = append(withAcks, rounds(l)...)
		}
	}
	page := pageOf(withAcks...)
	check(page, "| Kafka 4.4.0 | *own protocol* |"+spread, "| NATS 2.15.3 | *own protocol* |", "| floor | *own protocol* |")
	if n := strings.Count(page, "| *own protocol*"); n != 3 || strings.Contains(page, "one long run") {
		t.Errorf("want three borrowed lines and no long run, got %d in:\n%s", n, page)
	}
	long := bench.Result{Name: ourName, Mode: enduranceMode, Offered: 10, PerSecond: 10, Seconds: 60, Max: 42}
	check(pageOf(long), "one long run", "\n| gantry | | 60.0 s | | | | 42.0 ms | | |\n")
}
