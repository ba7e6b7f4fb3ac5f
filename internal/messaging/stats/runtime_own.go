package stats

import (
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/remark"
)

// AddOwnInfo adds to the result of RuntimeInfo the entries that RocketMQ's table lacks and "gantry admin doctor" needs.
func (r *Reporter) AddOwnInfo(table map[string]string) {
	table[remark.OpenPorts] = strings.Join(r.OpenPorts(), " ")
	table[remark.ReplicationStopped] = strconv.FormatBool(r.Replica.Status().Stopped)
	if u, err := r.FS.DiskUsage(r.Dir); err == nil {
		table[remark.DiskBytes] = decimal(u.Used + u.Free)
	}
	if r.Certs != nil {
		for file, valid := range r.Certs.Validities() {
			table[remark.CertificateExpiry+file] = decimal(valid.Until.UnixMilli())
		}
	}
}
