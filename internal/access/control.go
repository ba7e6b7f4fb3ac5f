package access

import (
	"cmp"
	"crypto/rand"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// Env is what a Control gets from its server.
type Env struct {
	Cluster string // the name in the resource Cluster:NAME
	FS      vfs.FS // nil: the operating system
	Dir     string // on FS, for users.json and acls.json; "": users are kept in memory
	// ConfigFile is the server's configuration. Without a home directory,
	// plain_acl.yml is looked for beside it.
	ConfigFile string
	Log        *slog.Logger
}

// Control is the access control of one process. It is safe for concurrent use.
type Control struct {
	cfg   Config
	env   Env
	texts *texts
	paths aclPaths
	// Requests with these codes need no signature, or no permission.
	unsigned, unchecked map[int32]bool

	own Credentials
	// self is the administrator that own stands for; nil if that is a stored user.
	self *principal

	rules    atomic.Pointer[rules]
	changing sync.Mutex  // held from reading the files to replacing rules
	stale    atomic.Bool // the last reload failed

	group      atomic.Pointer[ReplicaGroup] // nil: the server has no replicas
	awaitsCopy atomic.Bool                  // from ExpectReplacement until ReplaceUsers
	lineage    lineage                      // guarded by changing
	configured users                        // those that the settings create; guarded by changing

	refusals refusals
	peers    peers
	decoding base.Semaphore // large bodies
}

// rules are one immutable state of the accounts or users.
type rules struct {
	principals map[string]*principal
	white      addressSet // globalWhiteRemoteAddresses
	files      []*aclFile // ACL 1.0
	users      users      // ACL 2.0
}

// A principal is an account or a user, in the form that checks need.
type principal struct {
	name, secret string
	admin        bool // admin: true, or a super user
	disabled     bool
	white        addressSet
	rights       rights // nil: all
}

// rights are the permissions of an account or the policies of a user.
type rights interface {
	// denies reports whether an entry denies the need. An account's defaults are no entries.
	denies(n Need, from netip.Addr) bool
	// deniesSomeTopic reports whether an entry denies Sub on any topic.
	deniesSomeTopic(from netip.Addr) bool
	// names reports whether the entry that decides about the need has the whole name of its resource.
	names(n Need, from netip.Addr) bool
	// refusal returns the sentence that rejects n, or "".
	refusal(who *principal, n Need, from netip.Addr) string
}

// Open reads the accounts or users. It writes nothing; call Prepare before serving.
// It returns nil if cfg switches access control off.
func Open(cfg Config, env Env) (*Control, error) {
	if err := cfg.Validate(); err != nil || !cfg.Enabled() {
		return nil, err
	}
	env.FS, env.Log = cmp.Or(env.FS, vfs.OS()), base.LoggerOrDiscard(env.Log)
	c := &Control{cfg: cfg, env: env, texts: &accountTexts, paths: findACLFiles(cfg, env.ConfigFile), decoding: make(base.Semaphore, maxLargeBodies)}
	if cfg.hasUsers() {
		c.texts = &userTexts
		c.unsigned, c.unchecked = parseCodes(cfg.AuthenticationWhitelist), parseCodes(cfg.AuthorizationWhitelist)
	}
	if c.own, _ = cfg.inner(); cfg.InnerCredentials == "" { // validated above
		c.own = Credentials{AccessKey: "gantry-" + rand.Text()[:8], SecretKey: rand.Text()}
	}
	if cfg.InnerCredentials == "" || !cfg.hasUsers() {
		c.self = &principal{name: c.own.AccessKey, secret: c.own.SecretKey, admin: true}
	}
	if err := c.load(); err != nil {
		return nil, err
	}
	check := c.checkAccountsExist
	if cfg.hasUsers() {
		check = c.checkUsersExist
	}
	if err := check(); err != nil {
		return nil, err
	}
	return c, nil
}

// Own returns the credentials that a server with these settings signs with. If none
// are configured and access control is on, they are random ones that only c accepts.
func Own(cfg Config, c *Control) Credentials {
	own, _ := cfg.inner() // with access control off, a malformed value has no effect
	if c != nil {
		own = c.own
	}
	own.BindCode = true
	return own
}

// load replaces the rules by those on disk. The caller holds changing.
func (c *Control) load() error {
	if c.cfg.hasUsers() {
		return c.loadUsers()
	}
	contents, err := c.paths.read()
	if err != nil {
		return err
	}
	return c.loadAccounts(contents)
}

// Reload reads all files again. After an error the rules are unchanged.
func (c *Control) Reload() error {
	if c == nil {
		return nil
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	err := c.load()
	c.stale.Store(err != nil)
	return err
}

// Checks reports whether signatures and permissions are checked. Accounts have both.
func (c *Control) Checks() (authentication, authorization bool) {
	if c == nil || !c.cfg.hasUsers() {
		return c != nil, c != nil
	}
	return c.cfg.Authentication, c.cfg.Authorization
}

// Stale reports whether the files are invalid, so that older rules are in force.
func (c *Control) Stale() bool { return c != nil && c.stale.Load() }

// Watch reloads the ACL files when they change, until stop is closed.
func (c *Control) Watch(stop <-chan struct{}) {
	if c == nil || c.cfg.hasUsers() {
		return
	}
	var w watcher
	base.Every(stop, time.Second, func() { w.poll(c) })
}
