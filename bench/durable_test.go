package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

func contenderOf(key string) contender { return contenders[slices.Index(contenderKeys(), key)] }

func TestDurableRowsAddUpOverRuns(t *testing.T) {
	o := options{tools: "unused", version: "abc1234", dir: t.TempDir(), out: t.TempDir(), scale: 1, timeout: time.Hour}
	// run saves a row for each rate, in a run of its own. A rate of 0 is a failure.
	run := func(key, build string, warm *warmth, rates ...float64) {
		t.Helper()
		save := func(_ context.Context, r *runner) error {
			turn := turn{runner: *r, contender: contenderOf(key), site: sites[0], build: build}
			for _, rate := range rates {
				var failure error
				if rate == 0 {
					failure = errors.New("broken")
				}
				if err := turn.save(tableLoads()[0], bench.Result{Seconds: 1, PerSecond: rate}, warm, failure); !errors.Is(err, failure) {
					t.Fatal(err)
				}
			}
			return nil
		}
		if err := o.run(t.Context(), []step{{durableStep, save}}, []string{durableStep}); err != nil {
			t.Fatal(err)
		}
	}
	pageHas := func(wanted ...string) string {
		t.Helper()
		page := readPage(t, o.out, usersPage)
		for _, want := range wanted {
			if !strings.Contains(page, want) {
				t.Fatalf("%q is missing in:\n%s", want, page)
			}
		}
		return page
	}
	run("gantry", "a", nil, 100, 900)
	run("kafka", "", &warmth{Compilers: 0.5}, 400)
	run("nats", "", nil, 50, 0)
	run("gantry-async", "a", nil, 7000)
	run("gantry", "a", nil, 200)
	page := pageHas("its default | 200/s |", "| 400/s † |", "| 50.0/s |", "| **0.5 ×** † |", "no syncs | 7.00 k/s |",
		"NATS 2.15.3` **failed:** broken", "one send in flight, Kafka 4.4.0"+coldRemark+": rate 2.0 ×")
	if strings.Contains(page, withoutSync+": rate") {
		t.Errorf("a broker without syncs counts as a faster peer in:\n%s", page)
	}

	run("gantry", "b", nil, 600)
	run("kafka", "", &warmth{}, 300)
	run("nats", "", nil, 70)
	page = pageHas("its default | 600/s |", "| 300/s |", "| 60.0/s |", "| **2.0 ×** |")
	if strings.Contains(page, "failed") {
		t.Errorf("a failure outlasts a later success in:\n%s", page)
	}
}

func TestBrokerThatCannotStartFailsOnlyItsRows(t *testing.T) {
	o := options{tools: t.TempDir(), dir: t.TempDir(), out: t.TempDir(), scale: 1, rounds: 1, timeout: time.Hour}
	o.durable = durableOptions{brokers: choice{"nats", "rabbitmq"}, disks: choice{onLocal}, replicas: choice{"1"}, loads: choice{"pulls", "send-1"}}
	if err := o.run(t.Context(), steps, []string{durableStep}); err == nil {
		t.Error("the missing programs are not reported")
	}
	var all records
	if err := all.load(filepath.Join(o.out, usersPage, "results.jsonl")); err != nil {
		t.Fatal(err)
	}
	var failed []string
	for _, r := range all {
		if r.Error != "" {
			failed = append(failed, strings.TrimPrefix(r.Step, "durable: local-1-"))
		}
	}
	if want := []string{"pulls, NATS 2.15.3", "send-1, NATS 2.15.3", "pulls, RabbitMQ 4.2.5", "send-1, RabbitMQ 4.2.5"}; !slices.Equal(failed, want) {
		t.Errorf("failed: %q, want %q", failed, want)
	}
}

// No row may depend on a default, since that of Gantry is not RocketMQ's.
func TestSettingsNameTheFlush(t *testing.T) {
	for key, want := range map[string]string{
		"gantry": "=SYNC_FLUSH", "gantry-async": "=ASYNC_FLUSH", "rocketmq": "=SYNC_FLUSH", "rocketmq-async": "=ASYNC_FLUSH", "nats": "sync_interval: always",
	} {
		for _, s := range sites {
			turn := turn{contender: contenderOf(key), site: s}
			turn.dir = t.TempDir()
			servers := turn.contender.broker(s.replicas).servers
			for i, server := range servers[len(servers)-s.replicas:] {
				cmd, err := server.command(t.Context(), &turn.runner, turn.dir, turn.setup())
				if err != nil {
					t.Fatal(err)
				}
				if text := configurationOf(t, cmd); !strings.Contains(text, want) {
					t.Errorf("%s, %v, server %d: %q is missing in:\n%s", key, s, i, want, text)
				}
			}
		}
	}
}

func configurationOf(t *testing.T, cmd *exec.Cmd) string {
	i := slices.IndexFunc(cmd.Args, func(arg string) bool { return strings.HasSuffix(arg, ".conf") })
	text, err := os.ReadFile(cmd.Args[i])
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
