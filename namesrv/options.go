package namesrv

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// Options are the options of a Server. Zero values are the defaults. Options{}
// asks for no password, so it listens on 127.0.0.1 only, as a broker does.
type Options struct {
	// Listen is the address to listen on, host:port; port 0 takes a free
	// one. "" means "127.0.0.1:9876", which serves this machine only. ":9876"
	// has all interfaces; set Access with it.
	Listen string
	// Dir holds kvConfig.json and roster.json; it is made when missing. "" keeps
	// KV config and the roster of brokers in memory only.
	Dir string

	// ConfigFile is the file that the options were read from; Load sets it.
	// Settings that change at run time are written back into it. Without a
	// writable file, and for the names in Overrides, which the program sets over
	// the file's, they are kept in changedSettings.json in Dir. With neither
	// ConfigFile nor Dir they last until Shutdown.
	ConfigFile string
	Overrides  []string
	// BlackList names settings that may not change at run time, separated by
	// semicolons (upstream: configBlackList).
	BlackList string

	// Access decides which requests are served. ClusterName is the cluster that its
	// policies name; "" means DefaultCluster. Users are kept in Dir.
	Access      AccessConfig
	ClusterName string
	// Control is the access control of a process with several servers; only this
	// module can set it. nil: the server opens and watches its own.
	Control *access.Control
	// Memory is the budget of such a process, on which large registrations draw. nil: none.
	Memory *base.Budget
	// Machine describes such a process if it is a machine of a cluster; only this module can set it.
	Machine machinewire.Server

	Logger  *slog.Logger // nil: discard
	FS      vfs.FS       // nil: the operating system
	Network vnet.Network // nil: the operating system's; only this module can set it

	// Limits, TLS, TLSRequired, Proxy and TrustedProxies are those of
	// remoting.ServerOptions.
	Limits         remoting.Limits
	TLS            *tls.Config
	TLSRequired    bool
	Proxy          remoting.ProxyMode
	TrustedProxies []netip.Prefix

	// OrderMessageEnable adds to a route the queues that KV config has for
	// the topic in namespace ORDER_TOPIC_CONFIG. Clients then use those
	// instead of what the brokers registered.
	OrderMessageEnable bool
	// SupportActingMaster shows the slave with the smallest id as the master
	// of a broker that has none, if the broker wants that.
	SupportActingMaster bool
	// DeleteTopicWithBrokerRegistration takes a topic from a broker that
	// registers without it. Brokers that register single topics by 103, as
	// Java brokers do when one changes, lose all others by that.
	DeleteTopicWithBrokerRegistration bool
	// NeedWaitForService answers 105 SYSTEM_ERROR for the first
	// WaitSecondsForService seconds, until brokers have registered. 0 means
	// 45 s.
	NeedWaitForService    bool
	WaitSecondsForService int
	// ScanNotActiveBrokerInterval is the time between two scans for brokers that have
	// been silent for too long. 0 means 5 s.
	ScanNotActiveBrokerInterval time.Duration
	// DisableTopicList answers 224 and 311 to 313 with SYSTEM_ERROR
	// (upstream: enableTopicList=false), DisableAllTopicList answers 206 so
	// (enableAllTopicList=false).
	DisableTopicList    bool
	DisableAllTopicList bool
	// DisableReturnOrderTopicConfig leaves ORDER_TOPIC_CONFIG out of the
	// answers to 103 (upstream: returnOrderTopicConfigToBroker=false).
	DisableReturnOrderTopicConfig bool
	// ClusterTest makes this the name server of a test cluster: the route of a
	// topic that no broker has registered here is fetched from
	// ProductNameServers (host:port each; none means those of the environment
	// variable NAMESRV_ADDR). As upstream, it implies OrderMessageEnable.
	ClusterTest        bool
	ProductNameServers []string
	// ProductEnvName is only shown. "" means "center".
	ProductEnvName string
}

const kvConfigFile = settings.KVConfigFile

func (o Options) withDefaults() Options {
	o.Logger = base.LoggerOrDiscard(o.Logger)
	o.FS = cmp.Or(o.FS, vfs.OS())
	o.Listen = o.listen()
	o.Limits.IdleTimeout = cmp.Or(o.Limits.IdleTimeout, settings.NamesrvIdleTimeout.Default())
	o.BlackList = cmp.Or(o.BlackList, settings.NamesrvBlackList.Default())
	o.WaitSecondsForService = cmp.Or(o.WaitSecondsForService, settings.WaitSecondsForService.Default())
	o.ScanNotActiveBrokerInterval = cmp.Or(o.ScanNotActiveBrokerInterval, settings.ScanInterval.Default())
	o.ProductEnvName = cmp.Or(o.ProductEnvName, settings.ProductEnvName.Default())
	return o
}

// Validate reports options that make no sense or contradict each other.
func (o Options) Validate() error {
	switch {
	case o.WaitSecondsForService < 0:
		return fmt.Errorf("namesrv: WaitSecondsForService is negative: %d", o.WaitSecondsForService)
	case o.ScanNotActiveBrokerInterval < 0:
		return fmt.Errorf("namesrv: ScanNotActiveBrokerInterval is negative: %v", o.ScanNotActiveBrokerInterval)
	}
	if o.Listen != "" {
		if _, _, err := net.SplitHostPort(o.Listen); err != nil {
			return fmt.Errorf("namesrv: Listen: %w", err)
		}
	}
	if err := o.remoting(nil).Validate(); err != nil {
		return fmt.Errorf("namesrv: %w", err)
	}
	return nil
}

func (o Options) remoting(mux *remoting.Mux) remoting.ServerOptions {
	return remoting.ServerOptions{
		Options: remoting.Options{
			Mux:    mux,
			Inline: func(req *remoting.Command) bool { return req.Code == remoting.ReqGetRouteInfoByTopic && !o.ClusterTest },
			Limits: o.Limits,
			Memory: o.Memory,
			TLS:    o.TLS,
			Logger: o.Logger,
		},
		TLSRequired:    o.TLSRequired,
		Proxy:          o.Proxy,
		TrustedProxies: o.TrustedProxies,
	}
}

func (o Options) kvConfigPath() string {
	if o.Dir == "" {
		return ""
	}
	return filepath.Join(o.Dir, kvConfigFile)
}
