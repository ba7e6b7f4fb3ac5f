package namesrv

import (
	"cmp"

	"github.com/gantrymq/gantry/internal/access"
)

// AccessConfig holds the settings of access control. They apply to a name server only
// with namesrvAclEnable; [Options.SetProperty] sets them by name.
type AccessConfig = access.Config

// openAccess returns the access control of the server, or nil if it has none.
func openAccess(o *Options) (*access.Control, error) {
	if !o.Access.NameServer {
		return nil, nil
	}
	if o.Control != nil {
		return o.Control, nil
	}
	c, err := access.Open(o.Access, access.Env{
		Cluster: cmp.Or(o.ClusterName, "DefaultCluster"), FS: o.FS, Dir: o.Dir, ConfigFile: o.ConfigFile, Log: o.Logger,
	})
	if err != nil {
		return nil, err
	}
	return c, c.Prepare()
}
