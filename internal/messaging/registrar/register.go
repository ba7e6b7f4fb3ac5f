package registrar

import (
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

func (r *Registrar) registerWith(s *nameServer) error {
	if r.ctx.Err() != nil {
		return errRegistrarClosed
	}
	r.awaitSuccessor(s)
	ctx, cancel := context.WithTimeout(r.ctx, settings.RegisterTimeout.Of(r.env.Settings()))
	defer cancel()
	roleChanges := r.brokerChanges.Load()
	role := r.env.Role()
	if role.RouteID() < 0 {
		return nil
	}
	if err := r.claimName(ctx, s, role); err != nil {
		return fmt.Errorf("register with %s: %w", s.addr, err)
	}
	if err := r.lookForWipe(ctx, s); err != nil {
		return fmt.Errorf("register with %s: %w", s.addr, err)
	}
	// A name server takes topics only when their version differs, so changes of
	// the permission count into it.
	permChanges, perm := r.brokerChanges.Load(), settings.BrokerPermission.Of(r.env.Settings())
	if s.wipe.wiped || r.env.Topics.Drain() != nil {
		perm &^= remoting.PermWrite
	}
	if all := s.needsAll.Swap(false) || s.failing.Load(); !all && role.Master && r.registerAdded(ctx, s, perm, permChanges, role.Epoch) {
		return nil
	}
	topics := r.env.Topics.Changes()
	probe, ok := r.env.Topics.Get(wipeProbe)
	writable := ok && probe.Perm&perm&remoting.PermWrite != 0
	s.wipe.detectable = s.wipe.detectable && writable // a request that fails may still have arrived
	body, compressed, err := r.body(perm, permChanges, role.Epoch)
	if err != nil {
		return fmt.Errorf("encode the topics: %w", err)
	}
	req := remoting.NewRequest(remoting.ReqRegisterBroker, &remoting.RegisterBrokerRequest{
		BrokerIdentity: r.identity(role),
		HAServerAddr:   r.env.HAAddr(),
		BodyCRC32:      remoting.BodyCRC(body),
		Compressed:     compressed,
	})
	req.Body = body
	if r.env.Zone != "" {
		req.Ext.Set(remoting.FieldZoneName, r.env.Zone)
	}
	if master := r.master.Load(); master != nil {
		req.Ext = append(req.Ext, *master...)
	}
	resp, err := r.invoke(ctx, s.addr, req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return fmt.Errorf("register with %s: %w", s.addr, err)
	}
	var master remoting.RegisterBrokerResponse
	if remoting.DecodeHeader(resp.Ext, &master) == nil && master.MasterAddr != "" && r.env.MasterAt != nil {
		r.env.MasterAt(master.MasterAddr, master.HAServerAddr)
	}
	s.wipe.detectable = writable && resp.Language != remoting.LanguageGo
	s.electedMaster = role.Master && role.Epoch > 0
	s.takesSingle = takesSingleTopics(resp)
	s.known.Store(topics + roleChanges + 1)
	s.knownTopics.Store(topics + 1)
	if len(resp.Body) == 0 {
		return nil
	}
	var kv remoting.KVTable
	if err := remoting.DecodeBody(resp.Body, &kv); err != nil {
		return fmt.Errorf("answer of %s: %w", s.addr, err)
	}
	if kv.Table != nil {
		r.env.Topics.SetOrder(kv.Table)
	}
	return nil
}

// NameMaster adds the master to a standby's registrations, for the name servers that the master does not reach. "" is none.
func (r *Registrar) NameMaster(ctx context.Context, addr string, epoch int32) {
	fields := remoting.Fields{{Name: ownfield.Master, Value: addr}, {Name: ownfield.MasterEpoch, Value: fmt.Sprint(epoch)}}
	if old := r.master.Load(); old == nil && addr != "" || old != nil && !slices.Equal(*old, fields) {
		r.master.Store(&fields)
		r.BrokerChanged(ctx)
	}
}

// identity names this broker in requests to name servers.
func (r *Registrar) identity(role replica.Role) remoting.BrokerIdentity {
	return remoting.BrokerIdentity{BrokerName: r.env.BrokerName, BrokerAddr: r.env.Addr(), ClusterName: r.env.ClusterName, BrokerID: role.RouteID()}
}

// withAdvice says what to do about a name server whose access control rejects the broker.
func withAdvice(err error) error {
	if call.Code(err) == remoting.CodeNoPermission {
		return fmt.Errorf("%w; give the broker innerClientAuthenticationCredentials of an administrator of the name server", err)
	}
	return err
}
