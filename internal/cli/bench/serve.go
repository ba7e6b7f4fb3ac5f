package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
)

// A Server is a cluster under measurement.
type Server struct {
	NameServer string `json:"nameServer"`
	PID        int    `json:"pid"` // of its broker on this machine; 0: unknown
}

// WithServer runs f beside "program serve", which listens on free loopback ports
// and has a temporary directory inside parent. Without flags it has the default settings.
func WithServer(ctx context.Context, program, parent string, f func(Server) error, flags ...string) error {
	return InScratch(parent, func(dir string) error {
		cmd := exec.CommandContext(ctx, program, "serve", "--json", "--data", dir,
			"--listen", "127.0.0.1:0", "--namesrv-listen", "127.0.0.1:0", "--grpc-listen", "off")
		cmd.Args = append(cmd.Args, flags...)
		cmd.Env = append(cmd.Environ(), "NAMESRV_ADDR=") // it must not join the user's cluster
		cmd.Env = append(cmd.Env, "GOTRACEBACK=crash")   // or only root could read its counters in /proc
		var log bytes.Buffer
		cmd.Stderr = &log
		out, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		stop := func() { _, _ = cmd.Process.Kill(), cmd.Wait() } // its data is thrown away
		var s Server
		if err := json.NewDecoder(out).Decode(&s); err != nil {
			stop()
			return fmt.Errorf("start a broker: %w: %s", cmp.Or(ctx.Err(), err), log.Bytes())
		}
		defer stop()
		return f(s)
	})
}
