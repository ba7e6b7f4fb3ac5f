package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/unserved"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// A Broker is one process that is registered with the name server.
type Broker struct {
	Cluster string `json:"clusterName,omitempty"`
	Name    string `json:"brokerName,omitempty"`
	ID      int64  `json:"brokerId"` // 0 is the master
	Addr    string `json:"brokerAddr"`
}

// Compare orders brokers by cluster, name and id.
func (b Broker) Compare(o Broker) int {
	return cmp.Or(cmp.Compare(b.Cluster, o.Cluster), cmp.Compare(b.Name, o.Name), cmp.Compare(b.ID, o.ID))
}

// Brokers returns all masters and slaves, ordered by cluster, name and id.
func (a *Admin) Brokers(ctx context.Context) ([]Broker, error) {
	info, err := Ask[remoting.ClusterInfo](ctx, a, AnyNameServer, remoting.ReqGetBrokerClusterInfo, nil)
	return a.brokersIn(&info), err
}

func (a *Admin) brokersIn(info *remoting.ClusterInfo) []Broker {
	return BrokersOfSets(a.inScope(slices.Collect(maps.Values(info.BrokerAddrTable))))
}

// Within returns an Admin that reads only from the brokers of a cluster or, if no
// cluster has that name, of a topic. Its sends are not restricted.
func (a *Admin) Within(ctx context.Context, name string) (*Admin, error) {
	brokers, err := a.Brokers(ctx)
	if brokers = slices.DeleteFunc(brokers, func(b Broker) bool { return b.Cluster != name }); err == nil && len(brokers) == 0 {
		brokers, err = a.TopicBrokers(ctx, name)
	}
	if len(brokers) == 0 {
		return nil, cmp.Or(IgnoreNotFound(err), NotFoundf("no cluster or topic is named %q", name))
	}
	return a.Only(brokers), nil
}

func (a *Admin) inScope(sets []remoting.BrokerData) []remoting.BrokerData {
	return slices.DeleteFunc(sets, func(set remoting.BrokerData) bool {
		return a.only != nil && !slices.ContainsFunc(a.only, func(b Broker) bool { return b.Name == set.BrokerName })
	})
}

// BrokersOfSets returns the masters and slaves of some replica groups, in order.
func BrokersOfSets(sets []remoting.BrokerData) []Broker {
	var all []Broker
	for _, set := range sets {
		for id, addr := range set.BrokerAddrs {
			all = append(all, Broker{set.Cluster, set.BrokerName, id, addr})
		}
	}
	slices.SortFunc(all, Broker.Compare)
	return all
}

// Leaders returns one of the ordered brokers for each name: the master, or the
// first slave while there is no master.
func Leaders(brokers []Broker) []Broker {
	return slices.CompactFunc(slices.Clone(brokers), func(a, b Broker) bool { return a.Name == b.Name })
}

// FromLeaders asks one broker of each name.
func FromLeaders[T any](ctx context.Context, a *Admin, ask func(Broker) ([]T, error)) ([]T, error) {
	brokers, err := a.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	return FromBrokers(Leaders(brokers), ask)
}

// Runtime is the table of figures that a broker reports, under upstream's names.
type Runtime map[string]string

// Number returns the first number of an entry, or 0 if it has none. Entries with
// rates begin with that of the last ten seconds.
func (r Runtime) Number(name string) float64 {
	first, _, _ := strings.Cut(r[name], " ")
	if strings.ContainsAny(first, "nN") { // NaN or Infinity
		return 0
	}
	n, err := strconv.ParseFloat(first, 64)
	if err != nil {
		return 0
	}
	return n
}

// Decode reads an entry that is JSON. It leaves v as it is if there is no such entry.
func (r Runtime) Decode(name string, v any) error {
	if r[name] == "" {
		return nil
	}
	return json.Unmarshal([]byte(r[name]), v)
}

// Runtime returns the figures of the broker at addr.
func (a *Admin) Runtime(ctx context.Context, addr string) (Runtime, error) {
	body, err := Ask[remoting.KVTable](ctx, a, addr, remoting.ReqGetBrokerRuntimeInfo, nil)
	return body.Table, err
}

// FullRuntime is Runtime with Gantry's additions; see ownfield.WantsOwn.
func (a *Admin) FullRuntime(ctx context.Context, addr string) (Runtime, error) {
	return remembered(a, question{addr: addr, code: remoting.ReqGetBrokerRuntimeInfo}, func() (Runtime, error) {
		body, _, err := AskWithAdditions[remoting.KVTable](ctx, a, addr, remoting.ReqGetBrokerRuntimeInfo, nil)
		return body.Table, err
	})
}

// BrokerStatus is a broker with its main figures.
type BrokerStatus struct {
	Broker
	Version   string  `json:"version"`           // of RocketMQ's protocol
	Release   string  `json:"release,omitempty"` // see Server
	InTPS     float64 `json:"inTps"`             // messages per second
	OutTPS    float64 `json:"outTps"`
	InTotal   int64   `json:"inTotal"` // messages since its start
	OutTotal  int64   `json:"outTotal"`
	DiskRatio float64 `json:"diskRatio"` // 0 to 1
	Runtime   Runtime `json:"runtime,omitempty"`
	Err       error   `json:"-"` // why the figures are missing
}

// Status returns the figures of brokers, with a row also for those that fail.
func (a *Admin) Status(ctx context.Context, brokers []Broker) ([]BrokerStatus, error) {
	return FromBrokers(brokers, func(b Broker) ([]BrokerStatus, error) {
		s := a.StatusOf(ctx, b, false)
		return []BrokerStatus{s}, s.Err
	})
}

// StatusOf asks a broker for its figures, and with additions for those of ownfield.WantsOwn too.
func (a *Admin) StatusOf(ctx context.Context, b Broker, additions bool) BrokerStatus {
	req := release.Ask(remoting.NewRequest(remoting.ReqGetBrokerRuntimeInfo, nil))
	if additions {
		req.Ext.Set(ownfield.WantsOwn, "true")
	}
	var body remoting.KVTable
	resp, err := a.Fetch(ctx, b.Addr, req, &body)
	if resp == nil {
		return BrokerStatus{Broker: b, Err: err}
	}
	r := Runtime(body.Table)
	return BrokerStatus{
		Broker: b, Runtime: r, Err: err,
		Release:   ReleaseOf(resp),
		Version:   r["brokerVersionDesc"],
		InTPS:     r.Number("putTps"),
		OutTPS:    cmp.Or(r.Number("getTransferredTps"), r.Number("getTransferedTps")), // 5.x, 4.x
		InTotal:   int64(r.Number("msgPutTotalTodayNow")),
		OutTotal:  int64(r.Number("msgGetTotalTodayNow")),
		DiskRatio: r.Number("commitLogDiskRatio"),
	}
}

// Config returns the settings of a server; code is the request for its kind.
func (a *Admin) Config(ctx context.Context, addr string, code int32) (map[string]string, error) {
	return remembered(a, question{addr: addr, code: code}, func() (map[string]string, error) {
		resp, err := a.Call(ctx, addr, code, nil, nil)
		if err != nil {
			return nil, err
		}
		fields, err := remoting.ParseProperties(resp.Body)
		config := make(map[string]string, len(fields))
		for _, f := range fields {
			config[f.Name] = f.Value
		}
		return config, BadAnswer(addr, code, err)
	})
}

// Traffic counts messages on one broker.
type Traffic struct {
	TPS float64 // over the last minute
	Day int64   // in the last 24 hours
}

// TopicTraffic returns what was sent to a topic on the broker at addr.
func (a *Admin) TopicTraffic(ctx context.Context, addr, topic string) (Traffic, error) {
	return a.traffic(ctx, addr, "TOPIC_PUT_NUMS", topic)
}

// GroupTraffic returns what a group got from a topic on the broker at addr.
func (a *Admin) GroupTraffic(ctx context.Context, addr, topic, group string) (Traffic, error) {
	return a.traffic(ctx, addr, "GROUP_GET_NUMS", topic+"@"+group)
}

func (a *Admin) traffic(ctx context.Context, addr, name, key string) (Traffic, error) {
	d, err := Ask[remoting.StatsData](ctx, a, addr, remoting.ReqViewBrokerStatsData, &remoting.StatsDataRequest{StatsName: name, StatsKey: key})
	if HasCode(err, remoting.CodeSystemError) { // the counter is made by its first message
		err = nil
	}
	return Traffic{d.Minute.TPS, cmp.Or(d.Day.Sum, d.Hour.Sum, d.Minute.Sum)}, err
}

// MasterNamed returns the master of the broker of that name, and what a name server lists.
func (a *Admin) MasterNamed(ctx context.Context, name string) (Broker, Listing, error) {
	l, err := a.ListingAt(ctx, AnyNameServer, false)
	all := l.Brokers
	if err != nil {
		return Broker{}, l, err
	}
	if i := slices.IndexFunc(all, func(b Broker) bool { return b.Addr == name }); i >= 0 {
		return Broker{}, l, fmt.Errorf("%s is one replica of broker %s; the command is for all its replicas, so give that name", name, all[i].Name)
	}
	i := slices.IndexFunc(all, func(b Broker) bool { return b.Name == name })
	switch {
	case i < 0:
		return Broker{}, l, NotFoundf(`broker %q is not registered; see "gantry cluster status"`, name)
	case all[i].ID != 0:
		return Broker{}, l, fmt.Errorf("broker %s has no master; repeat the command when it has one", name)
	}
	return all[i], l, nil
}

// LeadersFor returns one broker of each name. For a user whom the name server does not tell all
// brokers, it returns those that have one of the topics.
func (a *Admin) LeadersFor(ctx context.Context, topics ...string) ([]Broker, error) {
	brokers, err := a.Brokers(ctx)
	if HasCode(err, remoting.CodeNoPermission) {
		// A topic without a route adds nothing. If none has one, the rejection is the result.
		brokers, _ = Gather(topics, func(topic string) ([]Broker, error) { return a.TopicBrokers(ctx, topic) })
		brokers = Distinct(brokers, func(a, b Broker) int { return cmp.Compare(a.Name, b.Name) })
	}
	if len(brokers) == 0 {
		return nil, err
	}
	return Leaders(brokers), nil
}

// IsGantry reports whether a broker with these settings is Gantry. Gantry reports a version of
// RocketMQ, but only Gantry has all of these settings.
func IsGantry(config map[string]string) bool {
	return config[unserved.Setting] != "" && config[settings.PortInRoutes] != "" && config["popMaxWaitingByKey"] != ""
}

// IsGantryAt reports whether the broker at addr is known to be Gantry.
func (a *Admin) IsGantryAt(ctx context.Context, addr string) bool {
	config, err := a.Config(ctx, addr, remoting.ReqGetBrokerConfig)
	return err == nil && IsGantry(config)
}

// Draining reports whether the broker is being taken out of its cluster.
func (r Runtime) Draining() bool { return r[ownfield.DrainingSince] != "" }

// Standing returns the zero value for a broker whose group has no sites.
func (r Runtime) Standing() (s sitewire.Standing) {
	if err := r.Decode(ownfield.Standing, &s); err != nil {
		s.Error = err.Error()
	}
	return s
}
