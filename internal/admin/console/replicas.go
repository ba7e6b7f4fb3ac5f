package console

import (
	"net/http"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

type replicaRow struct {
	Addr   string        `json:"brokerAddr"`
	Master bool          `json:"master"`
	State  phrase.Phrase `json:"state"`
	Behind int64         `json:"behindBytes"` // -1: unknown
	// Successor says that it can become the master now.
	Successor bool `json:"successor"`

	Registered bool   `json:"-"`
	Tone       string `json:"-"`
}

// replicaRows joins the registered brokers of one name with those that only the controllers still know.
func replicaRows(registered []admin.BrokerStatus, set admin.ReplicaSet) (rows []replicaRow) {
	has := func(list []remoting.ReplicaIdentity, addr string) bool {
		return slices.ContainsFunc(list, func(r remoting.ReplicaIdentity) bool { return r.BrokerAddress == addr })
	}
	first := registered[0] // the master, if there is one
	for _, b := range registered {
		row := replicaRow{Addr: b.Addr, Master: b.ID == 0, Behind: -1, Successor: has(set.Successors(), b.Addr), Registered: true}
		if first.ID == 0 && answers(first) && answers(b) {
			row.Behind = int64(max(first.Runtime.Number("commitLogMaxOffset")-b.Runtime.Number("commitLogMaxOffset"), 0))
		}
		switch {
		case !answers(b):
			row.State, row.Tone = phrase.Of("does not respond"), "bad"
		case has(set.InSync, b.Addr):
			row.State, row.Tone = phrase.Of("in sync"), "good"
		case b.Runtime.Standing().IsStandby():
			row.State = phrase.Of("standby")
		case has(set.NotInSync, b.Addr):
			row.State, row.Tone = phrase.Of("not in sync"), "warn"
		default:
			row.State, row.Tone = phrase.Of("running"), "good"
		}
		rows = append(rows, row)
	}
	for _, r := range slices.Concat(set.InSync, set.NotInSync) {
		if !slices.ContainsFunc(rows, func(row replicaRow) bool { return row.Addr == r.BrokerAddress }) {
			rows = append(rows, replicaRow{Addr: r.BrokerAddress, State: phrase.Of("not registered"), Behind: -1, Tone: "bad"})
		}
	}
	return rows
}

// successor returns the replica set of the broker at addr, and that broker's id in it if it can
// become the master. The controllers would accept one that is behind if unclean elections are allowed.
func (v *visit) successor(addr string) (set admin.ReplicaSet, id int64, err error) {
	set, err = v.admin.ReplicaSetAt(v.ctx(), addr)
	if err != nil {
		return set, 0, err
	}
	for _, r := range set.Successors() {
		if set.IsSelf(r.BrokerAddress) {
			return set, r.BrokerID, nil
		}
	}
	return set, 0, refusef(http.StatusConflict, "%s is not a slave that is in sync under a controller, so it cannot take over. Nothing was changed.", addr)
}

func (v *visit) askSwitch(b admin.Broker, _ []admin.Broker) {
	set, _, err := v.successor(b.Addr)
	if !v.needAll(err) {
		return
	}
	v.ask("ask switch", "brokers", change{
		Question: phrase.Of("Make %s the master of %s?", b.Addr, b.Name), Button: phrase.Of("Switch"), Back: brokerLink(b),
		run: func(v *visit) (done phrase.Phrase, err error) {
			now, id, err := v.successor(b.Addr)
			if err != nil {
				return done, err
			}
			if now.MasterAddress != set.MasterAddress {
				return done, outdatedPreview()
			}
			m, err := v.admin.Elect(v.ctx(), now.Controllers, now.ReplicaGroup, id)
			if err == nil {
				done = phrase.Of("%s is the master of %s. Give clients 35 seconds to follow before you stop the old master.", m.MasterAddress, b.Name)
			}
			return done, err
		},
	}, data{"Master": set.MasterAddress, "Successor": b.Addr})
}
