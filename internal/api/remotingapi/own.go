package remotingapi

import (
	"context"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/rpc/summarywire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

type none = ownreq.None

// handleOwn registers the handlers of Gantry's own requests, apart from those by which a slave copies tables.
func (a *API) handleOwn(handle func(remoting.Handler, ...int32)) {
	handle(a.Forwarder.Begin, ownreq.BeginForwarding.Code)
	handle(ownreq.Serve(ownreq.BeginRelaying, a.beginRelaying))
	handle(ownreq.Serve(ownreq.RenewPop, a.renewPop))
	handle(ownreq.Serve(ownreq.CreateOnFirstUse, a.createOnFirstUse))
	handle(a.deadLetterPopped, ownreq.DeadLetterPopped.Code)
	handle(ownreq.Serve(ownreq.CreateOrderedGroup, a.createOrderedGroup))
	handle(ownreq.Serve(ownreq.PurgeTopic, a.purgeTopic))
	handle(ownreq.Serve(ownreq.RestoreTopic, a.restoreTopic))
	handle(ownreq.Serve(ownreq.GiveUpArchive, a.giveUpArchive))
	handle(ownreq.Serve(ownreq.OwnArchive, a.ownArchive))
	handle(ownreq.Serve(ownreq.EraseTopic, a.eraseTopic))
	handle(ownreq.Serve(ownreq.CorrectStoreTimes, a.correctStoreTimes))
	handle(ownreq.Serve(ownreq.RetireBroker, a.retireMember))
	handle(ownreq.Serve(ownreq.ForgetMaster, a.forgetMaster))
	handle(ownreq.Serve(ownreq.SetDrain, a.setDrain))
	handle(listing(a, ownreq.ListDelayed, a.Ops.ListDelayed))
	handle(listing(a, ownreq.FindDelayed, a.Ops.FindDelayed))
	handle(ownreq.Serve(ownreq.RecallDelayed, a.recallDelayed))
	handle(listing(a, ownreq.ListTransactions, a.Ops.ListTransactions))
	handle(listing(a, ownreq.ListInFlight, a.Ops.ListInFlight))
	handle(ownreq.Serve(ownreq.ReleasePops, a.releasePops))
	handle(ownreq.Serve(ownreq.EndRetries, a.endRetries))
	handle(ownreq.Serve(ownreq.GiveUpTransactions, a.giveUpTransactions))
	handle(ownreq.Serve(ownreq.EndTransaction, a.endTransactionByHand))
	handle(ownreq.Serve(ownreq.ForgetSubscription, a.forgetSubscription))
	handle(a.resendDeadLetters, ownreq.ResendDeadLetters.Code)
	handle(listing(a, ownreq.TallyDeadLetters, a.tallyDeadLetters))
	handle(ownreq.Serve(ownreq.GetSiteReport, a.siteReport))
	handle(ownreq.Serve(ownreq.GetReads, a.reads))
	handle(ownreq.Serve(ownreq.GetTransactionState, a.transactionState))

	// These have a large request or a large response.
	handle(a.gated(ownreq.Handler(ownreq.ReportMalformed, a.reportMalformed)), ownreq.ReportMalformed.Code)
	handle(a.building(tableMemory, ownreq.Handler(ownreq.SummarizeTopics, a.summarizeTopics)), ownreq.SummarizeTopics.Code)
	handle(a.building(tableMemory, ownreq.Handler(ownreq.SummarizeGroups, a.summarizeGroups)), ownreq.SummarizeGroups.Code)
	handle(a.building(tableMemory, ownreq.Handler(ownreq.GetGroupUsage, a.groupUsage)), ownreq.GetGroupUsage.Code)
	handle(a.building(queryMemory, ownreq.Handler(ownreq.TopicsWithKey, a.topicsWithKey)), ownreq.TopicsWithKey.Code)
	handle(a.building(listingMemory, ownreq.Handler(ownreq.ListSubscriptions, a.listSubscriptions)), ownreq.ListSubscriptions.Code)
	handle(a.adminGated(a.building(tableMemory, ownreq.Handler(ownreq.GetDrain, a.getDrain))), ownreq.GetDrain.Code)
}

func (a *API) renewPop(ctx context.Context, _ *remoting.Conn, req remoting.RenewPopRequest) (resp remoting.RenewPopResponse, _ error) {
	topic, pop, err := a.handleOf(&req.AckMessageRequest)
	if err != nil {
		return resp, err
	}
	handles, err := pop.WithOffsets(req.Offsets)
	if err != nil {
		return resp, err
	}
	held, err := a.Ops.Renew(ctx, req.ConsumerGroup, topic, handles, fromMillis(req.InvisibleTime), fromMillis(req.Keep))
	resp.Offsets = popwire.JoinOffsets(held)
	if len(held) > 0 {
		resp.InvisibleTime = held[0].Invisible
	}
	return resp, err
}

func (a *API) createOnFirstUse(ctx context.Context, c *remoting.Conn, h ownreq.NewTopic) (none, error) {
	return none{}, a.Ops.CreateOnFirstUse(ctx, ops.NewTopic{Name: strings.Clone(h.Topic), From: c.RemoteAddr(), Ordered: h.Ordered})
}

func (a *API) createOrderedGroup(ctx context.Context, _ *remoting.Conn, h remoting.GroupRequest) (remoting.GroupConfig, error) {
	g, err := a.Ops.Changes().CreateOrderedGroup(ctx, h.Group)
	if err != nil {
		return remoting.GroupConfig{}, err
	}
	return *g, nil
}

func (a *API) purgeTopic(ctx context.Context, _ *remoting.Conn, h remoting.PurgeTopicRequest) (remoting.PurgeTopicResponse, error) {
	n, retries, err := a.Ops.PurgeWithRetries(ctx, archived.Purge{Topic: h.Topic, Before: h.Before, DryRun: h.DryRun, Erase: h.Erase})
	return remoting.PurgeTopicResponse{Messages: n, Retries: retries}, err
}

func (a *API) restoreTopic(ctx context.Context, _ *remoting.Conn, h remoting.ArchiveRequest) (archivewire.Restored, error) {
	return a.Ops.Changes().RestoreTopic(ctx, undo.Request{Topic: h.Topic, ID: h.ID, DryRun: h.DryRun, Force: h.Force})
}

func (a *API) giveUpArchive(ctx context.Context, _ *remoting.Conn, h remoting.ArchiveRequest) (archivewire.Lacking, error) {
	return a.Ops.GiveUpArchive(ctx, h.Topic, h.DryRun, h.Continues)
}

func (a *API) ownArchive(ctx context.Context, _ *remoting.Conn, _ none) (archivewire.Owned, error) {
	return a.Ops.OwnArchive(ctx)
}

func (a *API) eraseTopic(ctx context.Context, _ *remoting.Conn, h remoting.TopicRequest) (none, error) {
	return none{}, a.Ops.Changes().EraseTopic(ctx, h.Topic)
}

func (a *API) correctStoreTimes(ctx context.Context, _ *remoting.Conn, h remoting.CorrectStoreTimesRequest) (remoting.CorrectStoreTimesResponse, error) {
	ahead, err := a.Ops.CorrectStoreTimes(ctx, h.Now)
	return remoting.CorrectStoreTimesResponse{Ahead: ahead.Milliseconds()}, err
}

// retireMember forgets one member of this broker's group.
func (a *API) retireMember(ctx context.Context, _ *remoting.Conn, r rosterwire.Retirement) (none, error) {
	if r.Addr != "" && r.Broker == settings.BrokerName.Of(a.Settings()) {
		if known, err := a.Replica.Retire(ctx, r.Addr); known || err != nil {
			return none{}, err
		}
	}
	return none{}, remoting.Errorf(remoting.CodeQueryNotFound, "this broker knows no replica of %.100q at %.100q", r.Broker, r.Addr)
}

func (a *API) forgetMaster(ctx context.Context, _ *remoting.Conn, _ none) (wasAwaited bool, err error) {
	return a.Ops.Offsets().EndEarlyStart(ctx)
}

func (a *API) setDrain(ctx context.Context, _ *remoting.Conn, mode drainwire.Mode) (none, error) {
	return none{}, a.Ops.SetDrain(ctx, mode)
}

func (a *API) getDrain(ctx context.Context, _ *remoting.Conn, elsewhere drainwire.Readers) (drainwire.Inventory, error) {
	all, err := a.Ops.Drain().Inventory(ctx, elsewhere)
	if err == nil && a.GRPCClients != nil {
		if n := a.GRPCClients(); n > 0 {
			all.Items = append(all.Items, drainwire.Item{Kind: drainwire.GRPCClients, Count: int64(n)})
		}
	}
	return all, err
}

// listingMemory covers two lists of waitwire.MaxMax entries, and their JSON.
const listingMemory = 4 << 20

// listing serves a request for what waits.
func listing[Q, T any](a *API, r *ownreq.Request[Q, T], list func(context.Context, Q) (T, error)) (remoting.Handler, int32) {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		q, err := ownreq.Decode(r, cmd)
		if err != nil {
			return nil, err
		}
		// list borrows for each record that it reads, so no loan may be held meanwhile.
		found, err := list(ctx, q)
		if err != nil {
			return nil, err
		}
		if err := a.withholdKeys(c, cmd, &found); err != nil {
			return nil, err
		}
		return a.building(listingMemory, func(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
			return ownreq.Respond(r, found, nil)
		})(ctx, c, cmd)
	}, r.Code
}

func (a *API) releasePops(ctx context.Context, _ *remoting.Conn, r waitwire.Release) (waitwire.Ended, error) {
	return a.Ops.ReleasePops(ctx, r)
}

func (a *API) endRetries(ctx context.Context, _ *remoting.Conn, r waitwire.RetryEnd) (waitwire.Ended, error) {
	return a.Ops.EndRetries(ctx, r)
}

func (a *API) recallDelayed(ctx context.Context, c *remoting.Conn, w waitwire.Wanted) (waitwire.Recalled, error) {
	return a.Ops.RecallDelayed(ctx, w, c.RemoteAddr())
}

func (a *API) tallyDeadLetters(ctx context.Context, h remoting.TopicRequest) ([]letterwire.Tally, error) {
	return a.Ops.DeadLetters().Tally(ctx, h.Topic)
}

func (a *API) resendDeadLetters(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	r, err := ownreq.Decode(ownreq.ResendDeadLetters, cmd)
	if err != nil {
		return nil, err
	}
	if r.Withholds, err = a.Access.Screen(c, cmd, message.DLQPrefix+r.Group); err != nil {
		return nil, err
	}
	done, err := a.Ops.ResendDeadLetters(ctx, r)
	return ownreq.Respond(ownreq.ResendDeadLetters, done, err)
}

func (a *API) giveUpTransactions(ctx context.Context, _ *remoting.Conn, q waitwire.Query) (waitwire.Ended, error) {
	return a.Ops.GiveUpTransactions(ctx, q)
}

func (a *API) endTransactionByHand(ctx context.Context, _ *remoting.Conn, o waitwire.Outcome) ([]waitwire.Transaction, error) {
	return a.Ops.EndTransactionByHand(ctx, o)
}

func (a *API) listSubscriptions(_ context.Context, _ *remoting.Conn, h remoting.GroupRequest) (waitwire.Subscriptions, error) {
	return a.Ops.Subscriptions().Counting(h.Group), nil
}

func (a *API) forgetSubscription(ctx context.Context, _ *remoting.Conn, f waitwire.Forgetting) (none, error) {
	return none{}, a.Ops.ForgetSubscription(ctx, f)
}

func (a *API) reads(ctx context.Context, _ *remoting.Conn, h remoting.UpdateOffsetRequest) (waitwire.Reads, error) {
	var standing waitwire.Standing
	offset := message.QueueOffset(h.CommitOffset)
	// The state comes first. A message that is finished by then has all its copies.
	a.Ops.Lookup().Report(ctx, func(r *lookup.Report) {
		standing = stats.NewLagMeter(a.Lag, r).StandingOf(h.ConsumerGroup, h.Topic, h.QueueID, offset)
	})
	return a.Ops.Reads(ctx, h.ConsumerGroup, h.Topic, h.QueueID, offset, standing), nil
}

func (a *API) transactionState(ctx context.Context, _ *remoting.Conn, h remoting.ViewMessageRequest) (waitwire.State, error) {
	state, err := a.Ops.TransactionState(ctx, message.PhysicalOffset(h.Offset))
	return waitwire.State(state), err
}

func (a *API) topicsWithKey(ctx context.Context, _ *remoting.Conn, key summarywire.Key) ([]string, error) {
	return a.Ops.Lookup().TopicsWithKey(ctx, string(key))
}

func (a *API) siteReport(context.Context, *remoting.Conn, none) (sitewire.Report, error) {
	return a.Replica.SiteReport()
}
