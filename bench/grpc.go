package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/grpcwire"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const (
	grpcPort = "8081" // the default of Gantry
	grpcAddr = brokerHost + ":" + grpcPort

	// grpcPoll is the shortest long poll that RocketMQ's proxy grants.
	grpcPoll = 5 * time.Second
)

var (
	gantryGRPC = broker{name: ourName, protocol: rocketMQ{}, servers: []server{{gantryCommand, listens(grpcAddr)}}}
	// rocketMQProxy is the proxy with the broker inside, which costs less than two processes.
	rocketMQProxy = broker{name: rocketMQBroker.name, protocol: rocketMQ{}, jvm: true, servers: []server{nameServer, {proxyCommand, listens(grpcAddr)}}}
)

func proxyCommand(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
	conf, err := r.writeJavaBrokerConf(dir, s.conf()+"namesrvAddr="+javaNameServer+"\n")
	proxyConf := filepath.Join(dir, "proxy.json")
	text := fmt.Appendf(nil, `{"rocketMQClusterName":"DefaultCluster","namesrvAddr":%q,"localServeAddr":%q,"grpcServerPort":%s}`, javaNameServer, brokerHost, grpcPort)
	cmd := r.java(ctx, "proxy-5.4.0", "2g", "org.apache.rocketmq.proxy.ProxyStartup", "-pm", "local", "-bc", conf, "-pc", proxyConf)
	return cmd, errors.Join(err, writeFile(proxyConf, text))
}

func connectGRPC(_ context.Context, r *runner, b *running, l steadyLoad) (steadyClients, error) {
	return newLeanClients(b, l, steadyGroup, grpcAddr, grpcProtocol{}, grpcwire.MaxInFlight, r.grpcConsumers)
}

// grpcSends are the ways to send over gRPC at full speed.
var grpcSends = []way{
	{mode: "grpc-send-1", sends: bench.Sends{Messages: 20_000, Batch: 1, InFlight: 1}},
	{mode: "grpc-send-256", sends: bench.Sends{Messages: 300_000, Batch: 1, InFlight: grpcwire.MaxInFlight}},
}

// grpcAtFullSpeed measures Gantry alone, each round at a new broker.
func grpcAtFullSpeed(ctx context.Context, r *runner) error {
	messages := queues * r.backlogOfQueue()
	messages += messages / ackShare
	for _, w := range grpcSends {
		messages += r.storedBy(w)
	}
	s := setup{queues: queues, space: int64(messages)*recordSize + spareRoom}
	for range r.rounds {
		if err := r.with(ctx, gantryGRPC, s, func(b *running) error { return r.grpcRound(ctx, b) }); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) grpcRound(ctx context.Context, b *running) error {
	measure := func(mode string, run func() (bench.Result, error)) error {
		bench.AwaitIdle(ctx, b.pids[0], time.Second)
		res, err := run()
		if err != nil {
			return fmt.Errorf("%s: %w", mode, err)
		}
		res.Name, res.Mode = b.name, mode
		r.keep(res)
		return nil
	}
	// A new group begins at the end of the queues, so its consumers come before the backlog. They share
	// all queues, and each may take a few messages too many, for which those of the sends make up.
	group := b.newGroup()
	shares, err := connect(grpcAddr, queues, func(c *wire.Conn, _ int) (bench.Share, error) {
		consumer, err := grpcProtocol{}.follower(c, group, queues, true)
		return bench.Share{Consumer: consumer, Messages: r.backlogOfQueue()}, err
	})
	if err != nil {
		return err
	}
	for _, w := range grpcSends {
		producers, err := connect(grpcAddr, 1, grpcProtocol{}.steadyProducer)
		if err != nil {
			return err
		}
		w.sends.Messages, w.sends.For, w.sends.PIDs = r.scaled(w.sends.Messages), rowTime, b.pids
		if err := measure(w.mode, func() (bench.Result, error) { return w.sends.Run(ctx, producers...) }); err != nil {
			return err
		}
	}
	if err := r.fill(ctx, b); err != nil {
		return err
	}
	return measure("grpc-receive", func() (bench.Result, error) { return bench.Consume(ctx, b.pids[0], rowTime, shares...) })
}

// grpcProtocol is the protocol of RocketMQ 5's clients.
type grpcProtocol struct{}

func (grpcProtocol) steadyProducer(conn *wire.Conn, _ int) (wire.Producer, error) {
	return grpcwire.Client{Conn: conn, Addr: grpcAddr, Topic: topic}.Producer(randomBody())
}

func (grpcProtocol) follower(conn *wire.Conn, group string, _ int, _ bool) (wire.Consumer, error) {
	return grpcwire.Client{Conn: conn, Addr: grpcAddr, Topic: topic}.Consumer(group, grpcPoll)
}
