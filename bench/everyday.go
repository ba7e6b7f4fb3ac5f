package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const (
	// settleTime is the warm-up of a broker without a JVM. Gantry's first checkpoint creates the files
	// of the queues in that time, and NATS begins to delete.
	settleTime = keep
	// fileTime is how long a log file of Gantry or RocketMQ lasts, so that each measurement has rolls.
	fileTime = 5 * time.Second
)

// A steadyLoad is a producer at a fixed rate and a consumer that waits for its messages.
type steadyLoad struct {
	mode, about string
	rate        float64
	queues      int
	acks        bool // the consumer acknowledges each message
}

// steadyLoads each differ from the first in one thing.
var steadyLoads = []steadyLoad{
	{"everyday", "10 000 a second, 16 queues, pulls", 10_000, 16, false},
	{"everyday-slow", "1000 a second", 1000, 16, false},
	{"everyday-fast", "50 000 a second", 50_000, 16, false},
	{"everyday-queues", "1000 queues", 10_000, 1000, false},
	{"everyday-pop", "pops with acks", 10_000, 16, true},
}

// steadyPeers are measured in turn with Gantry and the floor. NATS's async mode promises less.
var steadyPeers = []broker{natsBroker, kafkaBroker, rocketMQBroker}

func steadySteps() (all []step) {
	for _, l := range steadyLoads {
		all = append(all, step{l.mode, l.inRounds})
	}
	return all
}

// inRounds gives each broker a turn in each round, so that a noisy minute does not decide between them.
func (l steadyLoad) inRounds(ctx context.Context, r *runner) (failures error) {
	for range r.rounds {
		floor, floorErr := l.measure(ctx, r, floorBroker)
		ours, err := l.measure(ctx, r, gantryBroker)
		if err = errors.Join(floorErr, err); err != nil {
			return err
		}
		ours.Limits = []bench.Result{floor}
		r.keep(ours)
		for _, peer := range steadyPeers {
			if r.withoutPeers {
				break
			}
			res, err := l.measure(ctx, r, peer)
			if failures = errors.Join(failures, err); err == nil {
				r.keep(res)
			}
		}
	}
	return failures
}

// measure starts a broker, warms it up with the load, and measures the load.
func (l steadyLoad) measure(ctx context.Context, r *runner, peer broker) (res bench.Result, err error) {
	warmUp := r.warmUp
	if !peer.jvm {
		warmUp = min(warmUp, settleTime)
	}
	perSecond := int64(l.rate) * recordSize
	if l.acks {
		perSecond += perSecond / ackShare
	}
	others, total := diskUsed(r.dir), warmUp+r.steadyTime
	s := setup{
		queues: l.queues, retention: true, space: perSecond*int64(total.Seconds()+1) + 64<<20,
		logFileSize: max(perSecond*int64(fileTime.Seconds())>>20, 8) << 20,
	}
	if peer.name != floorBroker.name { // the others delete
		s.space = min(s.space, 3<<30)
	}
	err = r.with(ctx, peer, s, func(b *running) error {
		followers, err := connect(brokerAddr, 1, func(c *wire.Conn, _ int) (wire.Consumer, error) {
			return b.protocol.follower(c, b.newGroup(), l.queues, l.acks)
		})
		if err != nil {
			return err
		}
		follower := bench.Follow(followers[0])
		defer follower.Close()
		run := func(ctx context.Context, d time.Duration) (bench.Result, error) {
			producers, err := connect(brokerAddr, 1, func(c *wire.Conn, _ int) (wire.Producer, error) { return b.protocol.steadyProducer(c, l.queues) })
			if err != nil {
				return bench.Result{}, err
			}
			sends := bench.Sends{Messages: math.MaxInt32, Batch: 1, InFlight: 1024, Rate: l.rate, Punctual: true, For: d, PIDs: b.pids}
			return follower.Measure(ctx, sends, producers[0])
		}
		if _, err := run(ctx, warmUp); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
		res, err = watchingDisk(ctx, r.dir, others, func(ctx context.Context) (bench.Result, error) { return run(ctx, r.steadyTime) })
		return err
	})
	res.Name, res.Mode = peer.name, l.mode
	return res, err
}

// fellBehind reports whether a broker has not kept up with the rate.
func (l steadyLoad) fellBehind(res bench.Result) bool { return res.PerSecond < 0.98*l.rate }
