package settings

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/remoting"
)

// A replica that begins with an empty directory has lost the changes that were made at run time, or has never had them.
// After a failover it would bring the old values back, such as a shorter retention. So it inherits the changes of the
// member from which it first copies the tables. Afterwards each replica has its own.

// notInherited are the run-time settings that name or place one broker, and those that can accept a loss,
// which an operator changes to get one broker through an emergency.
var notInherited = append([]string{
	NameServers, "regionId", "inSyncReplicas", "minInSyncReplicas", "flushDiskType", "cleanFileForciblyEnable",
}, Addresses...)

// StoredChanges returns the entries of changedSettings.json, for Inherit at another replica.
func (k *Keeper) StoredChanges() json.RawMessage {
	changes := maps.Clone(k.changes)
	maps.DeleteFunc(changes, func(name string, _ change) bool { return IsSecret(name) })
	if len(changes) == 0 {
		return nil
	}
	data, _ := json.Marshal(changes) // texts always encode
	return data
}

// Inherit returns the changes in another replica's StoredChanges that this server should make. t has its options.
// It leaves out a setting that was changed here too, or to which the user has given another value here than
// the one that the change has replaced.
func (k *Keeper) Inherit(t Target, stored json.RawMessage) (request remoting.Fields, err error) {
	var theirs map[string]change
	if err := json.Unmarshal(stored, &theirs); err != nil {
		return nil, err
	}
	origins, fields := k.origins(), t.fields()
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		f, isKnown := find(fields, name)
		_, isChangedHere := k.changes[name]
		if !isKnown || !t.isLive(f) || isChangedHere || slices.Contains(notInherited, name) {
			continue
		}
		own, c := origins[name], theirs[name]
		if !own.isChosen(f) || Plain(name, own.Value) == Plain(name, c.Replaces.Value) {
			request.Set(name, c.Value)
		}
	}
	return request, nil
}
