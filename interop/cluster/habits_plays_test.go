//go:build interop

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/message"
)

// The limits in this file leave room for a busy machine. Each is still well below what the
// failure that it guards against would take.

// pickUp is how long a consumer may take to get a message that is there. Remoting clients
// look for new routes and queues only every 20 to 30 s.
const pickUp = 75 * time.Second

// blockSimple: a worker asks for ten minutes, and blocks its thread for longer than any of the
// server's timeouts for a silent client. The job stays its own, although another worker is waiting.
func blockSimple(c *cell) {
	const takes = 150 * time.Second
	job := []string{"long"}
	c.serve(jobTopic)
	c.store(job, takes)
	c.run("simple", "INVISIBLE=600", "SYNC=1")
	c.awaitAll("got", job, pickUp)
	if c.client.protocol != overRemoting { // a new member would take over queues, with their jobs
		c.run("simple", "INVISIBLE=600")
	}
	c.awaitDoneOnce(job, takes+30*time.Second)
	c.wantNoErrors()
}

// blockListener: a listener blocks for a minute, while the client holds 31 more messages.
func blockListener(c *cell) {
	long, short := []string{"long"}, jobNames("short", 31)
	c.serve(jobTopic)
	c.store(long, time.Minute)
	c.store(short, 300*time.Millisecond)
	c.run("push", "SYNC=1")
	c.awaitAll("got", long, pickUp)
	c.awaitDoneOnce(append(long, short...), 2*time.Minute)
}

// workOffBacklog: a push consumer prefetches more than its 20 threads finish in a minute, which
// is the invisible time of its messages.
func workOffBacklog(c *cell) {
	jobs := jobNames("job", 300)
	c.serve(jobTopic)
	c.store(jobs, 6*time.Second)
	c.run("push")
	c.awaitDoneOnce(jobs, 3*time.Minute)
}

// awaitDoneOnce waits until jobs are done, and fails as soon as one of them runs a second time.
func (c *cell) awaitDoneOnce(names []string, limit time.Duration) {
	c.t.Helper()
	c.await(limit, func() bool { return c.countOf("done", names) == len(names) || len(c.duplicates()) > 0 }, func() string {
		return fmt.Sprintf("%d of %d done", c.countOf("done", names), len(names))
	})
	c.wantNoDuplicates(5 * time.Second)
}

// extendWhileWorking: a worker keeps renewing a short invisible time. Renewals are no attempts,
// and the acknowledgement with the last receipt is final.
func extendWhileWorking(c *cell) {
	job := []string{"long"}
	c.serve(jobTopic)
	c.createGroup(false, 1)
	c.store(job, 30*time.Second)
	c.run("simple", "INVISIBLE=15", "EXTEND=3", "RECEIVERS=2")
	c.awaitDoneOnce(job, 30*time.Second+pickUp)
	c.wantNoDuplicates(15 * time.Second)
	c.wantDeadLetters(0)
	c.wantNoErrors()
}

// startBeforeTopic: the consumer is deployed first, and the producer's first send creates the topic.
func startBeforeTopic(c *cell) {
	c.serve()
	c.launch(c.consumerRole("push"))
	time.Sleep(5 * time.Second)
	c.run("send", "COUNT=20")
	c.awaitDoneOnce(jobNames("m", 20), pickUp)
	c.wantNoErrors()
}

// startBeforeServer: everything starts at once, and the server is the last. Errors are expected until it runs.
func startBeforeServer(c *cell) {
	c.serve(jobTopic)
	c.servers.stop(c.t)
	c.launch(c.consumerRole("push"))
	c.launch("send", "COUNT=20")
	time.Sleep(5 * time.Second)
	c.servers.start(c.t)
	c.note = seconds(c.awaitAll("done", jobNames("m", 20), 2*pickUp))
}

// useManyTopics: a producer and a consumer name five topics, of which one has a backlog. The consumer
// takes one message at a time, so that any wait at the empty topics outweighs the load of the machine.
func useManyTopics(c *cell) {
	topics := []string{jobTopic, "idle1", "idle2", "idle3", "idle4"}
	named := "TOPICS=" + strings.Join(topics, ",")
	jobs := jobNames("m", 40)
	c.serve(topics...)
	c.run("send", named, fmt.Sprint("COUNT=", len(jobs)))
	c.awaitAll("sent", jobs, time.Minute)
	c.run(c.consumerRole("simple"), named, "BATCH=1")
	c.await(pickUp, func() bool { return len(c.lines("done")) > 0 }, func() string { return "no job is done" })
	c.note = seconds(c.awaitAll("done", jobs, 40*time.Second))
	c.wantNoDuplicates(0)
	c.wantNoErrors()
}

// oneBurst lets bursts run one at a time, since each needs a processor.
var oneBurst sync.Mutex

// sendBurst: a producer sends 150 MB without waiting, over 100 Mbit/s, to a server with 256 MiB.
func sendBurst(c *cell) {
	const count = 2500
	oneBurst.Lock()
	defer oneBurst.Unlock()
	c.newServers(fmt.Sprint("memoryLimit=", 256<<20))
	c.servers.start(c.t)
	c.createTopics("NORMAL", 4, jobTopic)
	// On a busy machine a client may be slower than the link, and then nothing piles up. So the link starts slower still.
	network := c.interpose()
	network.throttle(10e6)
	producer := c.run("burst", fmt.Sprint("COUNT=", count), "SIZE=60000", "TIMEOUT=180")
	defer producer.kill()
	began := time.Now()
	time.Sleep(8 * time.Second)
	network.throttle(100e6)
	state := func() string { return fmt.Sprintf("%d of %d sent", len(c.lines("sent")), count) }
	c.await(200*time.Second, func() bool { return len(c.lines("sent"))+len(c.lines("error")) >= count }, state)
	c.note = seconds(time.Since(began))
	// This comes first: a client's own retries, or its own bug, can hide that the server has cut it off.
	c.wantNoWarning("connection closed")
	if len(c.lines("error")) > 0 {
		c.fail("%s", state())
	}
	if stored := c.messagesIn(jobTopic, c.queues); stored != count {
		c.fail("%d messages are stored, want %d", stored, count)
	}
}

// failOneOfBatch: in a FIFO queue, a message of alice that always fails precedes three good ones of bob.
// Only alice's becomes a dead letter, after its three attempts, and each of bob's runs once.
func failOneOfBatch(c *cell, role, option string) {
	good := jobNames("bob", 3)
	c.serveFIFO()
	c.store([]string{"bad"}, 0, message.PropShardingKey, "alice")
	c.store(good, 0, message.PropShardingKey, "bob")
	c.run(role, option, "BATCH=10", "INVISIBLE=10")
	c.await(30*time.Second+pickUp, func() bool { return c.deadLetters() > 0 }, func() string { return "there is no dead letter" })
	time.Sleep(2 * time.Second)
	c.wantDeadLetters(1)
	c.awaitDoneOnce(good, pickUp)
	c.wantDeadLetters(1)
	if attempts := c.counts("got")["bad"]; attempts != 3 {
		c.fail("the bad message had %d attempts, want 3", attempts)
	}
}

// stopFlood: a command ends the retries of two failing jobs while they wait for their second delay, of 30 s. They
// stay ended across a restart, and a job that fails later is retried as ever.
func stopFlood(c *cell, command, counted string) {
	attempts := func() string { return fmt.Sprint("the attempts are ", c.counts("got")) }
	c.newServers("messageDelayLevel=" + message.DefaultDelayLevels)
	c.servers.start(c.t)
	c.createTopics("NORMAL", 4, jobTopic)
	c.run("push")
	c.store(jobNames("bad", 2), 0)
	c.await(pickUp+10*time.Second, func() bool { return len(c.lines("got")) == 4 }, attempts)
	time.Sleep(12 * time.Second) // remoting clients commit their offsets every 5 s, from their tenth second
	run, _ := commandsAt(c.t, c.servers)
	run(command+" --force", 0, counted)
	c.servers.stop(c.t)
	c.servers.start(c.t)
	c.store([]string{"bad-later"}, 0)
	c.await(2*pickUp+40*time.Second, func() bool { return c.counts("got")["bad-later"] >= 3 }, attempts)
	if got := c.counts("got"); got["bad0"] != 2 || got["bad1"] != 2 {
		c.fail("%s", attempts())
	}
}

// shareHost: two workers of a group run on one host. Both get jobs, and no job runs twice.
func shareHost(c *cell) {
	role := c.consumerRole("push")
	c.serve(jobTopic)
	first, second := c.run(role, "BATCH=1"), c.run(role, "BATCH=1")
	if c.client.protocol == overRemoting {
		time.Sleep(25 * time.Second) // a rebalance may duplicate jobs, so it has to be over
	}
	var jobs []string
	bothWork := func() bool { return len(first.lines("done")) > 0 && len(second.lines("done")) > 0 }
	c.await(pickUp, func() bool {
		more := jobNames(fmt.Sprintf("job%d-", len(jobs)), 4)
		c.store(more, 50*time.Millisecond)
		jobs = append(jobs, more...)
		return len(jobs) >= 40 && bothWork()
	}, func() string { return "only one of them works" })
	c.awaitDoneOnce(jobs, pickUp)
	c.wantNoErrors()
}

// shareHostWithTags: two workers on one host share a group, and each wants another tag.
func shareHostWithTags(c *cell) {
	c.serve(jobTopic)
	c.run("simple", "TAG=email", "BATCH=1")
	c.run("simple", "TAG=sms", "BATCH=1")
	time.Sleep(3 * time.Second) // the server knows of a worker from its first receive
	var jobs []string
	for i := range 40 {
		tag := []string{"email", "sms"}[i/5%2] // in runs of five, so that each queue has both tags
		jobs = append(jobs, fmt.Sprint(tag, i))
		c.store(jobs[i:], 300*time.Millisecond, message.PropTags, tag)
	}
	c.awaitDoneOnce(jobs, pickUp)
}

// redeployWorkers: under a steady load, one worker is replaced gracefully, and its successor is
// killed. No job is lost. Those that the old workers held may run again.
func redeployWorkers(c *cell) {
	role := c.consumerRole("push")
	c.serve(jobTopic)
	var jobs []string
	load := func() {
		more := jobNames(fmt.Sprintf("job%d-", len(jobs)), 40)
		c.store(more, 500*time.Millisecond)
		jobs = append(jobs, more...)
		c.awaitAll("got", more[:1], 2*pickUp)
	}
	first := c.run(role, "RECEIVERS=4", "BATCH=4")
	load()
	second := c.run(role, "RECEIVERS=4", "BATCH=4")
	load()
	first.terminate()
	load()
	second.kill()
	c.run(role, "RECEIVERS=4", "BATCH=4")
	replaced := time.Now()
	load()
	success := "done"
	if c.client.protocol == overHTTP { // the kill may come between a worker's ack and its "done"
		success = "ran"
	}
	c.awaitAll(success, jobs, 2*pickUp)
	c.note = fmt.Sprintf("%s, %d duplicates", seconds(time.Since(replaced)), len(c.duplicates()))
	c.wantDeadLetters(0)
}

// restartServer: the server is redeployed under a lone consumer, which resumes. That is no reason for a warning.
func restartServer(c *cell) {
	before, after := jobNames("before", 8), jobNames("after", 8)
	c.serve(jobTopic)
	c.run(c.consumerRole("push"))
	c.store(before, 0)
	c.awaitAll("done", before, pickUp)
	time.Sleep(12 * time.Second) // remoting clients commit their offsets every 5 s, from their tenth second
	c.servers.stop(c.t)
	c.servers.start(c.t)
	c.store(after, 0)
	c.note = seconds(c.awaitAll("done", after, pickUp))
	c.wantNoDuplicates(15 * time.Second) // longer than the interval of gRPC's heartbeats
	c.wantNoWarning(jobGroup)
}

// loseResponses: the connection of a FIFO consumer breaks twice, each time with a response that has
// messages. Java's gRPC client repeats the receive with the same attempt id, and so gets them at once.
// The first job then runs for longer than the lost response stays in doubt. When that doubt ends, the
// server must not free the messages, which the consumer has by now.
func loseResponses(c *cell) {
	const takes = 50 * time.Second
	inOrder := []string{message.PropShardingKey, "alice"}
	warmUp, slow, quick, last := []string{"warm-up"}, []string{"lost-slow"}, jobNames("quick", 3), []string{"lost-quick"}
	c.serveFIFO()
	network := c.interpose()
	c.run(c.consumerRole("push"), "ORDERED=1", "INVISIBLE=65")
	c.store(warmUp, 0, inOrder...)
	c.awaitDoneOnce(warmUp, pickUp)

	limit := 100 * time.Second
	if c.client.name == "java" {
		limit = 30 * time.Second
	}
	network.lose(slow[0])
	c.store(slow, takes, inOrder...)
	c.store(quick, 0, inOrder...)
	c.note = seconds(c.awaitAll("got", slow, limit))
	c.awaitDoneOnce(quick, takes+pickUp)
	lostFirst := network.hasLost()

	network.lose(last[0])
	c.store(last, 0, inOrder...)
	c.awaitDoneOnce(last, limit)
	if !lostFirst || !network.hasLost() {
		c.fail("the link has not lost both responses")
	}
	if got, want := c.lines("got"), slices.Concat(warmUp, slow, quick, last); !slices.Equal(got, want) {
		c.fail("the jobs ran as %v, want %v", got, want)
	}
	c.wantDeadLetters(0)
}

// receiveConcurrently: one simple consumer keeps 32 receives open, as Apache's asynchronous example does.
func receiveConcurrently(c *cell) {
	jobs := jobNames("job", 300)
	c.serve(jobTopic)
	c.run("simple", "RECEIVERS=32", "INVISIBLE=120")
	time.Sleep(7 * time.Second) // the first receives end empty
	c.store(jobs, 100*time.Millisecond)
	c.awaitDoneOnce(jobs, pickUp)
	c.wantNoErrors()
}

// startProducerForEachMessage: a function or a script starts a producer, sends once, and shuts it down.
func startProducerForEachMessage(c *cell) {
	const count = 8
	c.serve(jobTopic)
	c.run("fresh", fmt.Sprint("COUNT=", count))
	c.note = seconds(c.awaitAll("sent", jobNames("m", count), pickUp))
	c.wantNoErrors()
	if stored := c.messagesIn(jobTopic, c.queues); stored != count {
		c.fail("%d messages are stored, want %d", stored, count)
	}
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.0f s", d.Seconds()) }
