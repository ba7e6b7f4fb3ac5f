package membership

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// Bounds of what a client may say. Genuine clients stay far below them:
// group names have at most 120 bytes, topics 127 (255 with the prefix of a retry
// topic), and a process has a few groups.
const (
	maxNameLen       = 255       // of groups, topics, broker names and expression types, in bytes
	maxClientIDLen   = 1024      // in bytes
	maxGroups        = 1024      // consumer groups of a connection, and as many producer groups
	maxSubscriptions = 4096      // topics of a consumer group
	maxTags          = 1024      // of a subscription
	maxTagLen        = 1<<15 - 1 // in bytes: that of all properties of a message
	maxExpressionLen = 1 << 16   // in bytes
	maxLockBatch     = 1 << 14   // queues of one request for locks
)

// A FieldError says which part of a heartbeat or of a request for locks is not
// acceptable.
type FieldError struct {
	Field  string // as in JSON: "consumerDataSet.groupName"
	Reason string
}

func (e *FieldError) Error() string { return e.Field + ": " + e.Reason }

func checkName(field, name string, limit int) error {
	if name == "" {
		return &FieldError{field, "missing"}
	}
	return checkLen(field, len(name), limit, "bytes")
}

func checkLen(field string, n, limit int, what string) error {
	if n > limit {
		return &FieldError{field, fmt.Sprintf("%d %s, at most %d", n, what, limit)}
	}
	return nil
}

// checkHeartbeat checks what can be judged without knowing anything else.
func checkHeartbeat(hb *remoting.Heartbeat) error {
	return cmp.Or(
		checkName("clientID", hb.ClientID, maxClientIDLen),
		checkLen("producerDataSet", len(hb.Producers), maxGroups, "groups"),
		checkLen("consumerDataSet", len(hb.Consumers), maxGroups, "groups"),
		checkEach(hb.Producers, checkProducer),
		checkEach(hb.Consumers, checkConsumer),
	)
}

// checkEach returns the error of the first item that has one.
func checkEach[T any](items []T, check func(*T) error) error {
	for i := range items {
		if err := check(&items[i]); err != nil {
			return err
		}
	}
	return nil
}

// DropInvalid removes the producers and consumers of a heartbeat that are beyond a bound, so that
// they do not keep the others out. It returns the *FieldError of the first one.
func DropInvalid(hb *remoting.Heartbeat) (first error) {
	fails := func(err error) bool {
		first = cmp.Or(first, err)
		return err != nil
	}
	hb.Producers = slices.DeleteFunc(hb.Producers, func(p remoting.ProducerData) bool { return fails(checkProducer(&p)) })
	hb.Consumers = slices.DeleteFunc(hb.Consumers, func(c remoting.ConsumerData) bool { return fails(checkConsumer(&c)) })
	return first
}

func checkProducer(p *remoting.ProducerData) error {
	return checkName("producerDataSet.groupName", p.GroupName, maxNameLen)
}

func checkConsumer(c *remoting.ConsumerData) error {
	return cmp.Or(
		checkName("consumerDataSet.groupName", c.GroupName, maxNameLen),
		checkLen("subscriptionDataSet", len(c.Subscriptions), maxSubscriptions, "topics"),
		checkEach(c.Subscriptions, checkSubscription),
	)
}

func checkSubscription(s *remoting.Subscription) error {
	tagsInExpression := 0
	if len(s.Tags) == 0 && isTag(s.ExpressionType) { // then they are taken from the expression
		tagsInExpression = strings.Count(s.SubString, "||") + 1
	}
	return cmp.Or(
		checkName("subscriptionDataSet.topic", s.Topic, maxNameLen),
		checkLen("subscriptionDataSet.subString", len(s.SubString), maxExpressionLen, "bytes"),
		checkLen("subscriptionDataSet.expressionType", len(s.ExpressionType), maxNameLen, "bytes"),
		checkLen("subscriptionDataSet.codeSet", len(s.Codes), maxTags, "codes"),
		checkLen("subscriptionDataSet.subString", tagsInExpression, maxTags, "tags"),
		checkTags("subscriptionDataSet.tagsSet", s.Tags),
	)
}

func checkTags(field string, tags []string) error {
	if err := checkLen(field, len(tags), maxTags, "tags"); err != nil {
		return err
	}
	for _, tag := range tags {
		if err := checkLen(field, len(tag), maxTagLen, "bytes"); err != nil {
			return err
		}
	}
	return nil
}

// What things cost in memory, apart from the text in them: rounded up, maps and
// allocation classes included. TestCosts measures them.
const (
	connCost         = 512
	memberCost       = 848 // with its group, which may be its own
	subscriptionCost = 384
	tagCost          = 32
	lockCost         = 256
	lockGroupCost    = 768
)

// An account bounds the memory that clients make us keep.
type account struct {
	used     int64
	max      int64
	maxOfOne int64 // of one connection
	meter    *base.Meter
}

// check reports whether a connection that has used so much may use more of it.
func (a *account) check(field string, used, more int64) error {
	if used+more > a.maxOfOne {
		return &FieldError{field, fmt.Sprintf("the connection would keep %d bytes, at most %d", used+more, a.maxOfOne)}
	}
	if a.used+more > a.max {
		return &FieldError{field, fmt.Sprintf("all connections would keep %d bytes, at most %d", a.used+more, a.max)}
	}
	if err := a.meter.Check(more); err != nil {
		return &FieldError{field, err.Error()}
	}
	return nil
}
