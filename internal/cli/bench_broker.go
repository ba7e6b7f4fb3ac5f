package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	loads "github.com/gantrymq/gantry/internal/bench"
	"github.com/gantrymq/gantry/message"
)

type measurementJSON struct {
	Name string `json:"name"`
	Mode string `json:"mode"`
	loads.Result
}

func (a *app) bench() *cobra.Command {
	return group(&cobra.Command{
		Use:     "bench",
		Short:   "Measure rate and latency",
		Long:    "Puts a load on a running broker, Gantry's or Java's, and measures it.",
		Example: "  gantry bench broker",
	}, a.benchBroker())
}

func (a *app) benchBroker() *cobra.Command {
	var (
		cf           clientFlags
		load         loads.Load
		modes, peers []string
	)
	cmd := &cobra.Command{
		Use:   "broker",
		Short: "Measure how fast brokers take messages",
		Long: `Sends messages to --topic and prints the rate and the latency of calls, for each
mode and peer. The messages stay in the topic until they expire.

Without --rate each caller sends as soon as it can, which gives the highest rate.
With it, latency counts from the time at which a message was due: use that for
percentiles. A batch has 32 messages; oneway waits for no answer, so it measures the
client; request includes a consumer's reply. Name a mode twice to warm a JVM up.`,
		Example: "  gantry bench broker --mode sync --rate 10000\n  gantry bench broker --peer java=127.0.0.1:19876",
		Args:    cobra.NoArgs,
	}
	cmd.RunE = run(func(ctx context.Context, _ []string) error {
		if err := checkLoad(load, modes); err != nil {
			return err
		}
		targets := [][2]string{{"broker", cf.namesrv}}
		for _, peer := range peers {
			name, addr, _ := strings.Cut(peer, "=")
			if _, _, err := splitAddress(addr); err != nil {
				return usagef("--peer %s: want NAME=HOST:PORT", peer)
			}
			targets = append(targets, [2]string{name, addr})
		}
		for _, mode := range modes {
			for _, target := range targets {
				cf.namesrv = target[1]
				if err := a.measure(ctx, &cf, target[0], mode, load); err != nil {
					return err
				}
			}
		}
		return nil
	})
	f := cmd.Flags()
	cf.add(cmd)
	f.StringVar(&load.Topic, "topic", "GantryBench", "the `TOPIC` to send to")
	f.IntVarP(&load.Messages, "count", "n", 100_000, "messages for each mode")
	f.IntVar(&load.Size, "size", 1024, "`BYTES` of a body")
	f.IntVar(&load.Callers, "callers", 64, "senders at a time")
	f.Float64Var(&load.Rate, "rate", 0, "messages a second (default: no limit)")
	f.StringSliceVar(&modes, "mode", []string{"sync", "async", "batch"}, "any of "+strings.Join(loads.Modes, ", "))
	f.StringArrayVar(&peers, "peer", nil, "measure another cluster too, `NAME=ADDR` of its name server; repeatable")
	return cmd
}

func checkLoad(l loads.Load, modes []string) error {
	const maxCallers, maxSize = 100_000, 16 * message.DefaultMaxMessageSize
	switch {
	case l.Messages < 1 || !(l.Rate >= 0):
		return usagef("--count and --rate must be above 0")
	case l.Callers < 1 || l.Callers > maxCallers:
		return usagef("--callers %d: want 1 to %d", l.Callers, maxCallers)
	case l.Size < 1 || l.Size > maxSize:
		return usagef("--size %d: want 1 to %d", l.Size, maxSize)
	}
	for _, mode := range modes {
		if !slices.Contains(loads.Modes, mode) {
			return usagef("--mode %s: want %s", mode, strings.Join(loads.Modes, ", "))
		}
	}
	return nil
}

func (a *app) measure(ctx context.Context, cf *clientFlags, name, mode string, load loads.Load) error {
	c, err := a.connect(cf)
	if err != nil {
		return err
	}
	defer c.Close()
	r, err := loads.Broker(ctx, c, mode, load)
	switch {
	case err != nil:
		return unanswered(fmt.Errorf("%s, %s: %w", name, mode, err))
	case a.json:
		return a.printJSON(measurementJSON{name, mode, r})
	}
	return a.printf("%-10s %-11s %8.0f messages/s  p50 %.2f  p99 %.2f  p99.9 %.2f  max %.2f ms\n", name, mode, r.PerSecond, r.P50, r.P99, r.P999, r.Max)
}
