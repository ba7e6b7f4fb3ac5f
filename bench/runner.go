package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// A runner runs the programs of one step and collects their results.
type runner struct {
	options
	record
	// saveRow adds to the saved results at once. A step that uses it has no record of its own.
	saveRow func(record) error
}

// runStep gives the step its own directory, so that a killed program leaves nothing.
func (o options) runStep(ctx context.Context, s step, saveRow func(record) error) record {
	longest := o.timeout + time.Duration(o.rounds*len(brokers))*(o.warmUp+o.warmUpLimit+o.steadyTime)
	switch s.name {
	case enduranceMode:
		longest = o.timeout + o.enduranceTime
	case largeStep:
		longest = o.timeout + o.large.longest()
	case durableStep:
		longest = math.MaxInt64 // each turn has a limit of its own
	}
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	r := runner{o, record{Step: s.name, Setting: o.setting(), Scale: o.scale, Load: loadAverage()}, saveRow}
	if s.name == grpcMode && o.grpcConsumers > 1 {
		r.Setting += fmt.Sprintf("; %d consumers over gRPC", o.grpcConsumers)
	}
	log.Printf("step %s, load %s", s.name, r.Load)
	began := time.Now()
	err := bench.InScratch(o.dir, func(dir string) error {
		r.dir = dir
		return s.run(ctx, &r)
	})
	r.Seconds = time.Since(began).Seconds()
	if err != nil {
		r.Error = strings.ReplaceAll(cmp.Or(ctx.Err(), err).Error(), "\n", "; ")
		log.Printf("step %s FAILED: %s", s.name, r.Error)
	}
	return r.record
}

func loadAverage() string {
	text, _ := os.ReadFile("/proc/loadavg")
	load, _, _ := strings.Cut(string(text), " ")
	return load
}

func (o options) setting() string {
	return fmt.Sprintf("%s: Gantry %s, %s, %s; %s, %d GiB of memory", time.Now().Format(time.DateOnly), o.version, runtime.Version(),
		javaVersion(), bench.Machine(o.dir), bench.Meminfo("MemTotal")>>30)
}

func (r *runner) tool(name string) string { return filepath.Join(r.tools, name) }

func (r *runner) scaled(n int) int { return max(10, int(float64(n)*r.scale)) }

// keep adds results to those of the step, and prints them.
func (r *runner) keep(results ...bench.Result) {
	for _, res := range results {
		r.Results = append(r.Results, res)
		for _, res := range append([]bench.Result{res}, res.Limits...) {
			fmt.Printf("%-12s %-22s %v\n", res.Mode, res.Name, res)
		}
	}
}

// measure runs a program and keeps the results that it prints, also if it fails later.
// name and mode replace theirs, unless they are empty. The report shows the command
// as shown; the arguments in it are appended to those of cmd.
func (r *runner) measure(cmd *exec.Cmd, name, mode, shown string) error {
	r.Commands = append(r.Commands, shown)
	cmd.Args, cmd.Stderr = append(cmd.Args, strings.Fields(shown)[1:]...), os.Stderr
	out, err := cmd.Output()
	for line := range bytes.Lines(out) {
		if line[0] != '{' { // a JVM's log
			continue
		}
		var res bench.Result
		if bad := json.Unmarshal(line, &res); bad != nil {
			err = errors.Join(err, bad)
			continue
		}
		res.Name, res.Mode = cmp.Or(name, res.Name), cmp.Or(mode, res.Mode)
		r.keep(res)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", shown, err)
	}
	return nil
}
