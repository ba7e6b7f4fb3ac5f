package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// The topics of a large store, besides that of the everyday load.
const (
	wideTopic   = "BenchWide"   // has the many queues
	narrowTopic = "BenchNarrow" // has eight queues, and the first sixteenth of the log
	timerTopic  = "BenchTimers"
	markerTopic = "BenchMarkers" // see marks
)

const (
	// The fill has a timer after so many other messages.
	timerAfter = 100
	// A group pops one in so many messages of the fill.
	popOneIn = 50
)

// withTopic calls f with a new connection for a group and a topic. The broker is restarted, so no connection is kept.
func withTopic(group, topic string, f func(wire.Remoting) error) error {
	c, err := dial(brokerAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(wire.Remoting{Conn: c, Group: group, Topic: topic})
}

func (l *largeRun) prepare(ctx context.Context) error {
	l.marks.ends = ends{topic: make([]int64, l.broker.queues)}
	for name, queues := range map[string]int{wideTopic: l.large.queues, narrowTopic: 8, timerTopic: 1, markerTopic: 1} {
		l.marks.ends[name] = make([]int64, queues)
		if err := withTopic("", name, func(c wire.Remoting) error { return c.CreateTopic(queues) }); err != nil {
			return err
		}
	}
	return errors.Join(l.admin(ctx, keepingUnread(keeperGroup, markerTopic)), l.mark(ctx))
}

// sendWith sends single messages at full speed.
func (l *largeRun) sendWith(ctx context.Context, topic string, n int, producer func(wire.Remoting) wire.Producer) (res bench.Result, err error) {
	err = withTopic(steadyGroup, topic, func(c wire.Remoting) (err error) {
		sends := manyInFlight.sends
		sends.Messages, sends.PIDs = n, l.broker.pids
		res, err = sends.Run(ctx, producer(c))
		return err
	})
	return res, err
}

// send sends n messages to the queues of a topic in turn.
func (l *largeRun) send(ctx context.Context, topic string, n int) (bench.Result, error) {
	defer l.marks.count(topic, n)
	return l.sendWith(ctx, topic, n, func(c wire.Remoting) wire.Producer { return inTurnTo(c, len(l.marks.ends[topic])) })
}

// withTimers is a producer that sends to timerTopic after every timerAfter messages.
type withTimers struct {
	wire.Producer
	timers  wire.Producer // on the same connection
	longest time.Duration
}

func (p withTimers) Append(dst []byte, s wire.Send) []byte {
	timers, place := s.First/(timerAfter+1), s.First%(timerAfter+1)
	if place == timerAfter {
		s.Delay = time.Millisecond + rand.N(p.longest)
		return p.timers.Append(dst, s)
	}
	s.Queue = s.First - timers
	return p.Producer.Append(dst, s)
}

// fillInterval sends as many messages to each queue of wideTopic, with timers between them, and then pops some.
// The last timers are due at the end of the everyday load, so retention has to copy the oldest forward.
func (l *largeRun) fillInterval(ctx context.Context) (bench.Result, error) {
	queues := l.large.queues
	n := max(int(l.large.size/intervals/recordSize)/queues, 1) * queues
	res, err := l.sendWith(ctx, wideTopic, n+n/timerAfter, func(c wire.Remoting) wire.Producer {
		timers := c
		timers.Topic = timerTopic
		return withTimers{inTurnTo(c, queues), inTurnTo(timers, 1), min(l.large.duration, 24*time.Hour)}
	})
	if err != nil {
		return res, err
	}
	l.marks.count(wideTopic, n)
	l.marks.count(timerTopic, n/timerAfter)
	err = withTopic("BenchPopper", wideTopic, func(c wire.Remoting) error {
		_, err := bench.Consume(ctx, 0, 0, bench.Share{Consumer: c.Popper(brokerName, wire.AllQueues), Messages: n / popOneIn})
		return err
	})
	if err != nil {
		return res, err
	}
	return res, l.mark(ctx)
}

func (l *largeRun) fillTenth(ctx context.Context) error {
	// Retention frees the log from one mark to the next, so those must not be far apart.
	for l.marks.keptBytes() < int64(l.large.size/16) {
		if _, err := l.send(ctx, narrowTopic, int(l.large.size/intervals/recordSize)); err != nil {
			return err
		}
		if err := l.mark(ctx); err != nil {
			return err
		}
	}
	for l.marks.keptBytes() < int64(l.large.size/10) {
		if _, err := l.fillInterval(ctx); err != nil {
			return err
		}
	}
	return nil
}

// fillRest has the samples of the fill. They are those of one process, so they show what grows with the log.
func (l *largeRun) fillRest(ctx context.Context) error {
	for l.marks.keptBytes() < int64(l.large.size) {
		res, err := l.fillInterval(ctx)
		if err != nil {
			return err
		}
		if err := l.sample(largeFillMode, res); err != nil {
			return err
		}
	}
	return nil
}

// checkEnds compares the end of each queue with the number of messages that were confirmed for it.
// No kill may have lost one, and each timer must have been delivered once.
func (l *largeRun) checkEnds(ctx context.Context) error {
	patient, cancel := context.WithTimeout(ctx, time.Minute) // for the dispatcher and for late timers
	defer cancel()
	for topic, queues := range l.marks.ends {
		err := withTopic("", topic, func(c wire.Remoting) error {
			for queue, want := range queues {
				end, err := c.QueueEnd(int32(queue))
				for err == nil && end < want && base.Sleep(patient, 100*time.Millisecond) {
					end, err = c.QueueEnd(int32(queue))
				}
				if err != nil {
					return err
				}
				if end != want {
					return fmt.Errorf("queue %d of %s has got %d messages, and %d were confirmed", queue, topic, end, want)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
