package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

const (
	requestTimeout = 10 * time.Second
	// probeTimeout is the shorter timeout for a server that may well be down, so that it
	// does not delay a startup or a slave's reconnection for long.
	probeTimeout = 2 * time.Second
)

// A Peer is another broker.
type Peer struct {
	Addr   string
	Invoke call.Invoker
}

func (e *Env) peer(addr string) Peer { return Peer{addr, e.Invoke} }

// Ask sends a request and decodes the response into body unless that is nil. A
// response other than success is an error; see call.Code.
func (p Peer) Ask(ctx context.Context, code int32, h remoting.Header, body remoting.Body) (*remoting.Command, error) {
	return p.Invoke.Within(requestTimeout).Call(ctx, p.Addr, remoting.NewRequest(code, h), body)
}

// AskOwn sends one of Gantry's own requests, and decodes the response into what out points to.
func (p Peer) AskOwn(ctx context.Context, r ownreq.Row, in, out any) error {
	return ownreq.Exchange(ctx, p.Invoke.Within(requestTimeout), p.Addr, r, in, out)
}

// A profile is what a broker says about itself: its settings, its replication address and
// whether it is a master.
type profile struct {
	Peer
	settings  remoting.Fields
	haAddr    string
	master    bool // false for a master that is still Returning
	announced bool // haAddr is from the response of a master, not from the settings

	wantsLogin   bool // at its replication port
	isStandalone bool // nothing listens at haAddr
}

// A silentError says that a broker has not responded to a request.
type silentError struct {
	addr string
	error
}

func (e silentError) Unwrap() error { return e.error }

// profile asks the broker at addr about itself. The fields, if any, introduce this broker to a
// member of its group.
func (e *Env) profile(ctx context.Context, addr string, introduction ...remoting.Field) (*profile, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	p := e.peer(addr)
	resp, err := p.Ask(ctx, remoting.ReqGetBrokerConfig, nil, nil)
	if err != nil && call.Code(err) == call.NoResponse {
		return nil, silentError{addr, err}
	}
	if err != nil {
		return nil, err
	}
	f := &profile{Peer: p, settings: memberaddr.Settings(resp)}
	req, isMember := remoting.NewRequest(remoting.ReqExchangeBrokerHAInfo, &remoting.HAInfo{}), f.checkGroup(e.Config()) == nil
	for _, field := range introduction {
		if isMember {
			req.Ext.Set(field.Name, field.Value)
		}
	}
	var info remoting.HAInfo
	switch resp, err = p.Invoke.Call(ctx, addr, req, nil); {
	case err == nil:
		err = remoting.DecodeHeader(resp.Ext, &info)
		f.master = info.MasterHAAddress != ""
		port := resp.Ext.Value(ownfield.ReplicationPort)
		f.wantsLogin, f.isStandalone = port == ownfield.PortWantsLogin, port == ownfield.PortIsClosed
	case call.Code(err) == remoting.CodeRequestCodeNotSupported: // RocketMQ 4
		f.master, err = f.settings.Value("brokerId") == "0", nil
	}
	host := cmp.Or(f.settings.Value("brokerIP2"), memberaddr.Host(addr))
	f.haAddr, f.announced = cmp.Or(info.MasterHAAddress, net.JoinHostPort(host, f.settings.Value("haListenPort"))), info.MasterHAAddress != ""
	if isMember && err == nil {
		e.Addresses.Add(memberaddr.Member{Addr: addr, HAAddr: f.haAddr})
	}
	return f, err
}

// streamAddrs returns the addresses at which to try the replication port of a broker.
//
// The host that serves its requests will do, unless the port has a host of its own. It even comes
// first unless the broker has announced its replication address as a master: Java fills in
// brokerIP2 by itself, with an address that may mean something else here.
func (e *Env) streamAddrs(f *profile) []string {
	beside := memberaddr.OnHost(e.Addresses.ReachedAt(f.Addr), f.haAddr)
	bound, _ := netip.ParseAddr(f.settings.Value("haBindAddress"))
	hasOwnHost := bound.IsValid() && !bound.IsUnspecified() && bound.String() == memberaddr.Host(f.haAddr)
	switch {
	case beside == f.haAddr, hasOwnHost:
		return []string{f.haAddr}
	case f.announced:
		return []string{f.haAddr, beside}
	}
	return []string{beside, f.haAddr}
}

// errOtherGroup says that a broker belongs to another group.
var errOtherGroup = errors.New("it belongs to another group")

// checkGroup returns an errOtherGroup unless the broker belongs to this group.
func (f *profile) checkGroup(cfg *Config) error {
	ownCluster, ownName := settings.ClusterName.Of(cfg.Settings), settings.BrokerName.Of(cfg.Settings)
	if cluster, name := f.settings.Value("brokerClusterName"), f.settings.Value("brokerName"); cluster != ownCluster || name != ownName {
		return fmt.Errorf("%s: %w: it is %s of cluster %s, this is %s of cluster %s", f.Addr, errOtherGroup, name, cluster, ownName, ownCluster)
	}
	return nil
}

// matches returns nil if the broker belongs to this group and has this broker's replication
// protocol, and otherwise the reason why not.
func (f *profile) matches(cfg *Config) error {
	if err := f.checkGroup(cfg); err != nil {
		return err
	}
	if strings.EqualFold(f.settings.Value("enableControllerMode"), "true") != settings.ControllerMode.Of(cfg.Settings) {
		return fmt.Errorf("%s: %w", f.Addr, errOtherProtocol)
	}
	return nil
}

// remoteLog is the log of a peer, with its range at one moment.
type remoteLog struct {
	Peer
	first, end offset
	java       bool
}

func (p Peer) log(ctx context.Context) (remoteLog, error) {
	var info remoting.KVTable
	resp, err := p.Ask(ctx, remoting.ReqGetBrokerRuntimeInfo, nil, &info)
	if err != nil {
		return remoteLog{}, err
	}
	first, err1 := strconv.ParseInt(info.Table["commitLogMinOffset"], 10, 64) // Java's is -1 for an empty log
	end, err2 := strconv.ParseInt(info.Table["commitLogMaxOffset"], 10, 64)
	if err := errors.Join(err1, err2); err != nil {
		return remoteLog{}, fmt.Errorf("the range of the log at %s: %w", p.Addr, err)
	}
	return remoteLog{p, offset(max(first, 0)), offset(end), resp.Language != remoting.LanguageGo}, nil
}

// record returns the bytes that the peer reads as a record at a position, or nil if it
// finds no record there. If the logs have diverged, the position may lie inside a record
// of the peer.
func (l remoteLog) record(ctx context.Context, at offset) ([]byte, error) {
	for range 3 {
		resp, err := l.Ask(ctx, remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(at), ForReplica: true}, nil)
		switch {
		case err == nil:
			return resp.Body, nil
		case call.Code(err) == remoting.CodeSystemError:
			return nil, nil
		case call.Code(err) != call.NoResponse, remoting.IsTimeout(err):
			return nil, err
		}
		// The connection broke. At a position inside a record, a Java broker takes any
		// four bytes for the record's size, and its oversized response breaks the
		// connection. If this happens three times while other requests work, assume that
		// there is no record.
		if _, err := l.log(ctx); err != nil {
			return nil, err
		}
	}
	return nil, nil
}
