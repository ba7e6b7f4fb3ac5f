// Package accessconf connects the settings of access control to access.Config. It is
// separate from package access because clients import that, and must not link the
// store through package settings.
package accessconf

import (
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/settings"
)

// Fields returns the settings in c, for the options of a server that contain c.
var Fields = settings.Bind(settings.Access, func(c *access.Config) []settings.Field {
	return []settings.Field{
		settings.ACLEnable.At(&c.ACL),
		settings.ACLHome.At(&c.Home),
		settings.ACLFile.At(&c.ACLFile),
		settings.ACLStrictWhiteList.At(&c.StrictWhiteList),
		settings.Authentication.At(&c.Authentication),
		settings.Authorization.At(&c.Authorization),
		settings.AuthenticationWhitelist.At(&c.AuthenticationWhitelist),
		settings.AuthorizationWhitelist.At(&c.AuthorizationWhitelist),
		settings.InitUser.At(&c.InitUser),
		settings.InnerCredentials.At(&c.InnerCredentials),
		settings.MigrateAccounts.At(&c.Migrate),
		settings.AuthenticationProvider.At(&c.AuthenticationProvider),
		settings.AuthenticationMetadataProvider.At(&c.AuthenticationMetadataProvider),
		settings.AuthorizationProvider.At(&c.AuthorizationProvider),
		settings.AuthorizationMetadataProvider.At(&c.AuthorizationMetadataProvider),
		settings.Via(settings.NamesrvACL,
			func() settings.Switch { return settings.Switch{On: c.NameServer, Off: c.OpenNameServer} },
			func(s settings.Switch) { c.NameServer, c.OpenNameServer = s.On, s.Off }),
	}
})
