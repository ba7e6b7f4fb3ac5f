package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/cluster/localaddr"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Load reads a whole broker.conf into o.Store and o.Config and sets o.ConfigFile.
// Options that the file does not name keep their values. An empty o.Dir becomes
// the file's storePathRootDir; any other takes its place, also in
// storePathCommitLog.
//
// The notes are lines for the operator: names without effect, the names that
// were probably meant, and doubtful values. The error names every setting that
// cannot be honoured, and leaves o unchanged. That includes any without effect that asks
// for protection, such as tls.server.mode: TLS is set by the fields of o.
func (o *Options) Load(file string) (notes []string, err error) {
	src, err := settings.Read(file)
	if err != nil {
		return nil, err
	}
	next := *o
	if err := next.load(src); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	*o = next
	return src.Notes(), nil
}

func (o *Options) load(src *settings.Source) (err error) {
	if o.Dir == "" {
		if o.Dir, err = src.RootDir(); err != nil {
			return err
		}
	}
	c := &o.Config
	o.ConfigFile, *c = src.File, c.withDefaults()
	if err := src.Apply(o.target(), o.Dir); err != nil {
		return err
	}
	*c = c.withDefaults() // the file may have an empty bindAddress
	// Without brokerIP1, clients are told the address that the broker listens on.
	if _, given := src.Take("brokerIP1"); c.Advertise == "" || !given && c.Advertise == NewConfig().Advertise {
		if c.Advertise, err = localaddr.Advertised(vnet.OrOS(o.Network), c.BindAddress); err != nil {
			return err
		}
	}
	return errors.Join(c.Validate(), o.Store.Validate(), src.Missed())
}

// Set sets one setting of the store or the broker under RocketMQ's name and adds
// it to o.Overrides. Call it after Load. Errors are those of [Config.Set].
func (o *Options) Set(name, value string) error {
	o.Config = o.Config.withDefaults()
	if name == settings.RootDir {
		o.Dir = value
	} else if err := o.target().Set(name, value); err != nil {
		return err
	}
	o.Overrides = append(slices.Clip(o.Overrides), name)
	return nil
}

func (o *Options) target() settings.Target {
	return settings.Target{Store: &o.Store, Broker: &o.Config}
}

// restoreSettings applies to b.opts what was changed while the broker last ran.
func (b *Broker) restoreSettings() error {
	b.keeper = settings.Keeper{
		ConfigFile: b.opts.ConfigFile, Overrides: b.opts.Overrides,
		FS: b.opts.FS, Dir: filepath.Join(b.opts.Dir, "config"), Log: b.log,
	}
	return b.keeper.Restore(b.opts.target())
}

// inForce returns copies of the options in force, and a view of them as settings.
func (b *Broker) inForce() (*store.Options, *Config, settings.Target) {
	st, cfg := b.store.Options(), *b.config()
	cfg.ListenPort = b.listenPort
	cfg.BrokerRole = cmp.Or(cfg.BrokerRole, AsyncMaster)
	if b.hasHAPort {
		cfg.HAListenPort = b.haPort
	}
	other := map[string]string{
		settings.RootDir:   b.opts.Dir,
		settings.Exporter:  "DISABLE",
		"brokerConfigPath": b.opts.ConfigFile,
		"useTLS":           strconv.FormatBool(b.opts.ClientTLS != nil),
	}
	if host, port, err := net.SplitHostPort(b.opts.MetricsAddr); err == nil {
		other[settings.Exporter], other[settings.ExporterHost], other[settings.ExporterPort] = "PROM", host, port
	}
	if b.opts.PushesMetrics {
		other[settings.Exporter] = settings.ExporterOTLP
	}
	t := settings.Target{Store: &st, Broker: &cfg, Other: other}
	if cfg.EnableControllerMode { // the controllers know the broker by its address
		t.AtStart = settings.Addresses
	}
	return &st, &cfg, t
}

// Settings returns every setting in force, of the broker and its store, sorted
// by name. Lines of a broker.conf that have no effect are not among them.
func (b *Broker) Settings() remoting.Fields {
	_, cfg, t := b.inForce()
	b.showReplication(cfg)
	cfg.NameServers = b.withAdded(cfg)
	cfg.ListenPort = b.portInRoutes(cfg) // tools join it with brokerIP1
	return t.Show()
}

// UpdateSettings changes settings of the running broker and its store, as
// mqadmin updateBrokerConfig does. The change is on disk when it returns; see
// Options.ConfigFile. If one setting is unknown (ErrUnknownSetting), has a bad
// value or cannot change at run time, the error names it and nothing changes.
func (b *Broker) UpdateSettings(ctx context.Context, request remoting.Fields) error {
	changed, err := b.changeSettings(request)
	b.announceSettings(ctx, changed)
	return err
}

// ReloadSettings reads Options.ConfigFile again and applies the edited lines of
// settings that change at run time; a removed line gives the default, unless the
// setting was changed at run time. Other edits are logged.
// If a line is invalid, the error names it and nothing changes.
func (b *Broker) ReloadSettings(ctx context.Context) error {
	b.configuring.Lock()
	store, cfg, t := b.inForce()
	defaults := Options{Config: NewConfig()}
	defaults.Store.Reserved = settings.DefaultRetention
	defaults.Config.Advertise, _ = localaddr.Advertised(b.opts.Network, cfg.BindAddress) // Validate rejects the lack of one
	changed, err := b.keeper.Reload(t, defaults.target(), func() error {
		cfg.Advertise = cmp.Or(cfg.Advertise, defaults.Config.Advertise)
		if err := errors.Join(b.checkTemplate(cfg), b.checkAddresses(cfg), cfg.Validate(), store.Validate()); err != nil {
			return err
		}
		return b.putInForce(store, cfg)
	})
	b.configuring.Unlock()
	b.announceSettings(ctx, changed)
	return err
}

// SetServers replaces the name servers and the controllers of the running broker, for a program that
// learns of them at run time. Unlike UpdateSettings it saves nothing.
func (b *Broker) SetServers(ctx context.Context, nameServers, controllers []string) {
	b.configuring.Lock()
	cfg := *b.config()
	cfg.NameServers, cfg.Controllers = slices.Clone(nameServers), slices.Clone(controllers)
	b.setConfig(&cfg)
	b.configuring.Unlock()
	b.agent.Wake()
	b.registrar.NameServersChanged(ctx)
}

// announceSettings tells the name servers of a change that concerns them.
func (b *Broker) announceSettings(ctx context.Context, changed remoting.Fields) {
	has := func(name string) bool {
		_, ok := changed.Get(name)
		return ok
	}
	if has(settings.NameServers) {
		b.registrar.NameServersChanged(ctx)
	}
	if has("brokerPermission") || slices.ContainsFunc(settings.Addresses, has) {
		b.registrar.BrokerChanged(ctx)
	}
	if has(settings.PortInRoutes) {
		b.log.Info("clients are told another port; the broker listens where it did, also after a restart", "addr", b.Addr(), "listenPort", b.listenPort)
	}
}

func (b *Broker) changeSettings(request remoting.Fields) (changed remoting.Fields, err error) {
	b.configuring.Lock()
	defer b.configuring.Unlock()
	if err := b.store.Writable(); errors.Is(err, store.ErrClosed) {
		return nil, err
	}
	st, cfg, t := b.inForce()
	if changed, err = t.Change(b.publishPort(t, request)); err != nil {
		return nil, settings.Refusal{Err: err}
	}
	if err := cmp.Or(b.checkTemplate(cfg), b.checkAddresses(cfg), b.checkAddedKept(cfg, changed), b.checkCopies(cfg)); err != nil {
		return nil, settings.Refusal{Err: err}
	}
	if err := errors.Join(cfg.Validate(), st.Validate()); err != nil {
		return nil, settings.Refusal{Err: fmt.Errorf("%s: %w", settings.Join(changed), err)}
	}
	for name, value := range changed.All() {
		if err := settings.CheckValue(name, value); err != nil {
			return nil, settings.Refusal{Err: err}
		}
	}
	if err := b.keeper.Keep(changed); err != nil {
		return nil, err
	}
	return changed, b.putInForce(st, cfg)
}

// saveUnsavedSettings saves a change for which a full disk had no room.
func (b *Broker) saveUnsavedSettings() error {
	if !b.keeper.HasUnsaved() {
		return nil
	}
	b.configuring.Lock()
	defer b.configuring.Unlock()
	return b.keeper.SaveUnsaved()
}

// checkTemplate refuses to switch the creation of topics on without their template.
func (b *Broker) checkTemplate(cfg *Config) error {
	if _, ok := b.topics.Get(metadata.TemplateTopic); !ok && cfg.AutoCreateTopic && !b.config().AutoCreateTopic {
		return fmt.Errorf("without the topic %s, autoCreateTopicEnable %w", metadata.TemplateTopic, settings.ErrNotLive)
	}
	return nil
}

// checkCopies rejects a change that lowers minInSyncReplicas below Options.LeastInSyncReplicas.
func (b *Broker) checkCopies(next *Config) error {
	if least := b.opts.LeastInSyncReplicas; next.MinInSyncReplicas < min(least, b.config().MinInSyncReplicas) {
		return fmt.Errorf("minInSyncReplicas must stay at %d or more in a cluster, or the failure of one machine can lose acknowledged messages", least)
	}
	return nil
}

func (b *Broker) putInForce(st *store.Options, cfg *Config) error {
	stopsSyncing := b.store.Tuning().Flush == store.FlushSync && st.Flush == store.FlushAsync
	// From now on a member acknowledges bytes that a crash can take. A clean stop removes the note.
	if b.inGroup && stopsSyncing {
		if err := replica.NoteCrash(b.opts.FS, b.opts.Dir); err != nil {
			return err
		}
	}
	if err := b.store.Tune(st.Tuning()); err != nil {
		return err
	}
	if stopsSyncing {
		b.explainFlushMode()
	}
	b.setConfig(cfg)
	b.replica.Reconfigured()
	return nil
}
