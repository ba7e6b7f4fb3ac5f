package broker

import (
	"errors"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/membership"
	"github.com/gantrymq/gantry/internal/sqlfilter"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// filter returns how a subscription chooses messages of a topic; nil is all. The
// SQL92 expression of a group does not apply to its retry topic, unless the
// configuration says so: what was chosen once is to be tried again.
func (b *Broker) filter(topic string, sub *membership.Subscription) (gantry.Filter, error) {
	if sub.IsTag() {
		if sub.All() {
			return nil, nil
		}
		return tagFilter{sub, b.isBatchTopic(topic)}, nil
	}
	cfg := b.config()
	switch t := sub.Data().ExpressionType; {
	case t != remoting.ExpressionSQL92:
		return nil, unknownExpression(t)
	case !cfg.EnablePropertyFilter:
		return nil, errNoSQL()
	case isRetryTopic(topic) && !cfg.FilterSupportRetry:
		return nil, nil
	}
	expr, err := sub.Compiled(func(text string) (any, error) { return sqlfilter.Compile(text) })
	if err != nil {
		return nil, badExpression(err)
	}
	return sqlFilter{expr.(*sqlfilter.Expr)}, nil
}

func unknownExpression(t string) error {
	return remoting.Errorf(remoting.CodeSubscriptionParseFailed, "parse the consumer's subscription failed: the expression type %.40q is neither TAG nor SQL92", t)
}

func errNoSQL() error {
	return remoting.Errorf(remoting.CodeSystemError, "The broker does not support consumer to filter message by SQL92")
}

// badExpression has the text that clients know from upstream.
func badExpression(err error) error {
	remark := err.Error()
	if s, ok := errors.AsType[*sqlfilter.SyntaxError](err); ok {
		remark = s.Remark()
	}
	return &remoting.Error{Code: remoting.CodeSubscriptionParseFailed, Remark: remark}
}

// tagFilter chooses messages by tag.
type tagFilter struct {
	sub *membership.Subscription
	// batches says that the topic holds inner batches, whose units do not
	// have the tags of their items.
	batches bool
}

func (f tagFilter) MatchUnit(code message.TagsCode) bool {
	return f.batches || code == gantry.AnyTags || f.sub.MatchHash(code)
}

func (f tagFilter) MatchRecord(v *message.View) bool {
	tags, _ := v.GetProp(message.PropTags)
	return f.sub.MatchTags(string(tags)) || anyItem(v, func(p message.Properties) bool {
		tags, _ := p.Get(message.PropTags)
		return f.sub.MatchTags(tags)
	})
}

// anyItem reports whether v is an inner batch with an item that matches.
func anyItem(v *message.View, matches func(message.Properties) bool) bool {
	if v.SysFlag&message.NeedUnwrap == 0 {
		return false
	}
	for item, err := range message.SplitBatch(v.Body()) {
		if err == nil && matches(item.Properties) {
			return true
		}
	}
	return false
}

// sqlFilter chooses messages by their properties.
type sqlFilter struct{ expr *sqlfilter.Expr }

func (sqlFilter) MatchUnit(message.TagsCode) bool { return true }

func (f sqlFilter) MatchRecord(v *message.View) bool {
	return f.expr.Matches(func(name string) (string, bool) {
		value, ok := v.GetProp(name)
		return string(value), ok
	}) || anyItem(v, func(p message.Properties) bool { return f.expr.Matches(p.Get) })
}
