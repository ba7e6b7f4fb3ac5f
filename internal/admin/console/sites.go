package console

import (
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
)

// A standbyRow is what one site lacks of one replica group.
type standbyRow struct {
	Name        string `json:"brokerName"`
	Home        string `json:"home"`
	Site        string `json:"standby"`
	IsConnected bool   `json:"connected"`
	Lag         int64  `json:"lagMs"` // -1: unknown
}

// addStandbys gives a page the standby sites of the ordered brokers, if they have any. Without a
// master, a slave still tells the sites.
func (v *visit) addStandbys(d data, brokers []admin.BrokerStatus) data {
	var rows []standbyRow
	for _, b := range brokers {
		if slices.ContainsFunc(rows, func(r standbyRow) bool { return r.Name == b.Name }) {
			continue
		}
		s := b.Runtime.Standing()
		for _, site := range s.StandbySites() {
			lag, _ := sitewire.Least(s.Lags, site)
			if !lag.IsKnown {
				lag.Millis = -1
			}
			rows = append(rows, standbyRow{b.Name, s.Layout.Home, site, lag.IsConnected, lag.Millis})
		}
	}
	if len(rows) > 0 {
		d["Standbys"] = tableOf(v, "standbys", rows)
	}
	return d
}
