package settings

import (
	"slices"
	"strings"
)

// The reasons for rejecting a feature of a Java broker. Each names the way to do without it.
const (
	convertDLedger = `DLedger is not supported: run "gantry store convert" on the directory, then remove this line; "gantry can-move" lists the steps`
	convertRocksDB = `RocksDB is not supported: run "gantry store convert" on the directory, then remove this line; "gantry can-move" lists the steps`
	useControllers = "this kind of failover is not supported; with enableControllerMode=true a controller replaces a dead master"
	noPlugIns      = "plug-ins such as tiered storage are not supported; let consumers read what only the plug-in holds, then remove this line"
	oneBrokerEach  = `broker containers are not supported; run "gantry broker" once for each broker`
)

// A Rejected is a setting whose value a server does not start with.
type Rejected struct {
	Name string
	Err  error // begins with name and value
	// IsFeature is true if the value asks for a feature that is not built. Supported
	// is then the only value that is accepted.
	IsFeature bool
	Supported string
}

// SetAll sets those of the values that t has a place for, and returns the ones that it
// rejects, sorted by name. It replaces no variable, so the values may be another server's.
func (t Target) SetAll(values map[string]string) (rejected []Rejected) {
	for _, f := range t.fields() {
		value, given := values[f.name]
		if !given || !f.stored() && f.mode != fixed {
			continue
		}
		if err := f.set(strings.TrimSpace(value)); err != nil {
			rejected = append(rejected, Rejected{f.name, err, f.mode == fixed, f.value})
		}
	}
	slices.SortFunc(rejected, func(a, b Rejected) int { return strings.Compare(a.Name, b.Name) })
	return rejected
}

// All returns the trimmed value of every setting, and marks none as used.
func (src *Source) All() map[string]string {
	all := make(map[string]string, len(src.values))
	for name, value := range src.values {
		all[name] = strings.TrimSpace(value)
	}
	return all
}
