package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// rocketMQWithRoutes registers with a name server, which Java's clients need.
var rocketMQWithRoutes = broker{
	name: rocketMQBroker.name, protocol: rocketMQ{}, jvm: true,
	servers: []server{nameServer, {routedRocketMQCommand, listens(brokerAddr)}},
}

func routedRocketMQCommand(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
	cmd, err := rocketMQCommand(ctx, r, dir, s)
	cmd.Args = append(cmd.Args, "-n", javaNameServer)
	return cmd, err
}

// javaClients are a broker's own clients, in one JVM that runs SteadyBench.java.
type javaClients struct {
	cmd  *exec.Cmd
	in   io.Writer
	out  *bufio.Scanner
	pids []int // of the broker
}

func connectJava(ctx context.Context, r *runner, b *running, l steadyLoad) (steadyClients, error) {
	client, addr := "rocketmq", javaNameServer
	switch b.protocol.(type) {
	case kafka:
		client, addr = "kafka", brokerAddr
	case nats:
		client, addr = "nats", brokerAddr
	}
	cmd := r.java(ctx, "jnats-2.25.3 kafka-4.4.0 java-5.4.0", "1g", "SteadyBench", client, addr, fmt.Sprint(l.queues), fmt.Sprint(l.rate))
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, r.silenceJava()); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c := &javaClients{cmd, in, bufio.NewScanner(out), b.pids}
	if _, err := c.await("ready"); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// await returns the next line with a prefix, and skips what the clients log.
func (c *javaClients) await(prefix string) ([]byte, error) {
	for c.out.Scan() {
		if strings.HasPrefix(c.out.Text(), prefix) {
			return c.out.Bytes(), nil
		}
	}
	return nil, errors.Join(errors.New("the JVM of the clients has ended"), c.out.Err())
}

func (c *javaClients) cpu() (sum time.Duration) {
	for _, pid := range c.pids {
		sum += bench.CPUTime(pid)
	}
	return sum
}

func (c *javaClients) run(ctx context.Context, d time.Duration) (bench.Result, error) {
	defer context.AfterFunc(ctx, c.kill)()
	before := c.cpu()
	_, _ = fmt.Fprintln(c.in, d.Milliseconds()) // await reports a JVM that has ended
	line, err := c.await(`{"sent":`)
	if err != nil {
		return bench.Result{}, errors.Join(context.Cause(ctx), err)
	}
	var res struct {
		bench.Result
		Sent int
	}
	if err := json.Unmarshal(line, &res); err != nil {
		return bench.Result{}, err
	}
	res.CPU = ratio(float64((c.cpu() - before).Microseconds()), float64(res.Messages))
	if res.Messages < res.Sent {
		err = fmt.Errorf("%w: only %d of %d have arrived", bench.ErrMissing, res.Messages, res.Sent)
	}
	return res.Result, err
}

func (c *javaClients) jvms() []int { return []int{c.cmd.Process.Pid} }

func (c *javaClients) kill() { _ = c.cmd.Process.Kill() } // it may have ended

func (c *javaClients) Close() {
	c.kill()
	_ = c.cmd.Wait() // it is killed
}
