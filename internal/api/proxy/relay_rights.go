package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpcapi"
	"github.com/gantrymq/gantry/remoting"
)

// Route look-ups and gRPC calls do not pass the relay unchanged: the process makes requests of its
// own for them. This file keeps a process without access control from lending its address, its
// credentials and its certificate that way.

// surveyTimeout is what a master gets to tell whether it checks its clients. A call may wait for it.
const surveyTimeout = time.Second

// withholdsRights reports whether the relay's clients must not get the rights of the process.
func (o *RelayOptions) withholdsRights() bool { return o.Server.Admit == nil && !o.LendsRights }

// withholdsCertificate reports whether some clients must not get the rights of its certificate.
func (o *RelayOptions) withholdsCertificate() bool {
	s := &o.Server
	return o.withholdsRights() && !(s.TLSRequired && s.TLS != nil && s.TLS.ClientAuth >= tls.RequireAnyClientCert)
}

// lookUpOptions returns the options with which the relay asks the name servers.
func (o *RelayOptions) lookUpOptions() Options {
	c := o.Cluster
	if o.withholdsCertificate() {
		c.Client = withoutCertificate(c.Client, nil)
	}
	if sign := c.Client.Sign; sign != nil {
		c.Client.Sign = func(req *remoting.Command) *remoting.Command {
			if access.WaivesWhiteList(req) { // it is a client's
				return req
			}
			return sign(req)
		}
	}
	return c
}

// withoutCertificate returns the options of a client that presents no certificate to any server.
// If wanted is not nil, the client sets it when a server asks for one.
func withoutCertificate(opts remoting.ClientOptions, wanted *atomic.Bool) remoting.ClientOptions {
	strip := func(config *tls.Config) *tls.Config {
		if config == nil {
			return nil
		}
		config = config.Clone()
		config.Certificates = nil
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if wanted != nil {
				wanted.Store(true)
			}
			return new(tls.Certificate), nil
		}
		return config
	}
	opts.TLS = strip(opts.TLS)
	if choose := opts.TLSFor; choose != nil {
		opts.TLSFor = func(addr string) *tls.Config { return strip(choose(addr)) }
	}
	return opts
}

// asClient turns the relay's request for a route into one that has only the client's rights. A
// signature covers all fields, so a signed request of the client takes the place of the relay's.
func asClient(own, clients *remoting.Command) *remoting.Command {
	if access.NamesUser(clients) {
		own = detach(clients)
	}
	access.WaiveWhiteList(own)
	return own
}

// showsAccessControl reads a broker's response to GET_BROKER_CONFIG. A rejection shows it too.
func showsAccessControl(config *remoting.Command) bool {
	return config.Code != remoting.CodeSuccess || access.EnabledIn(config.Body)
}

// isTransient reports whether a server may well serve the same request a moment later.
func isTransient(resp *remoting.Command) bool {
	return resp.Code == remoting.CodeServiceNotAvailable || resp.Code == remoting.CodeSystemBusy || resp.Code == remoting.CodeGoAway
}

// gated returns serve for connections whose calls are rejected while a broker checks its clients.
// The signature of a gRPC call means nothing to a broker, so it would see only this process.
func (r *Relay) gated(serve func(net.Conn)) func(net.Conn) {
	return func(nc net.Conn) { serve(&grpcapi.GatedConn{Conn: nc, Admit: r.admitCall}) }
}

func (r *Relay) admitCall(ctx context.Context) error {
	found, err := r.surveys.getRetrying(ctx, "")
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", gateway.ErrNoMaster, err)
	case found.checking != "":
		return fmt.Errorf("%w: broker %s checks its clients and this relay does not; give the relay the same access control and TLS", access.ErrDenied, found.checking)
	}
	return nil
}

// A survey is what the masters have said about their access control.
type survey struct {
	checking string   // a broker that checks its clients, or ""
	open     []string // the brokers that do not
}

// fetchSurvey asks all masters. It fails if none responds, and the last survey then stays.
func (r *Relay) fetchSurvey(ctx context.Context, _ string) (found survey, err error) {
	_, err = r.cluster.masters.getRecent(ctx, "") // the broker of this process serves without a name server
	masters := r.masters()
	names := slices.Sorted(maps.Keys(masters))
	checking, errs := make([]bool, len(names)), make([]error, len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() { checking[i], errs[i] = r.checksClients(ctx, name, masters[name]) })
	}
	asking.Wait()
	for i, name := range names {
		if checking[i] {
			found.checking = name
		} else if errs[i] == nil {
			found.open = append(found.open, name)
		}
	}
	if found.checking == "" && len(found.open) == 0 {
		return found, fmt.Errorf("no broker has told the relay whether it checks its clients: %w", errors.Join(append(errs, err)...))
	}
	return found, nil
}

// keepSurvey keeps the calls rejected while the broker that checks its clients is expected back.
func (r *Relay) keepSurvey(_ context.Context, _ string, last, now survey, _ time.Duration) bool {
	return now.checking == "" && r.cluster.roster.has(last.checking) && !slices.Contains(now.open, last.checking)
}

// checksClients reports whether a master has access control, or needs a certificate that the
// relay's clients need not have.
func (r *Relay) checksClients(ctx context.Context, broker, addr string) (bool, error) {
	switch addr {
	case inProcess:
		return false, nil
	case "":
		return false, fmt.Errorf("broker %s has no master", broker)
	}
	var wantsCertificate atomic.Bool
	opts := r.opts.Cluster.Client
	if r.opts.withholdsCertificate() {
		opts = withoutCertificate(opts, &wantsCertificate)
	}
	client := remoting.NewClient(opts)
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	config, err := client.Invoke(ctx, addr, remoting.NewRequest(remoting.ReqGetBrokerConfig, nil))
	switch {
	case err != nil:
		return wantsCertificate.Load() && ctx.Err() == nil, err
	case isTransient(config):
		return false, config.Err()
	}
	return showsAccessControl(config), nil
}
