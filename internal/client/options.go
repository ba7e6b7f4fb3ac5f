package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Times that upstream's clients use.
const (
	defaultTimeout    = 3 * time.Second
	routeInterval     = 30 * time.Second
	heartbeatInterval = 30 * time.Second
)

// Options are the options of a Client. Zero fields have the defaults.
type Options struct {
	// NameServers are the addresses host:port of the name servers. An element
	// may hold several, separated by semicolons. There must be one at least. Unless Dial is
	// set, each address of a DNS name counts as a name server.
	NameServers []string
	// CurrentNameServers, if set, replaces NameServers by a list that may change.
	CurrentNameServers func() []string
	// ClientID is what brokers know this client by. "" makes one of the
	// address, the process id and a random number. Two clients of a group
	// must not have the same.
	ClientID string
	// IDSuffix ends the id that is made for an empty ClientID.
	IDSuffix string
	// Timeout bounds one request to one server unless its ctx ends sooner.
	// 0 means 3 s.
	Timeout time.Duration
	// Network is where the client connects and resolves names. nil: the operating system's.
	Network vnet.Network
	// Dial connects. nil: by Network.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// TLS is the configuration of TLS; nil turns it off.
	TLS *tls.Config
	// Credentials sign the requests, unless they are empty.
	Credentials Credentials
	// Check, unless it is nil, sees each request that expects an answer. An error
	// is returned to the caller, and the request is not sent.
	Check func(*remoting.Command) error
	// MaxPlain bounds the decompressed bodies of one response to a pull or query; further
	// ones stay compressed. 0 means 256 MiB.
	MaxPlain int64
	// Trim, unless it is nil, may drop parts of each message of such a response.
	Trim func(*message.Message)
	// maxInFlight and maxInFlightBytes bound what all producers of the client
	// have sent and not yet got an answer for: messages or batches, and
	// their bytes. Further sends wait. 0 means 4096 and 32 MiB, which is below
	// the limits at which a connection of package remoting rejects or closes.
	maxInFlight      int
	maxInFlightBytes int64
	ip               netip.Addr // of this machine, for ids
	// Logger receives the errors of background work; nil discards them.
	Logger *slog.Logger
}

// withDefaults returns o with its defaults, or an error for contradictory options.
func (o Options) withDefaults() (Options, error) {
	var servers []string
	for _, text := range o.NameServers {
		for addr := range strings.SplitSeq(text, ";") {
			if addr = strings.TrimSpace(addr); addr == "" {
				continue
			}
			if _, _, err := net.SplitHostPort(addr); err != nil {
				return o, fmt.Errorf("name server %q: %w", addr, err)
			}
			servers = append(servers, addr)
		}
	}
	if o.CurrentNameServers != nil {
		servers = o.CurrentNameServers()
	}
	if o.NameServers = servers; len(o.NameServers) == 0 {
		return o, errors.New("no name server")
	}
	o.Network = vnet.OrOS(o.Network)
	o.ip = localIP(o.Network)
	if o.ClientID == "" {
		o.ClientID = fmt.Sprintf("%s@%d#%08x%s", o.ip, os.Getpid(), rand.Uint32(), o.IDSuffix)
	}
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	o.maxInFlight = cmp.Or(o.maxInFlight, 4096)
	o.maxInFlightBytes = cmp.Or(o.maxInFlightBytes, 32<<20)
	switch {
	case o.Timeout < 0:
		return o, errors.New("a timeout is negative")
	case (o.Credentials.AccessKey == "") != (o.Credentials.SecretKey == ""):
		return o, errors.New("an access key needs a secret key, and the reverse")
	}
	o.Logger = base.LoggerOrDiscard(o.Logger)
	return o, nil
}

// localIP is the first address of this machine that is not a loopback one, IPv4
// before IPv6. It is only used in ids.
func localIP(n vnet.Network) netip.Addr {
	found := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	interfaces, _ := n.Interfaces() // the loopback address will do
	for _, i := range interfaces {
		for _, ip := range i.Addrs {
			switch {
			case !ip.IsGlobalUnicast():
			case ip.Is4():
				return ip
			case found.IsLoopback():
				found = ip
			}
		}
	}
	return found
}

// Credentials are the keys that requests are signed with.
type Credentials = access.Credentials
