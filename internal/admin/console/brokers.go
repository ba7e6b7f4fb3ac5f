package console

import (
	"net/url"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

type brokerRow struct {
	admin.Broker
	Responds  bool    `json:"responds"` // false: the following fields are unknown
	Version   string  `json:"version"`  // of RocketMQ's protocol
	Release   string  `json:"release"`
	InTPS     float64 `json:"storedPerSecond"`
	OutTPS    float64 `json:"deliveredPerSecond"`
	DiskRatio float64 `json:"diskRatio"`
	Draining  bool    `json:"draining"`
}

func brokerRowOf(b admin.BrokerStatus) brokerRow {
	return brokerRow{b.Broker, answers(b), b.Version, b.Release, b.InTPS, b.OutTPS, b.DiskRatio, b.Runtime.Draining()}
}

func brokerTable(v *visit, name string, brokers []admin.BrokerStatus) table[brokerRow] {
	var rows []brokerRow
	for _, b := range brokers {
		rows = append(rows, brokerRowOf(b))
	}
	return tableOf(v, name, rows)
}

func namesOf(brokers []admin.Broker) (names []string) {
	for _, b := range brokers {
		names = append(names, b.Name)
	}
	return names
}

func (v *visit) brokers() {
	v.fail(v.may(remoting.ReqGetBrokerRuntimeInfo, nil, nil))
	if !v.OK() {
		v.refuse(nil)
		return
	}
	brokers, err := brokerStatus(v.ctx(), v.admin)
	v.need(err)
	v.render("brokers", "brokers", phrase.Of("Brokers"), data{"Brokers": brokerTable(v, "", brokers), "Absent": v.absentTable(v.absences())})
}

// namedBroker returns the broker of the parameter "addr" and all brokers, or refuses the
// visit. The console connects only to addresses that the name server has.
func (v *visit) namedBroker() (b admin.Broker, all []admin.Broker, ok bool) {
	addr := v.required("addr")
	v.fail(v.may(remoting.ReqGetBrokerConfig, nil, nil))
	if v.OK() {
		var err error
		all, err = v.admin.Brokers(v.ctx())
		v.fail(err)
	}
	i := slices.IndexFunc(all, func(b admin.Broker) bool { return b.Addr == addr })
	if v.OK() && i < 0 {
		v.fail(admin.NotFoundf("no registered broker has the address %s", addr))
	}
	if !v.OK() {
		v.refuse(nil)
		return b, nil, false
	}
	return all[i], all, true
}

func brokerLink(b admin.Broker) string { return "broker?addr=" + url.QueryEscape(b.Addr) }

func (v *visit) broker() {
	b, all, ok := v.namedBroker()
	if !ok {
		return
	}
	replicas, err := v.admin.Status(v.ctx(), slices.DeleteFunc(all, func(r admin.Broker) bool { return r.Name != b.Name }))
	v.note(err)
	own := replicas[slices.IndexFunc(replicas, func(r admin.BrokerStatus) bool { return r.Addr == b.Addr })]
	d := data{"Broker": brokerRowOf(own), "BootTimestamp": int64(own.Runtime.Number("bootTimestamp"))}
	var config map[string]string
	var set admin.ReplicaSet
	if answers(own) {
		config, err = v.admin.Config(v.ctx(), b.Addr, remoting.ReqGetBrokerConfig)
		v.note(err)
		set, err = v.admin.ReplicaSetOf(v.ctx(), b.Addr, config)
		if v.note(err) && config != nil {
			if verdict, err := v.admin.JudgeBroker(v.ctx(), b.Addr); err == nil { // a slave of 4.x cannot tell
				d["Stop"] = verdict
			}
		}
		d["Disk"], d["Holds"] = diskOf(own, config), v.holds(b.Addr)
		if relays, err := v.admin.Relays(v.ctx(), b.Addr); v.note(err) && len(relays) > 0 {
			d["Relays"] = relays
		}
	}
	if own.Runtime.Draining() {
		if drain, err := v.admin.LookAtDrain(v.ctx(), b.Name, false); v.note(err) && err == nil {
			d["Drain"] = drain
		}
	}
	d["Controllers"], d["Replicas"] = set.Controllers, tableOf(v, "replicas", replicaRows(replicas, set))
	d["Settings"] = tableOf(v, "", matching(v, configRows(config), func(r configRow) string { return r.Name }))
	v.render("broker", "brokers", phrase.Verbatim(b.Name), d)
}

// holds returns what keeps the log of a broker, but for topics and groups that the user may not see.
func (v *visit) holds(addr string) []admin.Hold {
	holds, err := v.admin.Holds(v.ctx(), addr)
	v.note(err)
	return slices.DeleteFunc(holds, func(h admin.Hold) bool {
		return h.Group != "" && !v.user.allows(remoting.ReqGetConsumerConnectionList, &remoting.ConsumerGroupRequest{ConsumerGroup: h.Group}) ||
			h.Topic != "" && !v.user.mayKnowTopic(h.Topic)
	})
}

// A disk is the file system of a broker's commit log. Sizes are 0 if they are unknown.
type disk struct {
	Ratio  float64 `json:"ratio"`
	Total  int64   `json:"totalBytes"`
	Free   int64   `json:"freeBytes"`
	Log    int64   `json:"commitLogBytes"`
	Oldest int64   `json:"earliestTimestamp"`
	Hours  string  `json:"fileReservedTime"`
	Limit  string  `json:"diskMaxUsedSpaceRatio"`
}

func diskOf(b admin.BrokerStatus, config map[string]string) disk {
	r := b.Runtime
	// The entry reads "Total : 97.9 GiB, Free : 47.4 GiB."
	size := func(label string) int64 {
		_, text, _ := strings.Cut(r["commitLogDirCapacity"], label+" : ")
		text, _, _ = strings.Cut(text, ", ")
		n, _ := humanize.ParseBytes(strings.TrimSuffix(text, "."))
		return int64(n)
	}
	return disk{
		Ratio: max(b.DiskRatio, 0), Total: size("Total"), Free: size("Free"),
		Log: int64(r.Number("commitLogMaxOffset") - max(r.Number("commitLogMinOffset"), 0)), Oldest: max(int64(r.Number("earliestMessageTimeStamp")), 0),
		Hours: config["fileReservedTime"], Limit: config["diskMaxUsedSpaceRatio"],
	}
}
