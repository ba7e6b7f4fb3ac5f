package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/bench/diskstat"
	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// durableStep compares brokers that acknowledge a message only when it is on the disk.
const durableStep = "durable"

const onCloud, onLocal = "cloud", "local"

// A site is the kind of disk and the number of replicas of a broker. On the cloud, each replica has a disk of its own.
type site struct {
	disk     string
	replicas int
}

var sites = []site{{onCloud, 1}, {onLocal, 1}, {onCloud, replicas}, {onLocal, replicas}}

func (s site) mode(l durableLoad) string { return fmt.Sprintf("%s-%d-%s", s.disk, s.replicas, l.mode) }

func (s site) String() string {
	if s.replicas == 1 {
		return s.disk + " disk"
	}
	return s.disk + " disk, three replicas"
}

// A durableLoad is a way to send at full speed, or a steady load if it has a rate.
type durableLoad struct {
	way
	rate float64
	acks bool
}

const steadyQueues = 16

// durableLoads run at one broker in this order, so that a JVM warms up only once. A new group first reads
// what the topic has. That is quick for pulls and slow for pops, and there is too much of it after the sends.
var durableLoads = func() []durableLoad {
	all := []durableLoad{
		{way{mode: "pops", about: "10 000 pops a second"}, 10_000, true},
		{way{mode: "pulls", about: "10 000 pulls a second"}, 10_000, false},
	}
	for _, w := range ways {
		if w.consumer == nil {
			all = append(all, durableLoad{way: w})
		}
	}
	return all
}()

// durableRowOf returns what a mode of the step durable measures.
func durableRowOf(mode string) (site, durableLoad, bool) {
	for _, s := range sites {
		for _, l := range durableLoads {
			if s.mode(l) == mode {
				return s, l, true
			}
		}
	}
	return site{}, durableLoad{}, false
}

// runDurable gives each broker a turn in each round. A failure costs only the rows that it prevents.
func runDurable(ctx context.Context, r *runner) (failures error) {
	o := r.durable
	loads := slices.DeleteFunc(slices.Clone(durableLoads), func(l durableLoad) bool { return !o.loads.has(l.mode) })
	for _, s := range sites {
		if !o.disks.has(s.disk) || !o.replicas.has(strconv.Itoa(s.replicas)) {
			continue
		}
		for range r.rounds {
			for _, c := range contenders {
				if ctx.Err() == nil && r.takesPart(c) {
					t := turn{runner: *r, contender: c, site: s, left: loads}
					failures = errors.Join(failures, t.run(ctx))
				}
			}
		}
	}
	return failures
}

func (r *runner) takesPart(c contender) bool {
	switch {
	case c.key == earlierKey && r.durable.earlier == "":
		return false
	case r.withoutPeers && !c.isGantry(), r.withoutJVMs && c.alone.jvm:
		return false
	}
	return r.durable.brokers.has(c.key)
}

// A turn is the loads at one new broker.
type turn struct {
	runner
	contender contender
	site      site
	left      []durableLoad // that have neither a result nor an error yet
	build     string

	broker *running
	disk   *diskstat.Disk // of the first replica
}

func (t *turn) run(ctx context.Context) (failures error) {
	if t.contender.key == earlierKey {
		t.gantry, t.contender.name = t.durable.earlier, filepath.Base(t.durable.earlier)
	}
	if t.contender.isGantry() {
		program, err := os.ReadFile(t.gantry)
		if err != nil {
			return err
		}
		t.build = fmt.Sprintf("%.6x", sha256.Sum256(append(program, t.gantryFlags...)))
	}
	for len(t.left) > 0 {
		failures = errors.Join(failures, t.atNewBroker(ctx))
	}
	return failures
}

// atNewBroker measures the loads that are left. It ends early if pops have not kept up, because
// the broker would still be busy with their acks and redeliveries during the next loads.
func (t *turn) atNewBroker(ctx context.Context) (failures error) {
	limited, cancel := context.WithTimeout(ctx, t.timeout+t.warmUpLimit+time.Duration(len(t.left))*(t.warmUp+2*t.steadyTime))
	defer cancel()
	// finish records the first of the loads that are left. An interrupt is no failure of the broker.
	finish := func(res bench.Result, warm *warmth, err error) {
		if ctx.Err() == nil {
			failures = errors.Join(failures, t.save(t.left[0], res, warm, err))
		}
		t.left = t.left[1:]
	}
	began, hasStarted := time.Now(), false
	err := t.with(limited, t.contender.broker(t.site.replicas), t.setup(), func(b *running) error {
		log.Printf("%s is ready on the %v after %.1f s", b.name, t.site, time.Since(began).Seconds())
		hasStarted, t.broker, t.disk = true, b, diskstat.Open(b.storeDirs()[0])
		defer t.disk.Close()
		for len(t.left) > 0 {
			l := t.left[0]
			res, warm, err := t.measureLoad(limited, l)
			finish(res, warm, err)
			if l.acks && (err != nil || fellBehind(res)) {
				break
			}
		}
		return failures // so that the broker's output is printed
	})
	for !hasStarted && len(t.left) > 0 {
		finish(bench.Result{}, nil, err)
	}
	return cmp.Or(failures, err)
}

func (t *turn) setup() setup {
	space := 0
	for _, l := range t.left {
		space += t.scaled(l.sends.Messages+int(l.rate*t.steadyTime.Seconds())) * recordSize
	}
	return setup{
		queues: steadyQueues, space: int64(space), syncFlush: t.contender.syncs,
		replicas: t.site.replicas, onCloudDisks: t.site.disk == onCloud, profiles: t.isProfiled(),
	}
}

func (t *turn) isProfiled() bool { return t.durable.profiles != "" && t.contender.isGantry() }

// save saves one row, and returns its error.
func (t *turn) save(l durableLoad, res bench.Result, warm *warmth, failure error) error {
	res.Name, res.Mode = t.contender.name, t.site.mode(l)
	rec := t.record
	rec.Step, rec.Build, rec.Seconds, rec.Load = fmt.Sprintf("%s: %s, %s", durableStep, res.Mode, res.Name), t.build, res.Seconds, loadAverage()
	if failure != nil {
		rec.Error = strings.ReplaceAll(failure.Error(), "\n", "; ")
		failure = fmt.Errorf("%s, %s: %w", res.Mode, res.Name, failure)
		log.Print("FAILED: ", failure)
		return errors.Join(failure, t.saveRow(rec))
	}
	rec.Results = []bench.Result{res}
	line := fmt.Sprintf("%-18s %-27s %v", res.Mode, res.Name, res)
	if res.Syncs > 0 {
		line += fmt.Sprintf("  for each sync: %.1f messages, %.2f writes", figures["perSync"].Of(res), figures["writes"].Of(res))
	}
	if warm != nil {
		rec.Warmth = map[int]warmth{0: *warm}
		line += "  compilers " + percent(warm.Compilers)
	}
	fmt.Println(line)
	return t.saveRow(rec)
}

// measureLoad warms the broker up with a load, and measures it. Without a JVM, warm is nil.
func (t *turn) measureLoad(ctx context.Context, l durableLoad) (res bench.Result, warm *warmth, err error) {
	const waysOfSending = 5 // they share one warm-up, since they use the same code
	b := t.broker
	run := func(d time.Duration) (bench.Result, error) { return t.send(ctx, l.way, d) }
	length, warmUp := min(rowTime, t.steadyTime), t.warmUp/waysOfSending
	if l.rate > 0 {
		length, warmUp = t.steadyTime, t.warmUp
	}
	if !b.jvm {
		warmUp = min(warmUp, length/10)
	}
	if l.rate > 0 {
		clients, err := t.follow(ctx, l, warmUp)
		if err != nil {
			return res, nil, fmt.Errorf("warm up: %w", err)
		}
		defer clients.Close()
		run = func(d time.Duration) (bench.Result, error) { return t.steady(ctx, clients, d) }
	} else if _, err := run(warmUp); err != nil {
		return res, nil, fmt.Errorf("warm up: %w", err)
	}
	once := func() (bench.Result, error) {
		return t.countingDisk(ctx, func() (bench.Result, error) { return run(length) })
	}
	if b.jvm {
		res, warm, err = untilWarm(t.warmUpLimit/time.Duration(len(durableLoads)), func() time.Duration { return compilerTime(b.pids) }, once)
	} else {
		res, err = once()
	}
	res.Offered = l.rate * t.scale
	if err == nil && t.isProfiled() {
		file := filepath.Join(t.durable.profiles, t.site.mode(l)+"-"+t.contender.key+".pprof")
		err = profile(ctx, file, length, run)
	}
	return res, warm, err
}

// send uses the producers that gather sends as the broker's own client does. Kafka syncs for each
// request and handles those of a connection one at a time, so it would share no sync otherwise.
func (t *turn) send(ctx context.Context, w way, d time.Duration) (bench.Result, error) {
	producers, err := connect(brokerAddr, w.conns, func(c *wire.Conn, _ int) (wire.Producer, error) { return t.broker.protocol.steadyProducer(c, queues) })
	if err != nil {
		return bench.Result{}, err
	}
	w.sends.Messages, w.sends.For, w.sends.PIDs = t.scaled(w.sends.Messages), d, t.broker.pids
	return w.sends.Run(ctx, producers...)
}

// follow returns the clients of a steady load after their warm-up. That waits for the consumer
// twice a second, so that a slow broker gathers no backlog before it is measured.
func (t *turn) follow(ctx context.Context, l durableLoad, warmUp time.Duration) (leanClients, error) {
	steady := steadyLoad{rate: l.rate * t.scale, queues: steadyQueues, acks: l.acks}
	clients, err := newLeanClients(t.broker, steady, t.broker.newGroup(), brokerAddr, t.broker.protocol, 1024, 1)
	if err != nil {
		return clients, err
	}
	for began := time.Now(); time.Since(began) < warmUp; {
		if _, err := clients.run(ctx, min(warmUp, time.Second/2)); err != nil {
			clients.Close()
			return clients, err
		}
	}
	return clients, nil
}

// steady does not wait long for the consumer of a peer. It has fallen behind then, and its rate says so.
func (t *turn) steady(ctx context.Context, clients leanClients, d time.Duration) (bench.Result, error) {
	if t.contender.isGantry() {
		return clients.run(ctx, d)
	}
	clients.Patience = 3 * time.Second
	res, err := clients.run(ctx, d)
	if errors.Is(err, bench.ErrMissing) {
		return res, nil
	}
	return res, err
}

// countingDisk adds the work of the disk to a measurement. It first lets the disks catch up, so that a row does not pay for the one before.
func (t *turn) countingDisk(ctx context.Context, measure func() (bench.Result, error)) (bench.Result, error) {
	if err := exec.CommandContext(ctx, "sync", append([]string{"--file-system"}, t.broker.storeDirs()...)...).Run(); err != nil {
		return bench.Result{}, fmt.Errorf("sync the disks: %w", err)
	}
	before := t.disk.Counts()
	res, err := measure()
	after := t.disk.Counts()
	res.DiskWrites, res.DiskWritten, res.Syncs = after.Writes-before.Writes, after.Bytes-before.Bytes, after.Syncs-before.Syncs
	return res, err
}
