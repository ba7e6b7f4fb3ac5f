package namesrv

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// productAddrEnv is the environment variable that gives the default of
	// Options.ProductNameServers.
	productAddrEnv = "NAMESRV_ADDR"
	// productTimeout bounds a look-up. Clients wait 3 s for a route.
	productTimeout = 2 * time.Second
	// forwardedField marks a request that a name server has passed on. It is not
	// passed on again, so name servers that name each other do not loop.
	forwardedField = "__FORWARDED"
)

// productEnv looks up the topics that a test cluster lacks at the name servers of
// production (upstream: ClusterTestRequestProcessor).
type productEnv struct {
	servers *nameservers.List
	client  *remoting.Client
	timeout time.Duration
	log     *slog.Logger
}

// newProductEnv returns nil unless the options ask for look-ups and say where.
func newProductEnv(opts *Options) *productEnv {
	if !opts.ClusterTest {
		return nil
	}
	addrs := opts.ProductNameServers
	if len(addrs) == 0 {
		addrs = strings.Fields(strings.ReplaceAll(os.Getenv(productAddrEnv), ";", " "))
	}
	if len(addrs) == 0 {
		opts.Logger.Warn("clusterTest looks up no topics: set " + productAddrEnv + " to the name servers of production")
		return nil
	}
	signed := remoting.Options{Network: opts.Network, Sign: access.Own(opts.Access, nil).Sign}
	client := remoting.NewClient(remoting.ClientOptions{Options: signed})
	return &productEnv{nameservers.New(addrs, call.Via(client)), client, productTimeout, opts.Logger}
}

// route asks all name servers at once, so that one that hangs delays no route,
// and returns the first route that arrives, or nil.
func (p *productEnv) route(ctx context.Context, topic string) *remoting.TopicRouteData {
	req := nameservers.RouteRequest(topic)
	req.Ext.Set(forwardedField, "true")
	failed := func(err error) { p.log.Debug("no route from production", "topic", clipped(topic), "err", err) }
	for route := range nameservers.All[remoting.TopicRouteData](ctx, p.servers, p.timeout, req, failed) {
		return route
	}
	return nil
}
