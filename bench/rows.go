package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const (
	queues = 4
	// A row ends after its messages or after rowTime.
	rowTime = 2 * time.Second
	// backlog is what consumers read, for each queue. It is a multiple of every size of a pull.
	backlog = 96 << 10
	// recordSize is roughly what a message takes on the disk.
	recordSize = 1300
	// ackShare is the factor by which an ack record is smaller.
	ackShare = 4
	// spareRoom is for what a broker stores besides records.
	spareRoom = 64 << 20
)

// A way is one row of the table of brokers.
type way struct {
	mode, about string
	// A way to send:
	conns int
	sends bench.Sends
	// A way to consume:
	consumer func(p protocol, c *wire.Conn, group string, queue int) (wire.Consumer, error)
}

func pulling(most int) func(protocol, *wire.Conn, string, int) (wire.Consumer, error) {
	return func(p protocol, c *wire.Conn, group string, queue int) (wire.Consumer, error) {
		return p.puller(c, group, queue, most)
	}
}

var (
	manyInFlight = way{"send-1024", "1024 sends in flight", 1, bench.Sends{Messages: 500_000, Batch: 1, InFlight: 1024}, nil}

	ways = []way{
		{"send-1", "one send in flight", 1, bench.Sends{Messages: 20_000, Batch: 1, InFlight: 1}, nil},
		{"send-conns", "64 connections, one send each", 64, bench.Sends{Messages: 64_000, Batch: 1, InFlight: 64}, nil},
		{"send-64", "64 sends in flight", 1, bench.Sends{Messages: 300_000, Batch: 1, InFlight: 64}, nil},
		manyInFlight,
		{"send-batch", "16 batches of 32 in flight", 1, bench.Sends{Messages: 640_000, Batch: 32, InFlight: 16}, nil},
		{mode: "pull", about: "pulls of 32 from a backlog", consumer: pulling(32)},
		{mode: "pull-1024", about: "pulls of 1024 from a backlog", consumer: pulling(1024)},
		{mode: "pop", about: "pops of 32, with acks", consumer: protocol.popper},
	}
)

func wayOf(mode string) (way, bool) {
	i := slices.IndexFunc(ways, func(w way) bool { return w.mode == mode })
	if i < 0 {
		return way{}, false
	}
	return ways[i], true
}

// backlogOfQueue is the scaled backlog.
func (r *runner) backlogOfQueue() int { return max(r.scaled(backlog)>>10, 1) << 10 }

// fill sends the backlog, which is then the beginning of the topic.
func (r *runner) fill(ctx context.Context, b *running) error {
	_, err := b.send(ctx, 1, bench.Sends{Messages: queues * r.backlogOfQueue(), Batch: 32, InFlight: 16})
	return err
}

func (b *running) send(ctx context.Context, conns int, s bench.Sends) (bench.Result, error) {
	producers, err := b.producers(conns)
	if err != nil {
		return bench.Result{}, err
	}
	s.PIDs = b.pids
	return s.Run(ctx, producers...)
}

// consume reads the backlog as a new group.
func (r *runner) consume(ctx context.Context, b *running, w way, longest time.Duration) (bench.Result, error) {
	group := b.newGroup()
	shares, err := connect(brokerAddr, queues, func(c *wire.Conn, queue int) (bench.Share, error) {
		consumer, err := w.consumer(b.protocol, c, group, queue)
		return bench.Share{Consumer: consumer, Messages: r.backlogOfQueue()}, err
	})
	if err != nil {
		return bench.Result{}, err
	}
	return bench.Consume(ctx, b.pids[0], longest, shares...)
}

// measureWay runs one row for at most so long.
func (r *runner) measureWay(ctx context.Context, b *running, w way, longest time.Duration) (res bench.Result, err error) {
	if w.consumer != nil {
		// Some machines drop cached pages after a few idle seconds, and the row would measure the disk.
		if _, err := r.consume(ctx, b, way{consumer: pulling(1024)}, time.Minute); err != nil {
			return res, fmt.Errorf("%s: bring the backlog into the page cache: %w", w.mode, err)
		}
	}
	// What the broker does after the last row must not count for this one.
	bench.AwaitIdle(ctx, b.pids[0], time.Second)
	if w.consumer == nil {
		w.sends.Messages, w.sends.For = r.scaled(w.sends.Messages), longest
		res, err = b.send(ctx, w.conns, w.sends)
	} else {
		res, err = r.consume(ctx, b, w, longest)
	}
	if err != nil {
		return res, fmt.Errorf("%s: %w", w.mode, err)
	}
	res.Name, res.Mode = b.name, w.mode
	return res, nil
}

// chosenWays returns the rows of the flag -rows, and the bytes that a broker stores for the backlog and so many rounds.
func (r *runner) chosenWays(rounds int) (chosen []way, space int64) {
	messages := queues * r.backlogOfQueue()
	if chosen = r.rows; len(chosen) == 0 {
		chosen = ways
	}
	for _, w := range chosen {
		messages += rounds * r.storedBy(w)
	}
	return chosen, int64(messages)*recordSize + spareRoom
}

// storedBy returns the most that one measurement of a row adds to the store, in messages.
func (r *runner) storedBy(w way) int {
	switch {
	case w.mode == "pop":
		return r.backlogOfQueue() * queues / ackShare
	case w.consumer == nil:
		return r.scaled(w.sends.Messages)
	}
	return 0
}

// round measures each row once.
func (r *runner) round(ctx context.Context, b *running, chosen []way, longest time.Duration) (all []bench.Result, err error) {
	for _, w := range chosen {
		res, err := r.measureWay(ctx, b, w, longest)
		if err != nil {
			return all, err
		}
		all = append(all, res)
	}
	return all, nil
}

// freshRound is a round at a new broker.
func (r *runner) freshRound(ctx context.Context, b broker) (all []bench.Result, err error) {
	chosen, space := r.chosenWays(1)
	err = r.with(ctx, b, setup{queues: queues, space: space}, func(b *running) (err error) {
		if err = r.fill(ctx, b); err == nil {
			all, err = r.round(ctx, b, chosen, rowTime)
		}
		return err
	})
	return all, err
}

// besideFloor measures Gantry and the floor in turn. The floor is the limit of its round.
func besideFloor(ctx context.Context, r *runner) error {
	for range r.rounds {
		floor, err := r.freshRound(ctx, floorBroker)
		if err != nil {
			return err
		}
		ours, err := r.freshRound(ctx, gantryBroker)
		for i, res := range ours {
			res.Limits = floor[i : i+1]
			r.keep(res)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inRounds measures peers in turn, each round at a new one.
func inRounds(peers ...broker) action {
	return func(ctx context.Context, r *runner) error {
		for range r.rounds {
			for _, b := range peers {
				all, err := r.freshRound(ctx, b)
				if r.keep(all...); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

// warmedUp measures all rounds at one JVM, after a longer round for its compilers.
func warmedUp(peer broker) action {
	return func(ctx context.Context, r *runner) error {
		chosen, space := r.chosenWays(1)
		return r.with(ctx, peer, setup{queues: queues, space: space}, func(b *running) error {
			if err := r.fill(ctx, b); err != nil {
				return err
			}
			if _, err := r.round(ctx, b, chosen, r.warmUp/time.Duration(len(chosen))); err != nil {
				return err
			}
			for range r.rounds {
				if err := r.warmRound(ctx, b, chosen); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// warmRound measures each row at a JVM until it is warm for that row, and keeps the last results.
func (r *runner) warmRound(ctx context.Context, b *running, chosen []way) error {
	compiling := func() time.Duration { return compilerTime(b.pids) }
	for _, w := range chosen {
		res, warm, err := untilWarm(r.warmUpLimit/time.Duration(len(chosen)), compiling, func() (res bench.Result, err error) {
			// The number of repetitions is not known at the broker's start, so each gets its own room.
			err = r.withRoom(ctx, int64(r.storedBy(w))*recordSize+spareRoom, func() (err error) {
				res, err = r.measureWay(ctx, b, w, rowTime)
				return err
			})
			return res, err
		})
		if err != nil {
			return err
		}
		r.keepWith(res, warm)
	}
	return nil
}

// syncFlush measures 1024 sends in flight under SYNC_FLUSH. Its limits are the same without
// the flush, and syncing as many records at once. The slower one comes first.
func syncFlush(ctx context.Context, r *runner) error {
	w := manyInFlight
	w.mode = "sync-flush"
	measure := func(syncFlush bool) (res bench.Result, err error) {
		s := setup{queues: queues, syncFlush: syncFlush, space: int64(r.scaled(w.sends.Messages)) * recordSize}
		err = r.with(ctx, gantryBroker, s, func(b *running) (err error) {
			if _, err = b.send(ctx, 1, bench.Sends{Messages: r.scaled(20_000), Batch: 1, InFlight: w.sends.InFlight}); err == nil {
				res, err = r.measureWay(ctx, b, w, rowTime)
			}
			return err
		})
		return res, err
	}
	for range r.rounds {
		c := bench.Case{Mode: w.mode, Messages: r.scaled(w.sends.Messages), Size: bodySize, Writers: w.sends.InFlight, Batch: 1, Sync: true, For: rowTime}
		disk, err := c.SyncedWrites(ctx, r.dir)
		if err != nil {
			return err
		}
		async, err := measure(false)
		if err != nil {
			return err
		}
		res, err := measure(true)
		if err != nil {
			return err
		}
		async.Name = "without the flush"
		if res.Limits = []bench.Result{async, disk}; disk.PerSecond < async.PerSecond {
			slices.Reverse(res.Limits)
		}
		r.keep(res)
	}
	return nil
}
