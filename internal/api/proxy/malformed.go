package proxy

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// reportInterval is the time after which the doctor knows of a rejection.
const reportInterval = 2 * time.Second

// noteRefusal records the rejections that are the relay's own: those of its port, of its access control,
// and for a broker that it does not reach. Brokers and name servers record theirs.
func (r *Relay) noteRefusal(c *remoting.Conn, req *remoting.Command, err error) {
	if _, isDenial := errors.AsType[refused.Denial](err); req == nil || isDenial || call.Code(err) == remoting.CodeServiceNotAvailable {
		r.opts.Refused.NoteRequest(c, req, err)
	}
}

// reportMalformed passes the rejections of a proxy to a broker whenever there are new ones, until ctx
// ends. A proxy registers nowhere, so the doctor cannot ask it.
func (c *Cluster) reportMalformed(ctx context.Context, proxy string, record *malformed.Record, turnedAway *refused.Record) {
	var reported map[malformed.Kind]uint64
	var reportedTotal int64
	base.Every(ctx.Done(), reportInterval, func() {
		counts, total := record.Counts(), turnedAway.Total()
		if maps.Equal(counts, reported) && total == reportedTotal {
			return
		}
		recent := record.Recent()
		for i := range recent {
			recent[i].Proxy = proxy
		}
		others := turnedAway.Recent()
		if len(recent)+len(others) == 0 || c.leaveWithAMaster(ctx, malformed.Encode(recent), refused.Encode(others)) {
			reported, reportedTotal = counts, total
		}
	})
}

// leaveWithAMaster offers a report to the masters until one takes it. It returns false if none has
// responded. A rejection is final, since a Java broker would reject every repetition too.
func (c *Cluster) leaveWithAMaster(ctx context.Context, report, turnedAway string) (responded bool) {
	masters, _ := c.masters.get(ctx, "") // without them the next round tries again
	for _, name := range slices.Sorted(maps.Keys(masters)) {
		if masters[name] == "" {
			continue
		}
		req := ownreq.New(ownreq.ReportMalformed, ownreq.Refusals{Malformed: report, Clients: turnedAway})
		resp, err := c.remoteAt(name, masters[name]).request(ctx, req, lookUpTimeout)
		if err == nil {
			return true
		}
		responded = responded || resp != nil
	}
	return responded
}
