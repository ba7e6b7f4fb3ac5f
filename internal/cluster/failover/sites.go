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

// isListed reports whether the view shows that the controller has this broker's id and site.
func (a *Agent) isListed(v view) bool {
	site, isInLayout := v.layout.Sites[a.identity.id]
	own := settings.BrokerSite.Of(a.opts.Settings())
	if own != "" && v.layout.Sites == nil {
		a.siteWarnings.Note(a.opts.Log, slog.LevelError, own,
			"the controller has not stored this broker's site, so it is an ordinary member; sites need controllers of Gantry 0.3.0 or later", settings.SiteName, own)
	}
	return site == own && (isInLayout || slices.Contains(v.set.Members, a.identity.id))
}
