package release

import (
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

func TestServerTellsOnlyWhenAsked(t *testing.T) {
	if resp := Tell(new(remoting.Command), new(remoting.Command)); len(resp.Ext) != 0 {
		t.Errorf("a client that has not asked gets %v", resp.Ext)
	}
	if got := Tell(Ask(new(remoting.Command)), new(remoting.Command)).Ext.Value(ownfield.Release); got != "(devel)" {
		t.Errorf("told %q", got)
	}
}
