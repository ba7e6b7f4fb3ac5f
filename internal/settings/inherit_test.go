package settings

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

func TestInheritObeysTheReplicasOwnDecisions(t *testing.T) {
	// start returns a server that was given deleteWhen by a flag, unless that is "".
	start := func(flag string) (*Keeper, Target) {
		k, target := newKeeper(memfs.New()), Target{Store: &store.Options{DeleteWhen: flag}}
		if flag != "" {
			k.Overrides = []string{"deleteWhen"}
		}
		must(t, k.Restore(target))
		return k, target
	}
	master, _ := start("1")
	must(t, master.Keep(fields("deleteWhen=2")))
	for name, c := range map[string]struct{ flag, changed, want string }{
		"the default":    {want: "deleteWhen=2"},
		"the same flag":  {flag: "1", want: "deleteWhen=2"},
		"another flag":   {flag: "3"},
		"its own change": {changed: "deleteWhen=4"},
	} {
		k, target := start(c.flag)
		if c.changed != "" {
			must(t, k.Keep(fields(c.changed)))
		}
		if got, err := k.Inherit(target, master.StoredChanges()); err != nil || Join(got) != c.want {
			t.Errorf("%s: got %q, %v; want %q", name, Join(got), err, c.want)
		}
	}
}

func TestInheritAcceptsNoLoss(t *testing.T) {
	k, target := newKeeper(memfs.New()), Target{Store: new(store.Options)}
	must(t, k.Restore(target))
	theirs := `{"deleteWhen":{"value":"2"},"flushDiskType":{"value":"ASYNC_FLUSH"},"cleanFileForciblyEnable":{"value":"true"}}`
	if got, err := k.Inherit(target, []byte(theirs)); err != nil || Join(got) != "deleteWhen=2" {
		t.Errorf("got %q, %v", Join(got), err)
	}
	for _, name := range notInherited {
		if !ChangesAtRunTime(name) {
			t.Errorf("%s is no run-time setting", name)
		}
	}
}
