package membership

import (
	"context"
	"net/netip"
	"strings"
	"time"
	"unique"

	"github.com/gantrymq/gantry/remoting"
)

// A Conn is the connection of a client: a *remoting.Conn, or what a test has
// in its place. Two are the same if they are equal, so it has to be comparable.
type Conn interface {
	ID() uint64
	RemoteAddr() netip.AddrPort
	// Context ends when the connection closes, before Registry.ConnClosed is
	// called for it. A heartbeat in progress checks it, so that it does not
	// add a closed connection.
	Context() context.Context
	Close() error
}

var _ Conn = (*remoting.Conn)(nil)

// Client is what a client says of itself in a heartbeat.
type Client struct {
	ID       string
	Language remoting.Language
	Version  int32 // ordinal of its MQ version
	GRPC     bool  // it speaks gRPC, to this process or to one that represents it here
	// A gRPC client has these, as in remoting.Library; see Describe.
	kind, release string
	user          unique.Handle[string] // of a gRPC client; see SetUser
}

// maxDescription bounds the texts that Describe keeps.
const maxDescription = 40

// Describe sets what a gRPC client is, and the version of its library. The client has chosen the
// version, which terminals will show, so a text that is long or has other than plain characters is dropped.
func (c *Client) Describe(kind, version string) {
	keep := func(text string) string {
		if len(text) > maxDescription || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
			return ""
		}
		return strings.Clone(text)
	}
	c.kind, c.release = keep(kind), keep(version)
}

// maxUserLength bounds the name that SetUser keeps. No user has a longer one.
const maxUserLength = 1024

// SetUser sets the user with which a gRPC client has logged in.
func (c *Client) SetUser(name string) {
	if name != "" && len(name) <= maxUserLength {
		c.user = unique.Make(name)
	}
}

// IsHTTP reports whether the client is an HTTP worker. It has GRPC set too, because the gateway represents both alike.
func (c *Client) IsHTTP() bool { return c.kind == remoting.KindWorker }

func (c *Client) library() remoting.Library {
	if !c.GRPC {
		return remoting.Library{}
	}
	if c.IsHTTP() {
		return remoting.Library{Protocol: remoting.ProtocolHTTP, Kind: c.kind}
	}
	return remoting.Library{Protocol: remoting.ProtocolGRPC, Kind: c.kind, Version: c.release}
}

// A Member is a client in a group (upstream: ClientChannelInfo).
type Member struct {
	Client
	Conn     Conn
	LastSeen time.Time // of its last heartbeat for the group
}

// addr is the address of the member as ip:port; nothing if it has none.
func (m *Member) addr() string {
	a := m.Conn.RemoteAddr()
	if !a.IsValid() {
		return ""
	}
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()).String()
}

func (m *Member) connection() remoting.Connection {
	return remoting.Connection{ClientID: m.ID, ClientAddr: m.addr(), Language: m.Language, Version: m.Version, Library: m.library()}
}

// closed reports whether c has been closed already.
func closed(c Conn) bool { return c.Context().Err() != nil }

// Role tells consumers from producers.
type Role uint8

const (
	Consumer Role = iota
	Producer
)

func (r Role) String() string {
	if r == Producer {
		return "producer"
	}
	return "consumer"
}

// ChangeKind says what happened to a group.
type ChangeKind uint8

const (
	// Joined: a client is a member now, or on another connection now.
	Joined ChangeKind = iota
	// Left: a member has unregistered, or its connection has closed.
	Left
	// Expired: no heartbeat of a member arrived in time.
	Expired
	// Subscribed: the subscriptions of a consumer group have changed.
	Subscribed
	// Gone: the last member is gone, and so is the group.
	Gone
)

func (k ChangeKind) String() string {
	return [...]string{"joined", "left", "expired", "subscribed", "gone"}[k]
}

// A Change is something that happened to a group.
type Change struct {
	Role     Role
	Kind     ChangeKind
	Group    string
	ClientID string // the client that caused it; for Gone, the last member

	// topics: the set of topics has changed, not only an expression.
	topics bool
}

// tells reports whether the members of the group are notified of c.
func (c *Change) tells() bool {
	return c.Role == Consumer && c.Kind != Gone && (c.Kind != Subscribed || c.topics)
}
