//go:build interop && linux

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/jobledger"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	always    = 1000 // failures of a job
	wantedTag = "job"
	searchKey = "all" // every message has it, so that one trace shows a cell
)

type job = jobledger.Job

// A pairCell plays one pair of features with one client. Each feature adds its jobs to the same play:
//
//   - The keys a and b get first jobs. Then a worker holds a job of each, with more behind it.
//   - The keys c and d get jobs of a few seconds just before the event.
//   - The key s has a job that waits for a retry until the end.
type pairCell struct {
	pairing
	round  *pairRound
	client *habitClient
	name   string // of its topic and its group
	ledger *jobledger.Ledger

	impossible string // the table's word for a cell that cannot be played
	hasGivenUp bool
	seekTo     time.Time
	replayed   []job             // what a seek to that time covers
	ids        map[string]string // of the messages, by job
	repeats    []func() error
}

func newPairCell(r *pairRound, p pairing, client *habitClient) *pairCell {
	c := &pairCell{pairing: p, round: r, client: client, name: p.String() + "_" + strings.ReplaceAll(client.name, ".", ""), ids: make(map[string]string)}
	// Without retries, any attempt that is counted wrongly makes a dead letter.
	rules := jobledger.Rules{IsOrdered: p.has(withKeys) || p.has(withLite), HasBatches: p.has(withLite)}
	switch {
	case p.has(withRetries):
		rules.Retries = 2
		// A lite consumer retries by itself, and would not stop while it waits.
		rules.SecondRetryIsFar = !p.has(withResends) && !p.has(withLite)
	case c.losesAttempt():
		rules.Retries = 1
	}
	c.ledger = jobledger.New(rules)
	switch {
	case !p.has(withLite):
	case p.has(withKeys), client.protocol == overHTTP:
		c.impossible = "rejected"
	case p.has(withFilter), client == springJava:
		c.impossible = "no API"
	}
	return c
}

// losesAttempt reports whether the event costs the held jobs an attempt. HTTP workers name an
// invisible time, and only its end shows that they were killed.
func (c *pairCell) losesAttempt() bool {
	return c.round.event.killsWorker && c.client.protocol == overHTTP
}

func (c *pairCell) topic() map[string]any {
	topic := map[string]any{"name": c.name, "queues": 2}
	switch {
	case c.has(withLite):
		topic["type"] = "lite"
	case c.has(withKeys) && !c.has(withDelays): // a FIFO topic rejects delays
		topic["type"] = "fifo"
	}
	if c.has(withDedup) {
		topic["dedup"] = "1h"
	}
	return topic
}

func (c *pairCell) group() map[string]any {
	group := map[string]any{"name": c.name, "retries": c.ledger.Retries, "retry-delays": "2s"}
	if c.ledger.SecondRetryIsFar {
		group["retry-delays"] = "2s 1h"
	}
	switch {
	case c.has(withLite):
		group["order"], group["attributes"] = "queue", map[string]string{"lite.bind.topic": c.name}
	case c.has(withKeys):
		group["order"] = "key"
	}
	return group
}

func (c *pairCell) tag() string {
	if c.has(withFilter) {
		return wantedTag
	}
	return "*"
}

// checkRejection makes sure that a user who tries this cell is told why it cannot work.
func (c *pairCell) checkRejection() {
	if c.impossible != "rejected" {
		return
	}
	var err error
	want := "needs a gRPC client"
	if c.has(withKeys) {
		want = "cannot have consume.order=key"
		_, err = c.round.gantry("group", "update", c.name, "--order", "key")
	} else {
		_, err = c.round.request("POST", c.round.front, "/topics/"+c.name+"/groups/"+c.name+"/receive?wait=0s", "")
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		c.ledger.Breach(jobledger.ScreensAgree, "want a rejection with %q, got %v", want, err)
	}
}

// giveUp ends the play of a cell whose jobs do not come.
func (c *pairCell) giveUp(err error) {
	c.hasGivenUp = true
	if c.checkDeadLetters() {
		c.ledger.Breach(jobledger.NothingDropped, "%v", err)
	}
}

// serveJob is the work of a job.
func (c *pairCell) serveJob(w http.ResponseWriter, req *http.Request) {
	if !c.ledger.Work(req.Context(), req.PathValue("job"), req.PathValue("worker"), c.round.released) {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// warmUp leaves dead letters for a resend, and finished jobs for a seek.
func (c *pairCell) warmUp() error {
	if c.has(withResends) {
		for _, name := range jobNames("a/doomed", 3) {
			if err := c.send(job{Name: name, Takes: time.Second, Fails: always}); err != nil {
				return err
			}
		}
	}
	time.Sleep(10 * time.Millisecond)
	c.seekTo = time.Now()
	c.replayed = []job{{Name: "a/0", Takes: time.Second}, {Name: "b/0", Takes: time.Second}, {Name: "a/1", Takes: time.Second}, {Name: "c/first", Fails: c.failsOnce()}}
	jobs := c.replayed
	if c.has(withDelays) {
		c.replayed = append(c.replayed, job{Name: "b/delayed", Takes: time.Second, Delay: 2 * time.Second})
		jobs = append(slices.Clone(c.replayed), job{Name: "b/far", Delay: jobledger.Far})
	}
	if err := c.send(jobs...); err != nil {
		return err
	}
	return c.awaitQuiet()
}

func (c *pairCell) failsOnce() int {
	if c.has(withRetries) {
		return 1
	}
	return 0
}

// holdJobs makes the old worker hold a job of two keys, which after a seek is a replayed one. The dead
// letters are then resent behind it.
func (c *pairCell) holdJobs() error {
	if c.has(withSeeks) && !c.has(withLite) {
		c.ledger.Hold("a", "b")
		if err := c.seekBack(c.name, "a", "b", "c"); err != nil {
			return err
		}
	}
	// One key after the other, since a lite consumer works through a response in order.
	for _, key := range []string{"a", "b"} {
		if err := c.holdKey(key); err != nil {
			return err
		}
	}
	if c.ledger.SecondRetryIsFar {
		if err := c.send(job{Name: "s/failing", Fails: always}, job{Name: "s/next"}); err != nil {
			return err
		}
	}
	if c.has(withResends) {
		if err := c.resend(); err != nil {
			return err
		}
	}
	return c.awaitQuiet()
}

func (c *pairCell) holdKey(key string) (err error) {
	switch {
	case !c.has(withSeeks):
		c.ledger.Hold(key)
	case c.has(withLite):
		c.ledger.Hold(key)
		err = c.seekBack("%LMQ%$"+c.name+"$"+key, key)
	}
	if err == nil {
		err = c.send(job{Name: key + "/2", Takes: 2 * time.Second}, job{Name: key + "/3", Takes: 2 * time.Second})
	}
	if err != nil {
		return err
	}
	return c.awaitQuiet()
}

func (c *pairCell) seekBack(topic string, keys ...string) error {
	for _, j := range c.replayed {
		if slices.Contains(keys, j.Key()) {
			c.ledger.Replay(j.Name)
		}
	}
	_, err := c.round.gantry("group", "seek", c.name, "--topic", topic, "--to", strconv.FormatInt(c.seekTo.UnixMilli(), 10))
	return err
}

// resend fixes the consumer, and gives it the dead letters again.
func (c *pairCell) resend() error {
	c.ledger.Resend()
	args := []string{"deadletter", "resend", c.name}
	if c.has(withLite) {
		args = append(args, "--to-topic")
	}
	_, err := c.round.gantry(args...)
	return err
}

// sendTraffic makes jobs begin, end, fail and come due during the event.
func (c *pairCell) sendTraffic() error {
	const takes = 3 * time.Second
	jobs := []job{{Name: "c/0", Takes: takes}, {Name: "d/0", Takes: takes}, {Name: "c/1", Takes: takes}, {Name: "d/1", Takes: takes}}
	if !c.losesAttempt() { // or the failure would be the second
		jobs[0].Fails = c.failsOnce()
	}
	if c.has(withDelays) {
		jobs = append(jobs, job{Name: "a/delayed", Takes: time.Second, Delay: takes}, job{Name: "d/delayed", Takes: time.Second, Delay: takes})
	}
	return c.send(jobs...)
}

// finish repeats every send that has a dedup key, and waits for all jobs. A seek then ends the one that keeps failing.
func (c *pairCell) finish() error {
	c.ledger.Release()
	for _, repeat := range c.repeats {
		if err := repeat(); err != nil {
			return err
		}
	}
	if err := cmp.Or(c.send(job{Name: "a/last"}, job{Name: "c/last"}), c.awaitQuiet()); err != nil {
		return err
	}
	if !c.has(withSeeks) || !c.has(withRetries) {
		return nil
	}
	c.ledger.Skip()
	_, err := c.round.gantry("group", "seek", c.name, "--to", "latest", "--force")
	return err
}

// awaitQuiet waits until nothing more can happen without the test. The broker may still have
// jobs whose results a worker has lost, so for those it waits until the lag is as it should be.
func (c *pairCell) awaitQuiet() error {
	const tick = 200 * time.Millisecond
	limit := c.patience()
	var last []string
	for idle := time.Duration(0); ; idle += tick {
		pending := c.ledger.Pending()
		switch {
		case len(pending) == 0 && (!c.ledger.HasDoubts() || idle > limit): // the screens will be compared
			return nil
		case len(pending) == 0 && idle%time.Second == 0 && c.hasNoLeftovers():
			return nil
		case !slices.Equal(pending, last):
			last, idle = pending, 0
		case idle > limit:
			return fmt.Errorf("%v have not finished in %s", pending, seconds(limit))
		case idle%(20*time.Second) == 0 && !c.checkDeadLetters():
			return errors.New("a job is dead")
		}
		time.Sleep(tick)
	}
}

// patience returns how long a cell may make no progress, which is longer than any invisible time.
func (c *pairCell) patience() time.Duration {
	// Nothing tells when Java's 5.0.7 has run its cache. The server allows it a time that grows with that
	// of its jobs, up to 15 minutes, and the held jobs last until the slowest cell is ready.
	if c.client == springJava && c.round.event.name == "deployment" && c.ledger.HasDoubts() {
		return 16 * time.Minute
	}
	return 200 * time.Second
}

// send sends jobs in order. With a filter, a message that the group does not want precedes each.
// With de-duplication, each is sent twice.
func (c *pairCell) send(jobs ...job) error {
	for _, j := range jobs {
		if c.has(withFilter) && j.Delay == 0 {
			if err := c.sendOne(job{Name: j.Name + "-other", IsUnwanted: true}, "other"); err != nil {
				return err
			}
		}
		if err := c.sendOne(j, wantedTag); err != nil {
			return err
		}
	}
	return nil
}

func (c *pairCell) sendOne(j job, tag string) error {
	c.ledger.Add(j)
	store := c.storeOverHTTP
	if c.has(withLite) {
		store = c.storeInLiteTopic
	}
	id, err := store(j, tag)
	c.ids[j.Name] = id
	if err != nil || !c.has(withDedup) {
		return err
	}
	repeat := func() error {
		_, err := store(j, tag)
		return err
	}
	c.repeats = append(c.repeats, repeat)
	return repeat()
}

func (c *pairCell) body(j job) string { return c.name + "/" + j.Name + " 0" }

// storeOverHTTP returns the id of the message. The dedup keys differ only after a space.
func (c *pairCell) storeOverHTTP(j job, tag string) (id string, err error) {
	query := url.Values{"tag": {tag}, "key": {searchKey}}
	if c.has(withKeys) {
		query.Set("messageGroup", j.Key())
	}
	if c.has(withDedup) {
		query["key"] = []string{"dedup:job " + j.Name, searchKey}
	}
	if j.Delay > 0 {
		query.Set("delay", j.Delay.String())
	}
	text, err := c.round.request("POST", c.round.front, "/topics/"+c.name+"/messages?"+query.Encode(), c.body(j))
	if err != nil {
		return "", err
	}
	var response struct{ Messages []struct{ ID string } }
	if err := json.Unmarshal(text, &response); err != nil || len(response.Messages) != 1 {
		return "", errors.Join(err, fmt.Errorf("the response to a send is %s", text))
	}
	return response.Messages[0].ID, nil
}

// storeInLiteTopic returns the id of the message. The lite topics use the same dedup keys.
func (c *pairCell) storeInLiteTopic(j job, tag string) (id string, err error) {
	id, keys := fmt.Sprintf("%032X", runs.Add(1)), searchKey
	if c.has(withDedup) {
		keys += " dedup:" + strings.TrimPrefix(j.Name, j.Key())
	}
	properties := []string{message.PropUniqKey, id, message.PropLiteTopic, j.Key(), message.PropTags, tag, message.PropKeys, keys}
	if j.Delay > 0 {
		properties = append(properties, "TIMER_DELAY_MS", strconv.FormatInt(j.Delay.Milliseconds(), 10))
	}
	req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: "test", Topic: c.name, DefaultTopic: "TBW102", DefaultTopicQueueNums: 2,
		BornTimestamp: time.Now().UnixMilli(), Properties: string(message.NewProperties(properties...)),
	})
	req.Body = []byte(c.body(j))
	client := remoting.NewClient(remoting.ClientOptions{})
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.round.t.Context(), time.Minute) // all cells send at once
	defer cancel()
	return id, whileBusy(func() error {
		resp, err := client.Invoke(ctx, c.round.master()+":10911", req)
		switch {
		case err != nil:
			return err
		case resp.Code == remoting.CodeSystemBusy:
			return errBusy
		}
		return resp.Err()
	})
}
