package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// ErrRetired says that the machine was retired from its cluster. Start then fails with it. Wait
// returns it for a running machine, which should then stop as it does on SIGTERM.
var ErrRetired = controller.ErrRetired

// ErrMisplaced says that the cluster has this machine in another site or replica group than its options do. The
// directory has the record by then, so the caller should take the place from there, and start another process.
// Start and Wait return it only until the machine is first ready.
var ErrMisplaced = errors.New("the cluster has this machine in another site or replica group than its flags")

// mustStartAgain reports whether ErrMisplaced applies. A machine that is ready keeps running as it is, because an
// operator may assign a site to all machines at once.
func (p *Process) mustStartAgain(c *controller.Server) bool {
	return p.awaited.Load() != nil && c.IsMisplaced()
}

// IsRetired reports whether the running machine has been retired.
func (p *Process) IsRetired() bool { return base.IsClosed(p.retired) }

// recordPoll is how often a broker that is no machine asks for the record, and recordTimeout how long it waits.
const recordPoll, recordTimeout = time.Second, 2 * time.Second

// nameServersUnder returns the name servers of r, followed by those of current that are not from an
// earlier record or list. An operator may have added them to the running broker.
func (p *Process) nameServersUnder(r clusterwire.Record, current []string) []string {
	own := r.NameServers()
	others := slices.DeleteFunc(slices.Clone(current), func(addr string) bool {
		return slices.Contains(p.machineNameServers, addr) || slices.Contains(own, addr)
	})
	p.machineNameServers = own
	return slices.Concat(own, others)
}

// giveServers makes the running broker use the name servers and controllers of r.
func (p *Process) giveServers(ctx context.Context, r clusterwire.Record) {
	b := p.Servers().Broker
	current, _ := b.Settings().Get(settings.NameServers)
	b.SetServers(ctx, p.nameServersUnder(r, admin.SplitAddrs(current)), r.Controllers())
}

// followRecord passes each new record of a machine on to its broker, until ctx ends or the machine has to stop.
func (p *Process) followRecord(ctx context.Context) {
	s := p.Servers()
	for {
		select {
		case <-s.Controller.RecordChanged():
		case <-ctx.Done():
			return
		}
		if s.Controller.IsRetired() {
			p.opts.Logger.Info("this machine was retired, and stops; its directory is left as it is")
			close(p.retired)
			return
		}
		if p.mustStartAgain(s.Controller) {
			close(p.misplaced)
			return
		}
		if s.Broker != nil {
			p.giveServers(ctx, s.Controller.Record())
		}
	}
}

// retireReplica makes the cluster forget the stopped broker of a machine that is no longer in the record.
// A machine that was down during its retirement may return and register before it hears of that. The
// command has ended by then, so the cluster would otherwise miss this replica for good.
func (p *Process) retireReplica(ctx context.Context) {
	s := p.Servers()
	if !p.IsRetired() || s.Broker == nil {
		return
	}
	record, addr := s.Controller.Record(), s.Broker.Addr()
	if _, isListed := record.Machine(s.Controller.Host()); isListed { // the command waits for this stop, and does the rest
		return
	}
	options := p.ownClient()
	options.NameServers, options.CurrentNameServers = record.NameServers(), nil
	c, err := client.New(options)
	if err == nil {
		defer c.Close()
		_, err = admin.New(c).Retire(ctx, addr)
	}
	base.ReachedIf(err == nil, "retired-machine-registers")
	if admin.IgnoreNotFound(err) != nil {
		p.opts.Logger.Warn(`the cluster may still expect the replica of this retired machine; run "gantry cluster retire" with its address`, "addr", addr, "err", err)
	}
}

// pollRecord is followRecord for a broker that runs under the machines of a cluster without being one.
// It keeps no copy, so at its start one machine of its list must still be in the cluster.
func (p *Process) pollRecord(ctx context.Context) {
	o := &p.opts
	client := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: o.Network, TLS: o.Connections.ClientTLS, Sign: o.Credentials.Sign}})
	defer client.Close()
	ask := func(ctx context.Context, addr string) (clusterwire.View, error) {
		return ownreq.AskIfMachine(ctx, call.Via(client), addr, clusterwire.Query{})
	}
	var known clusterwire.Record
	for addrs := o.Broker.Config.Controllers; ; {
		for v := range call.All(ctx, recordTimeout, addrs, ask) {
			isOfThisCluster := !known.IsStored() || v.Record.ID == known.ID
			isNewer := isOfThisCluster && v.Record.Generation > known.Generation && v.Record.Validate() == nil
			correctsList := !known.IsStored() && v.ConfirmsList() && !slices.Equal(v.Record.Controllers(), addrs)
			if isNewer || correctsList {
				known, addrs = v.Record, v.Record.Controllers()
				p.giveServers(ctx, known)
			}
		}
		if !base.Sleep(ctx, recordPoll) {
			return
		}
	}
}
