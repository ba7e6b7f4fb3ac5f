//go:build interop && linux

package memory

import (
	"bytes"
	"compress/zlib"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

const (
	clients, bodySize = 200, 4 * mib
	// giveUp ends a run in which clients make no progress.
	giveUp = 4 * time.Minute
)

// A task is one attempt of a client.
type task func(context.Context, *client) error

var largeBody = func() []byte {
	body := make([]byte, bodySize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body) // it never fails
	return body
}()

func send(ctx context.Context, c *client) error {
	return c.send(ctx, message.Message{Topic: "sent", Body: largeBody})
}

func sendGRPC(ctx context.Context, c *client) error {
	return c.sendGRPC(ctx, message.Message{Topic: "sent", Body: largeBody})
}

// reading is the task of getting the large message of a topic in one way.
func reading(read func(*client, context.Context, string) (int, error), topic string) task {
	return func(ctx context.Context, c *client) error {
		size, err := read(c, ctx, topic)
		if err == nil && size != bodySize {
			err = fmt.Errorf("a body of %d bytes", size)
		}
		return err
	}
}

func viewing(s *server, path string) task {
	return func(context.Context, *client) error {
		if _, err := s.get(path); err != nil {
			return errRefused
		}
		return nil
	}
}

var (
	pull, pop       = reading((*client).pull, "large"), reading((*client).pop, "large")
	receive, unpack = reading((*client).receive, "large"), reading((*client).receive, "packed")
)

// prepare creates the topics of the tasks.
func prepare(t *testing.T, s *server) *server {
	c := newClient(t, s, nil)
	c.createTopics(t, 1, "sent", "small", "large", "packed")
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	must(w.Write(make([]byte, bodySize)))
	must(0, w.Close())
	for _, m := range []message.Message{{Topic: "large", Body: largeBody}, {Topic: "packed", Body: packed.Bytes(), SysFlag: message.Compressed}, {Topic: "small", Body: []byte("m")}} {
		c.mustSend(t, m)
	}
	return s
}

func (c *client) mustSend(t *testing.T, m message.Message) {
	if err := c.send(t.Context(), m); err != nil {
		t.Error(err)
	}
}

// Cases: 200 senders or receivers of 4 MiB, and four scrapes of 10 000 topics, under a cgroup's limit.
func TestWithinTheLimit(t *testing.T) {
	for _, limit := range []int64{256 * mib, 1024 * mib} {
		run := func(name string, setUp func(*testing.T) (s *server, n int, tasks []task)) {
			t.Run(fmt.Sprintf("%dMiB/%s", limit/mib, name), func(t *testing.T) {
				s, n, tasks := setUp(t)
				load(t, s, limit, n, tasks)
			})
		}
		plain := func(name string, tasks ...task) {
			run(name, func(t *testing.T) (*server, int, []task) { return prepare(t, serve(t, limit)), clients, tasks })
		}
		plain("remoting senders", send)
		plain("remoting receivers", pull, pop)
		plain("gRPC senders", sendGRPC)
		plain("gRPC receivers", receive, unpack)
		run("all beside stalled clients and the console", func(t *testing.T) (*server, int, []task) {
			s := prepare(t, serve(t, limit))
			tasks := []task{send, pull, pop, sendGRPC, receive, unpack}
			stall(t, s, 24, tasks)
			return s, clients, append(slices.Repeat(tasks, 8), viewing(s, "/messages?topic=sent"), viewing(s, "/metrics"))
		})
		run("proxy", func(t *testing.T) (*server, int, []task) {
			broker := prepare(t, serve(t, limit))
			proxy := start(t, limit, "proxy", "--namesrv", broker.NameServer)
			proxy.Broker = broker.Broker
			return proxy, clients, []task{sendGRPC, receive}
		})
		run("archive and back-up", func(t *testing.T) (*server, int, []task) {
			s, tasks := withArchive(t, limit)
			return s, clients, tasks
		})
		run("four scrapes of 10000 topics", func(t *testing.T) (*server, int, []task) {
			s := prepare(t, serve(t, limit))
			fillTopics(t, s, 10_000, 1)
			return s, 4, []task{viewing(s, "/metrics")}
		})
	}
}

// stall starts n clients that stop in the middle of their task.
func stall(t *testing.T, s *server, n int, tasks []task) {
	for i := range n {
		c := newClient(t, s, func(nc net.Conn) net.Conn { return &stallingConn{Conn: nc, end: t.Context().Done()} })
		go tasks[i%len(tasks)](t.Context(), c) // This call times out.
	}
}

// fillTopics creates topics and sends a message to each of their queues.
func fillTopics(t *testing.T, s *server, topics int, queues int32) {
	c, names := newClient(t, s, nil), make([]string, topics)
	for i := range names {
		names[i] = fmt.Sprint("topic", i)
	}
	c.createTopics(t, queues, names...)
	inParallel(topics*int(queues), func(i int) {
		c.mustSend(t, message.Message{Topic: names[i%topics], QueueID: int32(i / topics), Body: []byte("m")})
	})
}

func inParallel(n int, f func(i int)) {
	const workers = 16
	var all sync.WaitGroup
	for first := range workers {
		all.Go(func() {
			for i := first; i < n; i += workers {
				f(i)
			}
		})
	}
	all.Wait()
}

// load lets n clients at once repeat one of the tasks each until it succeeds.
func load(t *testing.T, s *server, limit int64, n int, tasks []task) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer time.AfterFunc(giveUp, cancel).Stop() // a deadline would shorten the last calls
	go func() {
		<-s.ended
		cancel()
	}()
	var done, refused, lost atomic.Int64
	var running, probing sync.WaitGroup
	began := time.Now()
	for i := range n {
		c := newClient(t, s, nil)
		running.Go(func() {
			for again := true; again; again = base.Sleep(ctx, 100*time.Millisecond) {
				switch err := tasks[i%len(tasks)](ctx, c); {
				case err == nil:
					done.Add(1)
					return
				case errors.Is(err, errRefused):
					refused.Add(1)
				case errors.Is(err, errLost) || ctx.Err() != nil:
					lost.Add(1)
				default:
					t.Errorf("a client does not try again after: %v", err)
					return
				}
			}
		})
	}
	var small []time.Duration
	probing.Go(func() { small = probe(ctx, t, newClient(t, s, nil)) })
	running.Wait()
	took := time.Since(began)
	cancel()
	probing.Wait()

	select {
	case <-s.ended:
		t.Fatalf("RESULT %v at a peak of %d MiB; %d of %d clients were served", s.state, s.peak.Load()/mib, done.Load(), n)
	default:
	}
	slices.Sort(small)
	if len(small) == 0 {
		t.Fatal("no small message has come through")
	}
	t.Logf("RESULT lives, peak %d MiB; %d of %d clients served in %.1f s, %d refusals, %d timeouts; %d rounds of small messages, median %d ms, slowest %d ms",
		s.peak.Load()/mib, done.Load(), n, took.Seconds(), refused.Load(), lost.Load(), len(small), small[len(small)/2].Milliseconds(), small[len(small)-1].Milliseconds())
	if done.Load() < int64(n) || s.peak.Load() > limit {
		t.Error("a client was not served, or the limit was exceeded")
	}
}

// probe sends and pulls small messages until ctx ends, and returns how long each round took.
// None may be rejected.
func probe(ctx context.Context, t *testing.T, c *client) (took []time.Duration) {
	m := message.Message{Topic: "small", Body: make([]byte, 1024)}
	for again := true; again; again = base.Sleep(ctx, 20*time.Millisecond) {
		began := time.Now()
		_, err := c.pull(t.Context(), m.Topic)
		switch err = errors.Join(err, c.send(t.Context(), m), c.sendGRPC(t.Context(), m)); {
		case err == nil:
			took = append(took, time.Since(began))
		case !errors.Is(err, errLost) || errors.Is(err, errRefused):
			t.Errorf("a small message: %v", err)
			return took
		}
	}
	return took
}
