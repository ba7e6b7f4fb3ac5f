package bench

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
)

// Modes are the ways to send that Broker measures.
var Modes = []string{"sync", "async", "batch", "oneway", "transaction", "request"}

const (
	group     = "gantry_bench"
	batchSize = 32
)

// Broker measures one of Modes at the brokers of c. Every message has its own key.
func Broker(ctx context.Context, c *client.Client, mode string, l Load) (Result, error) {
	p, err := client.NewProducer(c, client.ProducerOptions{
		Group: group,
		Check: func(context.Context, *message.Ext) client.TransactionState { return client.TransactionCommit },
	})
	if err != nil {
		return Result{}, err
	}
	defer p.Close()
	s := &sender{p: p, topic: l.Topic, tag: "setup", body: make([]byte, l.Size)}
	rand.Read(s.body)
	if err := stored(p.Send(ctx, s.message(0))); err != nil { // makes topic and connection
		return Result{}, err
	}
	s.tag = rand.Text()[:6] // tells this run's requests from those of earlier runs
	switch mode {
	case "batch":
		return l.run(ctx, batchSize, s.batch)
	case "request":
		answerer, err := client.NewConsumer(ctx, c, client.ConsumerOptions{
			Group: group, Subscriptions: map[string]client.Expression{l.Topic: client.Tags(s.tag)}, Handler: s.answer,
		})
		if err != nil {
			return Result{}, err
		}
		defer answerer.Close()
		if err := s.awaitAnswerer(ctx); err != nil {
			return Result{}, err
		}
	}
	return l.run(ctx, 1, func(ctx context.Context, i, _ int, done func(error)) { s.single(ctx, mode, s.message(i), done) })
}

type sender struct {
	p          *client.Producer
	topic, tag string
	body       []byte
}

func (s *sender) message(i int) *message.Message {
	return &message.Message{Topic: s.topic, Body: s.body, Properties: message.NewProperties(message.PropTags, s.tag, message.PropKeys, s.tag+strconv.Itoa(i))}
}

// stored turns every answer but SEND_OK into an error.
func stored(res client.SendResult, err error) error {
	if err == nil && res.Status != client.SendOK {
		return fmt.Errorf("the broker answers %v", res.Status)
	}
	return err
}

func (s *sender) single(ctx context.Context, mode string, m *message.Message, done func(error)) {
	switch mode {
	case "async":
		if err := s.p.SendAsync(ctx, m, func(res client.SendResult, err error) { done(stored(res, err)) }); err != nil {
			done(err)
		}
	case "oneway":
		done(s.p.SendOneway(ctx, m))
	case "transaction":
		res, _, err := s.p.SendInTransaction(ctx, m, func(context.Context, client.SendResult) client.TransactionState { return client.TransactionCommit })
		done(stored(res, err))
	case "request":
		_, err := s.p.Request(ctx, m)
		done(err)
	default:
		done(stored(s.p.Send(ctx, m)))
	}
}

func (s *sender) batch(ctx context.Context, first, n int, done func(error)) {
	batch := make([]*message.Message, n)
	for i := range batch {
		batch[i] = s.message(first + i)
	}
	done(stored(s.p.SendBatch(ctx, batch)))
}

func (s *sender) answer(ctx context.Context, m message.Ext) client.Result {
	if _, err := s.p.Reply(ctx, &m, []byte("ok")); err != nil {
		return client.Retry(1)
	}
	return client.Consumed()
}

// awaitAnswerer waits until the consumer has reached the end of every queue.
func (s *sender) awaitAnswerer(ctx context.Context) (err error) {
	const inARow, mayFail = 64, 10
	for answered, failed := 0, 0; answered < inARow && failed < mayFail; answered++ {
		if _, err = s.p.Request(ctx, s.message(0)); err != nil {
			answered, failed = -1, failed+1
		}
	}
	return err
}
