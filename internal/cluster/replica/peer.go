package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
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
	invoke call.Invoker
}

func (e *Env) peer(addr string) Peer { return Peer{addr, e.Invoke} }

// Ask sends a request and decodes the response into body unless that is nil. A
// response other than success is an error; see call.Code.
func (p Peer) Ask(ctx context.Context, code int32, h remoting.Header, body remoting.Body) (*remoting.Command, error) {
	return p.invoke.Within(requestTimeout).Call(ctx, p.Addr, remoting.NewRequest(code, h), body)
}

// A profile is what a broker says about itself: its settings, its replication address and
// whether it is a master.
type profile struct {
	Peer
	settings remoting.Fields
	haAddr   string
	master   bool // false for a master that is still Returning
}

func (p Peer) profile(ctx context.Context) (*profile, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, err := p.Ask(ctx, remoting.ReqGetBrokerConfig, nil, nil)
	if err != nil {
		return nil, err
	}
	f := &profile{Peer: p}
	for line := range strings.Lines(string(resp.Body)) { // Java does not escape the values
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		f.settings = append(f.settings, remoting.Field{Name: name, Value: value})
	}
	if parsed, err := remoting.ParseProperties(resp.Body); err == nil && resp.Language == remoting.LanguageGo {
		f.settings = parsed
	}
	var info remoting.HAInfo
	switch resp, err = p.Ask(ctx, remoting.ReqExchangeBrokerHAInfo, &remoting.HAInfo{}, nil); {
	case err == nil:
		err = remoting.DecodeHeader(resp.Ext, &info)
		f.master = info.MasterHAAddress != ""
	case call.Code(err) == remoting.CodeRequestCodeNotSupported: // RocketMQ 4
		f.master, err = f.settings.Value("brokerId") == "0", nil
	}
	host, _, _ := net.SplitHostPort(p.Addr)
	f.haAddr = cmp.Or(info.MasterHAAddress, net.JoinHostPort(host, f.settings.Value("haListenPort")))
	return f, err
}

// errOtherGroup says that a broker belongs to another group.
var errOtherGroup = errors.New("it belongs to another group")

// matches returns nil if the broker belongs to this group and can replicate with this
// broker, and otherwise the reason why not.
func (f *profile) matches(cfg *Config, fileSize int64) error {
	ownCluster, ownName := settings.ClusterName.Of(cfg.Settings), settings.BrokerName.Of(cfg.Settings)
	if cluster, name := f.settings.Value("brokerClusterName"), f.settings.Value("brokerName"); cluster != ownCluster || name != ownName {
		return fmt.Errorf("%s: %w: it is %s of cluster %s, this is %s of cluster %s", f.Addr, errOtherGroup, name, cluster, ownName, ownCluster)
	}
	if theirs := f.settings.Value("mappedFileSizeCommitLog"); theirs != strconv.FormatInt(fileSize, 10) {
		return fmt.Errorf("mappedFileSizeCommitLog is %s at %s and %d here; it must be the same", theirs, f.Addr, fileSize)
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
		resp, err := l.Ask(ctx, remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(at)}, nil)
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
