package settings

import (
	"maps"
	"testing"

	"github.com/gantrymq/gantry/store"
)

// FuzzChange checks that what Change reports, and so gets saved, sets the same
// options at the next start.
func FuzzChange(f *testing.F) {
	f.Add("maxMessageSize=1KiB\nfileReservedTime=9999999\ncleanFileForciblyEnable=FALSE")
	f.Add("syncFlushTimeout=00\ndeleteWhen=04;16\nbrokerRole=async_master")
	f.Fuzz(func(t *testing.T, request string) {
		var running, restarted store.Options
		changed, err := Target{Store: &running, Other: map[string]string{}}.Change(fields(request))
		if err != nil {
			return
		}
		_, err = given(maps.Collect(changed.All())).apply(&restarted, "/")
		if d := diffOptions(running, restarted); err != nil || d != "" {
			t.Errorf("%v, %v\n%s", changed, err, d)
		}
	})
}
