package main

import (
	"context"
	"errors"
	"fmt"
	"log"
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
	// steadyGroup is the consumer's group, also in SteadyBench.java.
	steadyGroup = "Bench"
)

// A steadyLoad is a producer at a fixed rate and a consumer that waits for its messages.
type steadyLoad struct {
	mode, about string
	rate        float64
	queues      int
	acks        bool     // the consumer acknowledges each message
	brokers     []broker // in the order of their turns; the floor is the limit of the one after it
	clients     clientKind
}

type clientKind struct {
	connect func(ctx context.Context, r *runner, b *running, l steadyLoad) (steadyClients, error)
	jvm     bool // they need as long a warm-up as a broker in a JVM
	// othersFrom is the mode that stands in for the brokers that do not speak the clients' protocol.
	othersFrom string
}

var (
	lean     = clientKind{connect: connectLean}
	leanGRPC = clientKind{connect: connectGRPC, othersFrom: "everyday-pop"}
	ownJava  = clientKind{connect: connectJava, jvm: true}
	grpcJava = clientKind{connect: connectJavaGRPC, jvm: true}
	grpcGo   = clientKind{connect: connectGoGRPC}
)

// steadyClients are the producer and the consumer of a steadyLoad.
type steadyClients interface {
	// run sends for so long, and waits for the messages. With bench.ErrMissing the result is valid too.
	run(ctx context.Context, d time.Duration) (bench.Result, error)
	// jvms returns the processes of the clients that run in a JVM.
	jvms() []int
	Close()
}

// loneBrokers lacks NATS's async mode, which promises less than the others.
var loneBrokers = []broker{floorBroker, gantryBroker, natsBroker, kafkaBroker, rocketMQBroker}

// steadyLoads each differ from the first in one thing.
var steadyLoads = []steadyLoad{
	{"everyday", "10 000 a second, 16 queues, pulls", 10_000, 16, false, loneBrokers, lean},
	{"everyday-slow", "1000 a second", 1000, 16, false, loneBrokers, lean},
	{"everyday-fast", "50 000 a second", 50_000, 16, false, loneBrokers, lean},
	{"everyday-queues", "1000 queues", 10_000, 1000, false, loneBrokers, lean},
	{"everyday-pop", "pops with acks", 10_000, 16, true, loneBrokers, lean},
	{grpcMode, "gRPC", 10_000, 16, true, []broker{gantryGRPC, rocketMQProxy}, leanGRPC},
	{"everyday-grpc-java", "gRPC with Apache's Java client", 10_000, 16, true, []broker{gantryGRPC, rocketMQProxy}, grpcJava},
	{"everyday-grpc-go", "gRPC with Apache's Go client", 10_000, 16, true, []broker{gantryGRPC, rocketMQProxy}, grpcGo},
	{"everyday-replicas", "three replicas", 10_000, 16, false, []broker{gantryGroup, natsCluster}, lean},
	{"everyday-java", "each broker's own Java client", 10_000, 16, false, []broker{gantryBroker, natsBroker, kafkaBroker, rocketMQWithRoutes}, ownJava},
}

// steadyLoadOf returns the load of a mode, or the zero value if the mode is of another kind.
func steadyLoadOf(mode string) steadyLoad {
	for _, l := range steadyLoads {
		if l.mode == mode {
			return l
		}
	}
	return steadyLoad{}
}

func steadySteps() (all []step) {
	for _, l := range steadyLoads {
		all = append(all, step{l.mode, l.inRounds})
	}
	return append(all, step{enduranceMode, endurance})
}

const grpcMode, enduranceMode = "everyday-grpc", "endurance"

// endurance gives Gantry alone the first load for a long time, to find its worst latency.
func endurance(ctx context.Context, r *runner) error {
	l := steadyLoads[0]
	l.mode = enduranceMode
	res, _, err := l.measure(ctx, r, gantryBroker, r.enduranceTime)
	if err == nil {
		r.keep(res)
	}
	return err
}

func (b broker) isPeer() bool { return b.name != ourName && b.name != floorBroker.name }

// inRounds gives each broker a turn in each round, so that a noisy minute does not decide between them.
// The failure of a peer does not end the step.
func (l steadyLoad) inRounds(ctx context.Context, r *runner) (failures error) {
	for range r.rounds {
		var limits []bench.Result
		for _, b := range l.brokers {
			if b.isPeer() && r.withoutPeers || b.jvm && r.withoutJVMs {
				continue
			}
			res, warm, err := l.measure(ctx, r, b, r.steadyTime)
			failures = errors.Join(failures, err)
			switch {
			case err != nil && !b.isPeer():
				return failures
			case err != nil:
			case b.name == floorBroker.name:
				limits = []bench.Result{res}
			default:
				res.Limits, limits = limits, nil
				r.keepWith(res, warm)
			}
		}
	}
	return failures
}

// measure starts a broker, warms it up with the load, and measures the load for so long. Without a JVM, warm is nil.
func (l steadyLoad) measure(ctx context.Context, r *runner, b broker, d time.Duration) (res bench.Result, warm *warmth, err error) {
	l.rate *= r.scale
	withJVM := b.jvm || l.clients.jvm
	warmUpTime, repeatTime := min(r.warmUp, settleTime), time.Duration(0)
	if withJVM {
		warmUpTime, repeatTime = r.warmUp, r.warmUpLimit
	}
	others, s := diskUsed(r.dir), l.setup(b, warmUpTime+repeatTime+d)
	err = r.with(ctx, b, s, func(started *running) error {
		// A file expires as soon as it is full. A retention pass just then would delete messages that are on their way.
		if b.name == ourName {
			if err := r.admin(ctx, keepingUnread(steadyGroup, topic)); err != nil {
				return err
			}
		}
		clients, err := l.clients.connect(ctx, r, started, l)
		if err != nil {
			return err
		}
		defer clients.Close()
		run := func(ctx context.Context, d time.Duration) (bench.Result, error) {
			res, err := clients.run(ctx, d)
			// The retention of a peer that falls behind deletes messages before they are delivered.
			if b.isPeer() && errors.Is(err, bench.ErrMissing) {
				log.Printf("%s: %v", b.name, err)
				return res, nil
			}
			return res, err
		}
		if _, err := run(ctx, warmUpTime); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
		once := func() (bench.Result, error) {
			return watchingDisk(ctx, r.dir, others, func(ctx context.Context) (bench.Result, error) { return run(ctx, d) })
		}
		if !withJVM {
			res, err = once()
			return err
		}
		compiling := func() time.Duration { return compilerTime(started.pids) + compilerTime(clients.jvms()) }
		res, warm, err = untilWarm(repeatTime, compiling, once)
		return err
	})
	res.Name, res.Mode, res.Offered = b.name, l.mode, l.rate
	return res, warm, err
}

// setup is for a broker that gets the load for so long.
func (l steadyLoad) setup(b broker, d time.Duration) setup {
	perSecond := int64(l.rate) * recordSize
	if l.acks {
		perSecond += perSecond / ackShare
	}
	s := setup{
		queues: l.queues, retention: true, space: perSecond*int64(d.Seconds()+1)*int64(len(b.servers)) + spareRoom,
		logFileSize: max(perSecond*int64(fileTime.Seconds())>>20, 8) << 20,
	}
	// RocketMQ keeps a file for hours or not at all. It would delete messages that still wait for their
	// pop, and acks before it has read them.
	if l.acks && b.name == rocketMQBroker.name {
		s.retention = false
	}
	if s.retention && b.name != floorBroker.name { // the floor deletes nothing
		s.space = min(s.space, 3<<30)
	}
	return s
}

// fellBehind reports whether a broker has not kept up with the rate.
func fellBehind(res bench.Result) bool { return res.PerSecond < 0.98*res.Offered }

// leanClients are the benchmark's own. Each run has a new producer.
type leanClients struct {
	*bench.Follower
	addr     string
	protocol steadyProtocol
	queues   int
	sends    bench.Sends
}

// connectLean connects clients of the broker's own protocol.
func connectLean(_ context.Context, _ *runner, b *running, l steadyLoad) (steadyClients, error) {
	return newLeanClients(b, l, steadyGroup, brokerAddr, b.protocol, 1024, 1)
}

func newLeanClients(b *running, l steadyLoad, group, addr string, p steadyProtocol, inFlight, consumers int) (leanClients, error) {
	followers, err := connect(addr, consumers, func(c *wire.Conn, _ int) (wire.Consumer, error) { return p.follower(c, group, l.queues, l.acks) })
	if err != nil {
		return leanClients{}, err
	}
	return leanClients{bench.Follow(followers...), addr, p, l.queues, b.steadySends(l.rate, inFlight)}, nil
}

func (b *running) steadySends(rate float64, inFlight int) bench.Sends {
	return bench.Sends{Messages: math.MaxInt32, Batch: 1, InFlight: inFlight, Rate: rate, Punctual: true, PIDs: b.pids}
}

func (leanClients) jvms() []int { return nil }

func (c leanClients) run(ctx context.Context, d time.Duration) (bench.Result, error) {
	producers, err := connect(c.addr, 1, func(conn *wire.Conn, _ int) (wire.Producer, error) { return c.protocol.steadyProducer(conn, c.queues) })
	if err != nil {
		return bench.Result{}, err
	}
	c.sends.For = d
	return c.Measure(ctx, c.sends, producers[0])
}
