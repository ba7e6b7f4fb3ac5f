package cli

import (
	"context"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
)

const maxBenchCount, maxBenchCallers = 2_000_000_000, 100_000

func (a *app) bench() *cobra.Command {
	return group(&cobra.Command{
		Use:     "bench",
		Short:   "Measure rate and latency",
		Long:    "Measures the store on this machine, or brokers, Gantry's or Java's.",
		Example: "  gantry bench store\n  gantry bench broker --dir .",
	}, a.benchStore(), a.benchBroker())
}

// runsAndCleansUp is runs for a command that has things to remove at its end. A closed
// pipe becomes a write error and a closed terminal an interrupt; both would otherwise
// kill the process.
func (a *app) runsAndCleansUp(cmd *cobra.Command, f func(context.Context) error) *cobra.Command {
	return runs(cmd, func(ctx context.Context, _ []string) error {
		defer a.outliveReaders()()
		if signal.Ignored(syscall.SIGHUP) { // under nohup
			return f(ctx)
		}
		hangups, stop := a.catch(syscall.SIGHUP)
		defer stop()
		ctx, interrupt := context.WithCancel(ctx)
		defer interrupt()
		go func() {
			select {
			case <-hangups:
				interrupt()
			case <-ctx.Done():
			}
		}()
		return f(ctx)
	})
}

func fromOneTo(flag string, value, most int) error {
	if value < 1 || value > most {
		return usagef("%s %d: want 1 to %d", flag, value, most)
	}
	return nil
}
