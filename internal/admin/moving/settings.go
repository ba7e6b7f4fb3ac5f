package moving

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/tools/convert"
)

// The features to which the steps refer.
const (
	featureDLedger  = "dledger"
	featureRocksDB  = "rocksDB"
	featureUsers    = "users"
	featureAccounts = "accounts"
	featureSettings = "settings"
	featureStore    = "store"
)

// The names of settings.
const (
	dledgerSwitch  = "enableDLegerCommitLog"
	controllerMode = "enableControllerMode"
	innerKeys      = "innerClientAuthenticationCredentials"
)

var users = feature{featureUsers, "users and policies, which Gantry reads from RocksDB at its first start"}

// bySwitch has the features that a setting switches on.
var bySwitch = []struct {
	setting string
	feature
}{
	{controllerMode, feature{"controller", "failover by controllers"}},
	{"aclEnable", feature{featureAccounts, "accounts in plain_acl.yml"}},
	{"authenticationEnabled", users},
	{"authorizationEnabled", users},
	{"enablePropertyFilter", feature{"sql", "SQL filters"}},
	{"traceTopicEnable", feature{"traces", "message traces"}},
	{"enableLmq", lightQueues},
}

// quietRocksDB are the switches that put data into RocksDB although no server rejects them.
var quietRocksDB = []string{"rocksdbCQDoubleWriteEnable", "popConsumerKVServiceEnable"}

// seeSettings judges the settings of one broker. It returns them as Gantry would hold
// them, and those that Gantry rejects. Bad values are left to the caller.
func (s *survey) seeSettings(values map[string]string) (broker.Options, []settings.Rejected) {
	for _, f := range bySwitch {
		if isTrue(values[f.setting]) {
			s.use(f.feature)
		}
	}
	o := broker.Options{Config: broker.NewConfig()}
	rejected := settings.Target{Store: &o.Store, Broker: &o.Config}.SetAll(values)
	for _, r := range rejected {
		if r.IsFeature {
			s.seeRefusedFeature(r, values[r.Name])
		}
	}
	for _, name := range quietRocksDB {
		if isTrue(values[name]) && s.remote {
			s.seeEngine(name, values[name])
		}
	}
	if role := o.Config.BrokerRole; o.Config.EnableControllerMode || role == broker.SyncMaster || role == broker.Slave {
		s.replicated = true
	}
	s.seeIgnored(values)
	s.seeDurability(values, &o.Config)
	s.seeAccess(values)
	s.seeForcedCleaning(values)
	return o, rejected
}

func (s *survey) seeRefusedFeature(r settings.Rejected, value string) {
	s.remove = append(s.remove, r.Name)
	isSwitch := r.Supported == "true" || r.Supported == "false"
	switch {
	case isSwitch && !isTrue(value) && !strings.EqualFold(value, "false"):
		s.addf(Change, r.Name, "%s=%s is neither true nor false; remove the line", r.Name, value)
	case !slices.Contains(convert.ObsoleteSettings, r.Name), r.Name == "timerStopEnqueue" && !isTrue(s.settings["timerRocksDBEnable"]):
		s.add(Unserved, r.Name, r.Err.Error())
	case s.remote:
		s.seeEngine(r.Name, value)
	case !s.converts(): // the directory decides, which may be the result of a conversion
		s.addf(Change, r.Name, "%s=%s is rejected, and this directory has no such data; remove the line", r.Name, value)
	}
}

// seeEngine notes a setting by which a running broker keeps data in DLedger or RocksDB.
func (s *survey) seeEngine(name, value string) {
	engine := featureRocksDB
	if name == dledgerSwitch {
		engine, s.dledger = featureDLedger, true
	} else {
		s.rocksDB = true
	}
	s.addf(Change, engine, "%s=%s: the directory has to be converted", name, value)
}

// seeDurability notes the settings by which a send may fail or be lost after the move. A running
// broker also shows the values that nobody has set, and for those Gantry has other defaults.
func (s *survey) seeDurability(values map[string]string, c *broker.Config) {
	worksAlone := values["inSyncReplicas"] == "1" && !s.remote
	if c.BrokerRole == broker.SyncMaster && !c.EnableControllerMode && !isTrue(values[dledgerSwitch]) && !worksAlone {
		s.add(Note, "brokerRole", "without its slave, Gantry's SYNC_MASTER fails sends, where RocketMQ's stores them and lets its clients return normally; "+
			"set inSyncReplicas=1 to work with one copy while the slave is away")
	}
	const accepts = "a power loss can lose the messages that were acknowledged shortly before it"
	switch isAsync := strings.EqualFold(values["flushDiskType"], "ASYNC_FLUSH"); {
	case isAsync && s.remote:
		s.add(Note, "flushDiskType", "Gantry syncs each message before it acknowledges it, unless broker.conf has flushDiskType=ASYNC_FLUSH; with that line, "+accepts)
	case isAsync:
		s.add(Note, "flushDiskType", "with flushDiskType=ASYNC_FLUSH, "+accepts+"; remove the line to get Gantry's default, SYNC_FLUSH")
	}
}

// seeAccess notes a broker that has only one half of access control. A running broker shows the other
// half as false, whether or not it was set.
func (s *survey) seeAccess(values map[string]string) {
	on, off := "authenticationEnabled", "authorizationEnabled"
	if !isTrue(values[on]) {
		on, off = off, on
	}
	isGivenAsFalse := values[off] != "" && !s.remote
	if isTrue(values[on]) && !isTrue(values[off]) && !isGivenAsFalse {
		s.addf(Note, off, "with %s=true, Gantry checks both passwords and policies, unless broker.conf has %s=false; give each user its permissions first", on, off)
	}
}

// seeIgnored finds the settings that a broker only lists as unused, but that matter for a move.
func (s *survey) seeIgnored(values map[string]string) {
	if n := values["filterServerNums"]; n != "" && n != "0" {
		s.addf(Unserved, "filterServerNums", "filterServerNums=%s: no filter server is started; use tags or SQL filters", n)
	}
	if !isTrue(values[controllerMode]) {
		return
	}
	root := cmp.Or(values[settings.RootDir], s.dir)
	for _, f := range []struct{ setting, file string }{{"storePathEpochFile", "epochFileCheckpoint"}, {"storePathBrokerIdentity", "brokerIdentity"}} {
		if path, usual := values[f.setting], filepath.Join(root, f.file); path != "" && filepath.Clean(path) != usual {
			s.addf(Change, f.setting, "%s=%s is not read: when the Java broker has stopped, copy that file to %s", f.setting, path, usual)
			s.remove = append(s.remove, f.setting)
		}
	}
}

// seeReplication runs when all members of the replica group are known.
func (s *survey) seeReplication() {
	if s.replicated && !s.dledger {
		s.use(feature{"replication", "a master with slaves"})
	}
	if !s.has(featureUsers) && !s.has(featureAccounts) {
		return
	}
	if (s.replicated || s.dledger) && s.settings[innerKeys] == "" {
		s.add(Note, innerKeys, "under access control, Gantry's brokers sign their requests to each other: give all replicas an administrator's keys as "+innerKeys)
	}
	// The file of an ASYNC_MASTER does not tell whether it has slaves.
	mayHaveSlaves := s.replicated || (!s.remote && s.settings["brokerRole"] != "")
	if mayHaveSlaves && !s.dledger {
		s.add(Note, "haAllowedAddresses", "under access control, a Gantry master serves only slaves that log in, which Java's cannot: "+
			"while the group has Java brokers, give its Gantry brokers their addresses as haAllowedAddresses")
	}
}
