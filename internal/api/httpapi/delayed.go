package httpapi

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
)

// wantedDelayed returns the delayed messages that the parameters key, id and max ask for.
func (r *request) wantedDelayed() (w waitwire.Wanted, err error) {
	w.Topic, w.Key, w.ID = r.topic(), r.query.Get("key"), r.query.Get("id")
	switch {
	case len(r.query["key"]) > 1:
		return w, bad("key", "give one key")
	case r.query.Has("key") && r.query.Has("id"):
		return w, bad("key", "give either key or id")
	case r.query.Has("key") && strings.Trim(w.Key, " ") == "":
		return w, bad("key", "it is empty")
	case r.query.Has("id") && w.ID == "":
		return w, bad("id", "it is empty")
	case !r.query.Has("max"):
		return w, nil
	}
	if w.Max, err = strconv.Atoi(r.query.Get("max")); err != nil || w.Max < 1 || w.Max > waitwire.MaxMax {
		return w, bad("max", "write a number from 1 to %d", waitwire.MaxMax)
	}
	return w, nil
}

func (r *request) listDelayed() error {
	w, err := r.wantedDelayed()
	if err != nil {
		return err
	}
	var all waitwire.Delays
	err = r.do(func(ctx context.Context) (err error) {
		all, err = r.gateway.ListDelayed(ctx, w)
		return err
	})
	if err != nil {
		return err
	}
	if r.caller.Rights.KeyScreen(r.topic()) != nil { // the gateway has no message to tell them apart by
		for _, l := range all.Labels() {
			l.Keys = ""
		}
	}
	for _, g := range all.Gaps {
		r.warn("broker %s: %s", g.BrokerName, g.Reason)
	}
	out := &r.out
	out.begin(nil)
	writeDelayed(out, all.Messages)
	out.literal("more", strconv.FormatBool(len(all.Messages) == w.Query().Limit() && all.Total > int64(len(all.Messages))))
	out.warnings(r.warnings)
	out.end()
	return nil
}

func (r *request) recall() error {
	done, err := r.recallWanted()
	if err != nil {
		return err
	}
	if done.Left > 0 {
		r.warn("some messages will be delivered all the same; only a timer with an id of its own can be recalled, until the second in which it is due")
	}
	out := &r.out
	out.begin(nil)
	out.number("recalled", done.Count)
	out.number("alreadyRecalled", done.Already)
	out.number("left", done.Left)
	writeDelayed(out, done.Messages)
	out.warnings(r.warnings)
	out.end()
	return nil
}

func (r *request) recallWanted() (done waitwire.Recalled, err error) {
	w, err := r.wantedDelayed()
	switch {
	case err != nil:
		return waitwire.Recalled{}, err
	case r.query.Has("handle") == (w.Word() != ""):
		return waitwire.Recalled{}, bad("query", "give one of key, id and handle")
	case w.Word() != "":
		err = r.do(func(ctx context.Context) (err error) {
			done, err = r.gateway.RecallDelayed(ctx, w)
			return err
		})
		return done, err
	}
	handle := r.query.Get("handle")
	h, err := ops.ParseRecallHandle(handle)
	if err != nil {
		return done, gateway.Reject(gateway.BadRequest, "handle: it is not the recallHandle of a send")
	}
	err = r.do(func(ctx context.Context) error {
		_, err := r.gateway.Recall(ctx, r.topic(), handle)
		return err
	})
	return waitwire.Recalled{Count: 1, Messages: []waitwire.Delayed{{BrokerName: h.Broker, Due: h.Due, Label: waitwire.Label{MsgID: h.UniqKey}}}}, err
}

func writeDelayed(out *response, messages []waitwire.Delayed) {
	out.open("messages", '[')
	for _, m := range messages {
		out.open("", '{')
		out.text("id", m.MsgID)
		out.text("broker", m.BrokerName)
		out.text("deliverAt", time.UnixMilli(m.Due).UTC().Format(timeLayout))
		if m.Keys != "" {
			out.open("keys", '[')
			for key := range strings.FieldsSeq(m.Keys) {
				out.text("", key)
			}
			out.shut(']')
		}
		if m.Level > 0 {
			out.number("delayLevel", int64(m.Level))
		}
		out.shut('}')
	}
	out.shut(']')
}
