package access

import (
	"errors"
	"fmt"
	"slices"
)

const noAuthorization = "authenticationEnabled without authorizationEnabled: policies have no effect, and every user may do everything"

// checkUsersExist rejects settings under which no request could ever pass, and warns
// of doubtful ones.
func (c *Control) checkUsersExist() error {
	if c.cfg.ACL {
		c.env.Log.Warn("aclEnable has no effect beside authenticationEnabled; migrateAuthFromV1Enabled turns accounts into users")
	}
	if c.trustsNames() {
		c.env.Log.Warn("authorizationEnabled without authenticationEnabled: any client can claim to be any user")
	}
	if !c.cfg.Authorization {
		c.env.Log.Warn(noAuthorization)
	}
	if len(c.rules.Load().users) > 0 {
		return nil
	}
	if java, err := c.javaUsers(); err != nil || java.Len() > 0 { // Prepare imports them
		return err
	}
	if c.cfg.InitUser == "" && c.cfg.InnerCredentials == "" && !c.cfg.Migrate {
		return errors.New(`authenticationEnabled=true and authorizationEnabled=true need a user: set initAuthenticationUser={"username":"…","password":"…"}`)
	}
	return nil
}

// Prepare imports a Java broker's users and creates those that the settings ask for.
// Call it once the server owns its directory: it reads the users again,
// which the last owner may have changed.
func (c *Control) Prepare() error {
	if c == nil || !c.cfg.hasUsers() {
		return nil
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	if err := c.importJavaUsers(); err != nil {
		return err
	}
	if err := c.loadUsers(); err != nil {
		return err
	}
	wanted, err := c.configuredUsers()
	if err != nil {
		return err
	}
	if err := c.loadLineageLocked(); err != nil {
		return err
	}
	c.warnOfEntriesWithoutEffect()
	c.configured = make(users)
	for _, u := range slices.Backward(wanted) { // the first of a name counts
		c.configured[u.Name] = u
	}
	return c.changeUsersLocked(func(all users) error {
		for _, u := range wanted {
			if err := u.validate(); err != nil {
				return fmt.Errorf("user %q: %w", shorten(u.Name), err)
			}
			if _, ok := all[u.Name]; !ok {
				all[u.Name] = u
			}
			stored := all[u.Name]
			stored.Password = c.passwordOf(stored, u.Password)
			all[u.Name] = stored
		}
		return nil
	})
}

// warnOfEntriesWithoutEffect names the stored entries that would be rejected as new ones.
func (c *Control) warnOfEntriesWithoutEffect() {
	for _, u := range c.rules.Load().users.sorted() {
		for _, e := range u.policies.entries() {
			if err := e.Resource.checkCanMatch(); err != nil {
				c.env.Log.Warn("an entry of a policy has no effect; gantry admin deleteAcl removes it", "user", u.Name, "err", err)
			}
		}
	}
}

// passwordOf chooses between the password of a stored user and the configured one.
func (c *Control) passwordOf(stored user, configured string) string {
	switch {
	case stored.Password == configured:
	case stored.Name == c.own.AccessKey && configured == c.own.SecretKey:
		// The servers sign with this one, and would otherwise reject each other.
		c.env.Log.Warn("the stored password of the servers' user is replaced by that in innerClientAuthenticationCredentials", "user", stored.Name)
	case isVariable(stored.Password):
		// The name of a variable is a password that anybody can guess.
		c.env.Log.Warn("a stored password was the name of a variable; it is replaced by the configured one", "user", stored.Name)
	default:
		c.env.Log.Info("a user keeps its stored password, not the configured one; updateUser changes it", "user", stored.Name)
		return stored.Password
	}
	return configured
}

func (c *Control) configuredUsers() ([]user, error) {
	var wanted []user
	for _, setting := range []func() (Credentials, error){c.cfg.initUser, c.cfg.inner} {
		if keys, _ := setting(); keys.AccessKey != "" { // Open has validated it
			wanted = append(wanted, newUser(keys.AccessKey, keys.SecretKey, superUser))
		}
	}
	if !c.cfg.Migrate {
		return wanted, nil
	}
	migrated, err := c.migratedUsers()
	return append(wanted, migrated...), err
}

func (c *Control) migratedUsers() ([]user, error) {
	contents, err := c.paths.read()
	if err != nil {
		return nil, err
	}
	r, err := parseACLFiles(contents, c.env.Log)
	if err != nil {
		return nil, err
	}
	var migrated []user
	hasWhite := len(r.white) > 0
	for _, a := range r.accounts().Accounts {
		u, err := a.asUser()
		if err != nil {
			return nil, fmt.Errorf("migrate the account %s: %w", a.AccessKey, err)
		}
		migrated, hasWhite = append(migrated, u), hasWhite || a.WhiteRemoteAddress != ""
	}
	if hasWhite {
		c.env.Log.Warn("white addresses are not migrated: their clients need a user", "file", c.paths.main)
	}
	return migrated, nil
}

// asUser turns listed permissions into the custom policy and defaults into the default one.
func (a *Account) asUser() (user, error) {
	u := newUser(a.AccessKey, a.SecretKey, normalUser)
	if a.Admin {
		u.Type = superUser
	}
	grants, err := a.grants()
	var listed, defaults []entry
	for _, g := range grants {
		if g.resource.Pattern == literal {
			listed = append(listed, g.asEntry())
		} else {
			defaults = append(defaults, g.asEntry())
		}
	}
	err = errors.Join(err, u.policies.put(customPolicy, listed...), u.policies.put(defaultPolicy, defaults...))
	return u, err
}

func (g grant) asEntry() entry {
	e := entry{Resource: g.resource, Decision: allow}
	if g.actions == 0 {
		g.actions, e.Decision = allActions, deny
	}
	for number := range actionNames {
		if g.actions&(1<<number) != 0 {
			e.Actions = append(e.Actions, number)
		}
	}
	return e
}
