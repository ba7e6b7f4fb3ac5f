package failover

import (
	"encoding/json"
	"log/slog"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

func layoutOf(resp *remoting.Command) (l sitewire.Layout, err error) {
	if text := resp.Ext.Value(ownfield.Sites); text != "" {
		err = json.Unmarshal([]byte(text), &l)
	}
	return l, err
}

// applyLayout gives the replica the controller's layout. A leader that knows no sites sends none. The
// last one then stays, or the standby would join the in-sync set and could be elected.
func (a *Agent) applyLayout(l sitewire.Layout) {
	if own := settings.BrokerSite.Of(a.opts.Settings()); own != "" && l.Sites == nil {
		a.siteWarnings.Note(a.opts.Log, slog.LevelError, own,
			"the controller has not stored this broker's site; sites need controllers of Gantry 0.3.0 or later", settings.SiteName, own)
		l = a.opts.Replica.Layout()
		l.Target = ""
	}
	a.opts.Replica.SetLayout(l)
}

// isListed reports whether the view shows that the controller has this broker's id and site.
func (a *Agent) isListed(v view) bool {
	site, isInLayout := v.layout.Sites[a.identity.id]
	return site == settings.BrokerSite.Of(a.opts.Settings()) && (isInLayout || slices.Contains(v.set.Members, a.identity.id))
}
