package broker

import (
	"context"
	"net"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/remoting"
)

// AccessConfig holds the settings of access control; the zero value switches it off.
// [Config.Set] sets them under RocketMQ's names, such as aclEnable.
type AccessConfig = access.Config

// openAccess reads accounts or users, unless the program has done so.
func (b *Broker) openAccess() (err error) {
	if b.access = b.opts.Control; b.access == nil {
		b.access, err = access.Open(b.config().Access, access.Env{
			Cluster: b.config().ClusterName, FS: b.opts.FS, Dir: filepath.Join(b.opts.Dir, "config"), ConfigFile: b.opts.ConfigFile, Log: b.log,
		})
	}
	return err
}

// credentials are what the broker signs its requests to other servers with.
func (b *Broker) credentials() access.Credentials { return access.Own(b.config().Access, b.access) }

// clientOptions are the options of every connection to another server.
func (b *Broker) clientOptions() remoting.Options {
	return remoting.Options{Network: b.opts.Network, Logger: b.log, Memory: b.opts.Memory, TLS: b.opts.ClientTLS, Sign: b.credentials().Sign}
}

// A dialFunc is the Dial of remoting.ClientOptions.
type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// dialer adds Options.ClientTLSFor to dial.
func (b *Broker) dialer(dial dialFunc) dialFunc {
	if b.opts.ClientTLS != nil || b.opts.ClientTLSFor == nil {
		return dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return certs.Client(ctx, conn, addr, b.opts.ClientTLSFor(conn))
	}
}
