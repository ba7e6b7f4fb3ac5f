package main

import (
	"context"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const (
	replayGroup = "BenchReplay"
	// replayMembers share the queues of a topic. With 10 000 queues, each has fewer pulls than a connection may have running.
	replayMembers = 16
	// replayTimeout is long, because the pulls of one member may wait for the disk behind those of all others.
	replayTimeout = 10 * time.Minute
)

// A replay reads what a large store keeps, and fails if a message is missing.
type replay struct {
	marks           *marks
	messages, bytes atomic.Int64
	passes          int // complete ones
}

// A witness is the part of a replay for one topic.
type witness struct {
	*replay
	topic string
}

func (w witness) Read(size int) {
	w.messages.Add(1)
	w.bytes.Add(int64(size))
}

// Skipped allows only for messages that retention was free to delete. It can overtake the replay at the start of a pass.
func (w witness) Skipped(r wire.Range) error {
	first, _ := w.marks.span()
	if kept := first.ends[w.topic][r.Queue]; r.To > kept {
		return fmt.Errorf("%w: the offsets from %d to %d of queue %d of %s", bench.ErrMissing, max(r.From, kept), r.To-1, r.Queue, w.topic)
	}
	return nil
}

// keptRanges returns what the store must have of a topic.
func (p *replay) keptRanges(topic string) (all []wire.Range) {
	first, last := p.marks.span()
	for queue, to := range last.ends[topic] {
		if from := first.ends[topic][queue]; from < to {
			all = append(all, wire.Range{Queue: int32(queue), From: from, To: to})
		}
	}
	return all
}

// read reads ranges of a topic side by side. If longest is not 0, it ends after that time.
func (p *replay) read(ctx context.Context, name string, ranges []wire.Range, longest time.Duration) error {
	n := min(replayMembers, len(ranges))
	members, err := connectWithin(brokerAddr, replayTimeout, n, func(c *wire.Conn, i int) (bench.Share, error) {
		own := ranges[i*len(ranges)/n : (i+1)*len(ranges)/n]
		client := wire.Remoting{Conn: c, Group: replayGroup, Topic: name}
		member := bench.Share{Consumer: client.Replayer(own, popSize, witness{p, name})}
		for _, r := range own {
			member.Messages += int(r.To - r.From)
			// Only in the topic that still grows can a pass begin beyond all that the group has read. After
			// a kill, the broker would set the group back, unless it looks the queue up as a seek does.
			if name != topic {
				continue
			}
			if _, err := client.QueueEnd(r.Queue); err != nil {
				return member, err
			}
		}
		return member, nil
	})
	if err != nil {
		return err
	}
	_, err = bench.Consume(ctx, 0, longest, members...)
	return err
}

// begin reads the last message of each queue. A group's first pull of a queue waits until its offset is
// on the disk, which must not count as a cold read.
func (p *replay) begin(ctx context.Context, topic string) error {
	ranges := p.keptRanges(topic)
	for i := range ranges {
		ranges[i].From = ranges[i].To - 1
	}
	return p.read(ctx, topic, ranges, 0)
}

// againAndAgain reads the topics in the order of the log, until it fails or ctx ends.
func (p *replay) againAndAgain(ctx context.Context) error {
	for ; ; p.passes++ {
		for _, name := range []string{narrowTopic, wideTopic, topic} {
			if err := p.read(ctx, name, p.keptRanges(name), 0); err != nil {
				return fmt.Errorf("replay: %w", err)
			}
		}
	}
}

// readCold measures two ways to read what is not in the page cache.
func (l *largeRun) readCold(ctx context.Context) error {
	for _, name := range []string{wideTopic, narrowTopic} {
		began := time.Now()
		if err := (&replay{marks: &l.marks}).begin(ctx, name); err != nil {
			return err
		}
		log.Printf("step %s: the first pulls of %s took %v", largeStep, name, time.Since(began).Round(time.Millisecond))
	}
	longest := min(l.large.duration, time.Minute)
	err := l.measureCold(ctx, coldAllMode, func(p *replay) error { return p.read(ctx, wideTopic, p.keptRanges(wideTopic), longest) })
	if err != nil {
		return err
	}
	return l.measureCold(ctx, coldEightMode, func(p *replay) error {
		end := time.Now().Add(longest)
		for _, queue := range p.keptRanges(narrowTopic) {
			left := time.Until(end)
			if left <= 0 {
				break
			}
			if err := p.read(ctx, narrowTopic, []wire.Range{queue}, left); err != nil {
				return err
			}
		}
		return nil
	})
}

// measureCold measures the disk's own rate, and then read.
func (l *largeRun) measureCold(ctx context.Context, mode string, read func(*replay) error) error {
	pid, files := l.broker.pids[0], l.files("commitlog")
	bench.AwaitIdle(ctx, pid, 10*time.Second)
	if err := bench.Evict(files); err != nil {
		return err
	}
	disk, err := bench.SequentialRead(ctx, files, l.marks.keptBytes(), 10*time.Second)
	if err != nil {
		return err
	}
	disk.Mode = mode
	p := &replay{marks: &l.marks}
	began, cpu, diskRead := time.Now(), bench.CPUTime(pid), bench.DiskRead(pid)
	if err := read(p); err != nil {
		return err
	}
	seconds, messages := time.Since(began).Seconds(), float64(p.messages.Load())
	l.keepAs(mode, bench.Result{
		Messages: int(messages), Bytes: p.bytes.Load(), Seconds: seconds, PerSecond: messages / seconds,
		CPU: ratio((bench.CPUTime(pid)-cpu).Seconds()*1e6, messages), DiskRead: bench.DiskRead(pid) - diskRead, Limits: []bench.Result{disk},
	})
	return nil
}
