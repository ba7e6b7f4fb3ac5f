package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
)

const overHTTP = "http"

var posted = reader{Topic: "Posted", Group: "posting"}

// An httpClient talks to the HTTP edge of any broker or of the proxy. It changes to another as a grpcClient does.
type httpClient struct {
	servers []*host
	current int
	http    http.Client

	topic, idempotencyKey string // of the next requests
}

// An httpResponse has the fields of all responses.
type httpResponse struct {
	Error    string
	Messages []*struct {
		ID, Body, Tag, Receipt string
		Offset, Attempt        int64
	}
}

func startHTTP(g *group, c *crews) {
	c.producers.start(worker, g.repeatByHTTP(g.postBatch))
	for _, member := range []string{"poster-a", "poster-b"} {
		c.consumers.start(worker, g.repeatByHTTP(func(c *httpClient) { g.consumeByHTTP(c, member) }))
	}
}

func (g *group) repeatByHTTP(step func(*httpClient)) work {
	return func(ctx context.Context, _ *client) {
		c := &httpClient{topic: posted.Topic, servers: g.grpcServers(), http: http.Client{Timeout: requestTimeout, Transport: &http.Transport{DialContext: g.world.Network().Dial}}}
		defer c.http.CloseIdleConnections()
		for g.rest(ctx, 8) {
			step(c)
		}
	}
}

// post also returns the response with an error, because a part of the request may have succeeded.
func (c *httpClient) post(path string, body []byte) (got httpResponse, err error) {
	defer func() {
		if err != nil || rand.IntN(30) == 0 {
			c.current = (c.current + 1) % len(c.servers)
		}
	}()
	req, err := http.NewRequest(http.MethodPost, "http://"+c.servers[c.current].HTTP+"/topics/"+c.topic+path, bytes.NewReader(body))
	if err != nil {
		panic(err) // only the URL can be wrong
	}
	req.SetBasicAuth(worker.AccessKey, worker.SecretKey)
	if c.idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", c.idempotencyKey)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return got, err
	}
	defer resp.Body.Close()
	if err = json.NewDecoder(resp.Body).Decode(&got); err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, got.Error)
	}
	return got, err
}

// postBatch sends a few messages. Each message group counts as a producer, whose offsets must rise.
func (g *group) postBatch(c *httpClient) {
	g.delivering.RLock()
	defer g.delivering.RUnlock()
	var lines []byte
	batch := make([]*model.Message, 1+rand.IntN(4))
	for i := range batch {
		m := g.newUnplaced(posted)
		m.Producer, batch[i] = streamName(rand.IntN(streams)), m
		g.contents.Store(m.ID, content{topic: m.Topic, byGRPC: true, size: len(m.ID), properties: tagged(deliveryMark)})
		g.ledger.Sending(m)
		lines = fmt.Appendf(lines, `{"body":%q,"tag":%q,"messageGroup":%q}`+"\n", m.ID, deliveryMark, m.Producer)
	}
	got, err := c.post("/batch?envelope=true", lines)
	base.ReachedIf(err != nil, "http-batch-fails")
	for i, m := range batch {
		switch {
		case i < len(got.Messages) && got.Messages[i] != nil:
			g.acknowledgedAs(m, got.Messages[i].ID, got.Messages[i].Offset)
		case err == nil:
			g.fail(contents, fmt.Errorf("a batch has succeeded without a place for %s", m.ID))
		default:
			g.ledger.Failed(m)
		}
	}
}

func tagged(tag string) message.Properties {
	return message.Properties(property(message.PropTags, tag))
}

// consumeByHTTP receives once. It extends some first deliveries and gives some back, and those must come again.
func (g *group) consumeByHTTP(c *httpClient, member string) {
	group := "/groups/" + posted.Group
	delivered := &model.Response{Group: posted.Group, Member: member, From: c.servers[c.current].name, Asked: time.Now()}
	got, err := c.post(group+"/receive?max=32&wait=1s&invisible="+simpleInvisible.String(), nil)
	if err != nil {
		return
	}
	for _, m := range got.Messages {
		delivered.Found = append(delivered.Found, model.Found{ID: m.Body})
		if sent, ok := g.contentOf(m.Body); ok {
			g.fail(contents, sent.compare(m.Body, len(m.Body), tagged(m.Tag)))
		}
	}
	g.fail("", g.ledger.Delivered(delivered))
	for _, m := range got.Messages {
		var answered func(error)
		verb := "/ack?"
		if m.Attempt == 1 && rand.IntN(10) == 0 {
			verb = []string{"/nack?", "/extend?invisible=1s&"}[rand.IntN(2)]
			answered = g.ledger.ChangingInvisible(posted.Group, member, m.Body, time.Second)
		} else {
			g.receive(posted, m.Body)
			answered = g.ledger.Acknowledging(posted.Group, member, m.Body)
		}
		_, err := c.post(group+verb+"receipt="+m.Receipt, nil)
		answered(err)
		base.ReachedIf(m.Attempt > 1 && err == nil, "http-message-comes-again")
		if err != nil { // the rest comes again
			return
		}
	}
}
