// Command gantry is Apache RocketMQ's message store in Go: it looks into store
// directories and writes them. See gantry --help.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	_ "time/tzdata" // time zones by name in images without zone files

	"github.com/gantrymq/gantry/internal/base/crash"
	"github.com/gantrymq/gantry/internal/cli"
)

func main() {
	cli.HidePasswords()
	crash.EndBySignal()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	os.Exit(cli.Main(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
