package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// A settlement is a received message that an ack, an extend or a nack names, and then its outcome.
type settlement struct {
	handle   string
	attempt  int32 // the number of the delivery
	wasTried bool  // by a gateway.AckRun
	err      error
}

// formatReceipt returns the gateway's receipt handle in a form that needs no escaping in a URL or a shell. It adds
// the number of the delivery, by which a nack finds its step of the retry policy.
func formatReceipt(s settlement) string {
	return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, "%d %s", s.attempt, s.handle))
}

func parseReceipt(text string) (settlement, error) {
	plain, err := base64.RawURLEncoding.DecodeString(text)
	number, handle, _ := strings.Cut(string(plain), " ")
	attempt, numberErr := strconv.ParseInt(number, 10, 32)
	if err != nil || numberErr != nil {
		return settlement{}, bad("receipt", "%.100q is not the receipt of a received message", text)
	}
	return settlement{handle: handle, attempt: int32(attempt)}, nil
}

const maxReceiptsSize = 512 * gateway.MaxEntries

func tooManyReceipts() error {
	return tooLarge("a request has at most %d receipts", gateway.MaxEntries)
}

// A settling is what the parameters and the body of an ack, an extend or a nack say together.
type settling struct {
	all    []*settlement
	reason string
}

// parseSettling returns the receipts of the parameters and then those of the body, and the reason of either.
func parseSettling(query url.Values, body []byte) (s settling, err error) {
	const form = `give ?receipt=RECEIPT, or the body {"receipts": ["RECEIPT"]}`
	var fields struct {
		Receipts json.RawMessage `json:"receipts"`
		Reason   string          `json:"reason"`
	}
	if len(body) > 0 {
		if err := decodeStrictly(human.Text(body), &fields); err != nil {
			return s, bad("body", "%v; %s", err, form)
		}
	}
	if query.Has("reason") && fields.Reason != "" {
		return s, bad("reason", "give it either in the URL or in the body")
	}
	s.reason = cmp.Or(fields.Reason, query.Get("reason"))
	var listed []string
	if fields.Receipts != nil {
		if len(query["receipt"])+bytes.Count(fields.Receipts, []byte(",")) >= gateway.MaxEntries {
			return s, tooManyReceipts()
		}
		if json.Unmarshal(fields.Receipts, &listed) != nil {
			return s, bad("body", "receipts is not a list of texts; %s", form)
		}
	}
	for _, text := range slices.Concat(query["receipt"], listed) {
		one, err := parseReceipt(text)
		if err != nil {
			return s, err
		}
		s.all = append(s.all, &one)
	}
	if s.all == nil && listed == nil {
		return s, bad("receipt", form)
	}
	return s, nil
}

func (r *request) ack() error {
	return r.settle(false, r.withoutReason(func(ctx context.Context, all []*settlement) {
		r.ackTogether(all)
		left := slices.DeleteFunc(slices.Clone(all), func(one *settlement) bool { return one.wasTried && !gateway.IsFailOver(one.err) })
		r.atOnce(left, func(one *settlement) { one.err = r.gateway.Ack(ctx, r.group(), r.topic(), one.handle, one.wasTried) })
	}))
}

// ackTogether makes the acks that a gateway.AckRun takes.
func (r *request) ackTogether(all []*settlement) {
	var run gateway.AckRun
	if !run.Begin(r.gateway) {
		return
	}
	defer run.End()
	for i := range all {
		all[i].wasTried = run.Add(r.group(), r.topic(), all[i].handle)
	}
	outcomes := run.Acknowledge()
	for i := range all {
		if all[i].wasTried {
			all[i].err, outcomes = outcomes[0], outcomes[1:]
		}
	}
}

func (r *request) extend() error {
	d, err := r.hidingTime("invisible")
	if err != nil {
		return err
	}
	return r.settle(true, r.withoutReason(func(ctx context.Context, all []*settlement) {
		r.noteExtension(d)
		r.atOnce(all, func(one *settlement) {
			one.handle, one.err = r.gateway.ChangeInvisible(ctx, r.group(), r.topic(), one.handle, d, gateway.Extend)
		})
	}))
}

func (r *request) nack() error {
	var delay *time.Duration
	if r.query.Has("delay") {
		d, err := r.hidingTime("delay")
		if err != nil {
			return err
		}
		delay = &d
	}
	return r.settle(false, func(s settling) error {
		return r.do(func(ctx context.Context) error {
			group, err := r.gateway.GroupOrDefaults(ctx, r.group())
			if err != nil {
				return err
			}
			r.atOnce(s.all, func(one *settlement) {
				one.err = r.gateway.Fail(ctx, group, r.topic(), one.handle, gateway.Failure{Attempt: one.attempt, Delay: delay, Reason: s.reason})
			})
			return nil
		})
	})
}

// reject makes dead letters at once, of messages that no retry would help.
func (r *request) reject() error {
	if gateway.IsDeadLetters(r.topic()) {
		return bad("topic", "its messages are dead letters already; ack or nack them")
	}
	return r.settle(false, func(s settling) error {
		return r.do(func(ctx context.Context) error {
			r.atOnce(s.all, func(one *settlement) {
				one.err = r.gateway.DeadLetter(ctx, r.group(), r.topic(), one.handle, popwire.Failure{Tries: one.attempt, Reason: s.reason})
			})
			return nil
		})
	})
}

// atOnce calls settle for as many receipts at a time as a receive gives, so that they share their waits for the disk and the slaves.
// Those of an ordered queue keep their order, which their dead letters would otherwise lose.
func (r *request) atOnce(all []*settlement, settle func(*settlement)) {
	most := gateway.MaxReceived
	if slices.ContainsFunc(all, func(one *settlement) bool {
		receipt, err := gateway.ParseReceipt(one.handle, r.group(), r.topic())
		return err == nil && receipt.Handle.Ordered()
	}) {
		most = 1
	}
	_ = base.Parallel(context.Background(), most, len(all), func(_, i int) error { // each receipt gets an outcome of its own
		defer r.gateway.RecoverInto(&all[i].err)
		settle(all[i])
		return nil
	})
}

// withoutReason returns what calls f, and rejects a reason in the body of a request that would drop it.
func (r *request) withoutReason(f func(context.Context, []*settlement)) func(settling) error {
	return func(s settling) error {
		if s.reason != "" {
			return bad("reason", "only a nack or a reject has one")
		}
		return r.do(func(ctx context.Context) error {
			f(ctx, s.all)
			return nil
		})
	}
}

// hidingTime returns for how long a parameter asks to hide messages.
func (r *request) hidingTime(param string) (time.Duration, error) {
	d, err := r.duration(param, defaultInvisible)
	if err != nil {
		return 0, err
	}
	return d, checkInvisibleTime(param, d, 0, r.gateway.Options().Limits.MaxInvisible)
}

// settle calls f with the receipts of the request, and responds with the outcome of each. The status
// is the highest among them, so that a failure which is worth a retry is not hidden.
func (r *request) settle(givesReceipts bool, f func(settling) error) error {
	body, err := r.readBody(maxReceiptsSize, tooManyReceipts)
	if err != nil {
		return err
	}
	asked, err := parseSettling(r.query, body)
	all := asked.all
	if err == nil {
		err = f(asked)
	}
	if err != nil {
		return err
	}
	out, failureOf := &r.out, r.out.about.failureOf
	for _, s := range all {
		if s.err != nil && (err == nil || failureOf(s.err).status > failureOf(err).status) {
			err = s.err
		}
	}
	out.begin(err)
	out.open("results", '[')
	for _, s := range all {
		out.open("", '{')
		out.literal("ok", strconv.FormatBool(s.err == nil))
		if s.err != nil {
			out.failure(failureOf(s.err))
		} else if givesReceipts {
			out.text("receipt", formatReceipt(*s))
		}
		out.shut('}')
	}
	out.shut(']')
	out.end()
	return err
}
