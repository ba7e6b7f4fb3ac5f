package cli

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// openAccess reads accounts or users once, for all ports of the process.
func (a *app) openAccess(o *serverOptions, src *settings.Source) (err error) {
	var cfg access.Config
	if err := src.Apply(settings.Target{Access: &cfg}, ""); err != nil {
		return usagef("%v", err)
	}
	if cfg.ACLFile != "" && !cfg.Enabled() {
		a.note("aclFile has no effect without aclEnable=true: every client may do everything")
	}
	cluster, _ := src.Take("brokerClusterName")
	env := access.Env{Cluster: cmp.Or(cluster, broker.NewConfig().ClusterName), FS: a.fs, ConfigFile: src.File, Log: o.log}
	switch {
	case o.broker != nil:
		env.Dir = filepath.Join(o.broker.Dir, "config")
	case o.proxy != nil:
		env.Dir = filepath.Join(o.proxy.dir, "config")
	case o.names != nil && o.controller == nil && !cfg.NameServer:
		if cfg.Enabled() {
			a.note("the name server checks no request without namesrvAclEnable=true")
		}
		if o.console.user != "" { // without a login, every visitor would get these rights
			o.credentials = access.Own(cfg, nil)
		}
		return nil
	case o.names != nil:
		env.Dir = o.names.Dir
	}
	if o.controller != nil && strings.Contains(o.controller.Peers, ";") && cfg.Enabled() && cfg.InnerCredentials == "" {
		return usagef("controllers with access control need the same innerClientAuthenticationCredentials, to sign their requests to each other")
	}
	if o.access, err = access.Open(cfg, env); err != nil {
		return usagef("%v", err)
	}
	if o.access != nil && o.conns.proxy != remoting.ProxyOff && o.conns.trusted == nil {
		a.note("without --proxy-from, any client can claim an address of a white list or a policy")
	}
	o.credentials = access.Own(cfg, o.access)
	return o.shareAccess()
}

// shareAccess gives o.access to each server.
func (o *serverOptions) shareAccess() error {
	if o.names != nil {
		o.names.Control = o.access
	}
	if c := o.controller; c != nil {
		c.Server.Admit, c.Client.Sign = o.access.Admit(nil), o.credentials.Sign
	}
	if o.broker == nil {
		return o.access.Prepare()
	}
	o.broker.Control = o.access // the broker prepares it once it has locked the store
	return nil
}
