package namesrv

import (
	"cmp"
	"net"

	"github.com/gantrymq/gantry/internal/access/accessconf"
	"github.com/gantrymq/gantry/internal/settings"
)

var _ = settings.Bind(settings.NameServer, (*Options).fields)

// fields connects the settings of the name server to o.
func (o *Options) fields() []settings.Field {
	return append(accessconf.Fields(&o.Access),
		settings.Via(settings.NamesrvHost, o.host, func(host string) { o.Listen = net.JoinHostPort(host, o.port()) }),
		settings.Via(settings.NamesrvPort, o.port, func(port string) { o.Listen = net.JoinHostPort(o.host(), port) }),
		settings.NamesrvIdleTimeout.At(&o.Limits.IdleTimeout),
		settings.ScanInterval.At(&o.ScanNotActiveBrokerInterval),
		settings.NamesrvBlackList.At(&o.BlackList),
		settings.NamesrvClusterName.At(&o.ClusterName),
		settings.ClusterTest.At(&o.ClusterTest),
		settings.OrderMessageEnable.At(&o.OrderMessageEnable),
		settings.Not(settings.ReturnOrderTopicConfig, &o.DisableReturnOrderTopicConfig),
		settings.SupportActingMaster.At(&o.SupportActingMaster),
		settings.DeleteTopicWithBrokerRegistration.At(&o.DeleteTopicWithBrokerRegistration),
		settings.NeedWaitForService.At(&o.NeedWaitForService),
		settings.WaitSecondsForService.At(&o.WaitSecondsForService),
		settings.Not(settings.TopicList, &o.DisableTopicList),
		settings.Not(settings.AllTopicList, &o.DisableAllTopicList),
		settings.ProductEnvName.At(&o.ProductEnvName),
	)
}

// listen returns Listen or its default, which is on loopback.
func (o *Options) listen() string {
	return cmp.Or(o.Listen, net.JoinHostPort(settings.NamesrvHost.Default(), settings.NamesrvPort.Default()))
}

func (o *Options) host() string {
	host, _, _ := net.SplitHostPort(o.listen()) // Validate reports the error
	return host
}

func (o *Options) port() string {
	_, port, _ := net.SplitHostPort(o.listen()) // Validate reports the error
	return port
}
