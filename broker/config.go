package broker

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// Config is what a broker.conf sets, apart from the store's settings (upstream:
// BrokerConfig, NettyServerConfig). [Options.Load] reads a whole file.
//
// The zero Config means the defaults of [NewConfig], and so do the fields that a
// short literal such as Config{BrokerName: "b"} leaves zero. To switch a default
// off, or to take a free port, begin with NewConfig or use [Config.Set]. A
// literal with ClusterName, BrokerName, Advertise and BrokerPermission is taken
// as complete.
type Config struct {
	// --- Identity ---

	ClusterName string // brokerClusterName
	BrokerName  string // brokerName
	BrokerID    int64  // brokerId; 0 is the master
	RegionID    string // the property MSG_REGION of messages

	// --- Addresses ---

	// Advertise is the host that routes and message ids carry: an IP address,
	// or a name that resolves to one (brokerIP1).
	Advertise string
	// AdvertisedPort is the port that goes with it, such as the one under which a
	// container publishes ListenPort. 0 means the port that the broker listens on.
	AdvertisedPort int
	// BindAddress and ListenPort are where the broker listens; the port minus
	// two is the VIP channel. Port 0 takes any pair that is free. The default,
	// 127.0.0.1:10911, serves this machine only. An empty BindAddress means
	// that host too, and 0.0.0.0 all interfaces.
	BindAddress string
	ListenPort  int
	IdleTimeout time.Duration // serverChannelMaxIdleTimeSeconds

	// --- gRPC ---

	// GRPCPort (grpcServerPort) is a port on BindAddress for gRPC clients, which
	// ListenPort serves too. 0 means 8081 if that is free and ListenPort is not 0;
	// -1 switches gRPC off.
	GRPCPort int
	// GRPCAutoCreateTopic extends AutoCreateTopic to gRPC clients: asking for the
	// route of a topic creates it, as a send does. NewConfig sets it.
	GRPCAutoCreateTopic bool

	// --- Name servers ---

	NameServers     []string      // namesrvAddr: the addresses to register with
	RegisterPeriod  time.Duration // registerNameServerPeriod
	RegisterTimeout time.Duration // registerBrokerTimeoutMills

	// --- Permissions ---

	BrokerPermission int32 // remoting.PermRead, PermWrite
	// BlackList names settings that may not change at run time, separated by
	// semicolons (configBlackList).
	BlackList string
	Access    AccessConfig

	// --- Topics and groups ---

	AutoCreateTopic             bool  // autoCreateTopicEnable
	DefaultTopicQueueNums       int32 // of TBW102, the template of new topics
	ClusterTopic                bool  // clusterTopicEnable
	BrokerTopic                 bool  // brokerTopicEnable
	AutoCreateSubscriptionGroup bool

	// --- Traces and replies ---

	TraceTopic        bool   // traceTopicEnable
	TraceTopicName    string // msgTraceTopicName
	TraceOn           bool   // the property TRACE_ON of messages
	StoreReplyMessage bool   // storeReplyMessageEnable

	// --- Timers ---

	NoTimers         bool // timerWheelEnable=false: new timers are rejected, pending ones are delivered
	NoRecall         bool // recallMessageEnable=false
	RecallNeedsWrite bool // allowRecallWhenBrokerNotWriteable=false

	// --- Consumers ---

	EnablePropertyFilter     bool          // SQL92
	FilterSupportRetry       bool          // SQL92 on retry topics too
	LongPolling              bool          // longPollingEnable
	ShortPolling             time.Duration // shortPollingTimeMills
	UseServerSideResetOffset bool
	FlushOffsetInterval      time.Duration // flushConsumerOffsetInterval
	// InMemoryMaxRatio (accessMessageInMemoryMaxRatio) limits the history of a
	// new group when it is below its default of 40: the group then starts at
	// the first message of a queue only if that lies within this percentage
	// of the machine's memory from the end of the log.
	InMemoryMaxRatio int32

	// --- POP ---

	// PopByDefault (defaultMessageRequestMode=POP) and PopShareQueueNum
	// (defaultPopShareQueueNum) apply to a group and topic without a consume mode.
	PopByDefault     bool
	PopShareQueueNum int32
	// PopPollingSize bounds the waiting pops of one group, topic and queue,
	// MaxPopPollingSize those of the broker. 0 is the default.
	PopPollingSize, MaxPopPollingSize int32
	// With LimitPopInFlight (enablePopMessageThreshold) a group holds at most
	// MaxPopInFlight (popInflightMessageThreshold) messages of a queue.
	LimitPopInFlight bool
	MaxPopInFlight   int32

	// --- Transactions ---

	RejectTransactionMessage bool
	TransactionTimeout       time.Duration // transactionTimeOut
	TransactionCheckInterval time.Duration
	TransactionCheckMax      int32

	// --- Replication ---

	// BrokerRole is AsyncMaster if empty. A Slave needs a BrokerID above 0. With
	// EnableControllerMode a controller gives both.
	BrokerRole           Role
	EnableControllerMode bool
	// InSyncReplicas is how many brokers, the master included, must have a message
	// before it is confirmed; 0 means 2 for a SyncMaster. MinInSyncReplicas is a lower
	// bound for that, and the smallest in-sync set that takes messages.
	InSyncReplicas, MinInSyncReplicas int
	NoAllAckInSyncStateSet            bool // allAckInSyncStateSet=false: a failover can lose messages
	SlaveTimeout                      time.Duration
	SlaveReadEnable                   bool // consumers that are far behind are sent to a slave
	AsyncLearner                      bool // the broker never joins the in-sync set
	SyncFromLastFile                  bool // an empty slave copies only the master's last log file
	// SiteName makes the broker a standby while its master has another one. It needs controllers.
	SiteName string

	// HAListenPort is the replication port. 0 means ListenPort + 1 if BrokerRole or
	// EnableControllerMode is set, and else a free port, or none with Options.Standalone.
	HAListenPort        int
	HAPlain             bool   // haTlsEnable=false: the stream goes without TLS, as Java brokers need it
	HABindAddress       string // "": BindAddress
	HAAdvertise         string // brokerIP2; "": Advertise
	HAAllowedAddresses  string // addresses and networks that may replicate without a login, also if no broker is registered there
	HAMasterAddress     string // a slave's fixed source, host:port
	HATransferBatchSize int
	HAHeartbeat         time.Duration // haSendHeartbeatInterval
	HAMaxSilence        time.Duration // haHousekeepingInterval
	HAMaxLag            time.Duration // haMaxTimeSlaveNotCatchup

	Controllers         []string      // controllerAddr
	ControllerHeartbeat time.Duration // brokerHeartbeatInterval
	ControllerTimeout   time.Duration // controllerHeartBeatTimeoutMills: a master that is silent for so long is replaced
	ControllerPoll      time.Duration // syncBrokerMetadataPeriod
	ElectionPriority    int32         // brokerElectionPriority: of equal logs, the smallest wins

	// --- Taking over from RocketMQ 5 ---

	// AcceptUnservedState starts on a directory that is otherwise rejected with
	// ErrUnservedState. The state is not served. It is kept for a Java broker.
	AcceptUnservedState bool
	// ExpireUnservedState has no effect: no unserved state needs the commit log.
	ExpireUnservedState bool
	// NameServersByDNS (fetchNameSrvAddrByDnsLookup) is not needed: each address of a name in
	// NameServers counts with either value.
	NameServersByDNS bool

	// rest holds the settings that have no field above. Set changes them.
	rest settings.Values
}

// NewConfig returns upstream's defaults, except that SQL92 is on and the
// addresses are those of this machine alone.
func NewConfig() Config { return configFields.Defaults() }

// withDefaults fills in the zero fields that mean a default; see Config.
func (c Config) withDefaults() Config {
	c.BindAddress = cmp.Or(c.BindAddress, settings.BindAddress.Default())
	// A broker cannot work with zero in these three, so zero marks a literal.
	if c.RegisterTimeout != 0 && c.FlushOffsetInterval != 0 && c.TransactionCheckInterval != 0 {
		return c
	}
	d := NewConfig()
	if c.ClusterName != "" && c.BrokerName != "" && c.Advertise != "" {
		if c.BrokerPermission != 0 {
			c.RegisterTimeout = cmp.Or(c.RegisterTimeout, d.RegisterTimeout)
			c.FlushOffsetInterval = cmp.Or(c.FlushOffsetInterval, d.FlushOffsetInterval)
			c.TransactionCheckInterval = cmp.Or(c.TransactionCheckInterval, d.TransactionCheckInterval)
			return c
		}
		// A literal that names its broker keeps its port, also if that is zero.
		d.ListenPort = c.ListenPort
	}
	given, filled := reflect.ValueOf(c), reflect.ValueOf(&d).Elem()
	for i := range given.NumField() {
		if filled.Field(i).CanSet() && !given.Field(i).IsZero() {
			filled.Field(i).Set(given.Field(i))
		}
	}
	d.rest = c.rest
	return d
}

// ErrUnknownSetting reports a name that is not a setting.
var ErrUnknownSetting = settings.ErrUnknown

// Set sets the setting that RocketMQ calls name. The error says what is wrong
// with value, or is ErrUnknownSetting; [Options.Set] knows the store's names too.
func (c *Config) Set(name, value string) error {
	next := c.withDefaults()
	if err := (settings.Target{Broker: &next}).Set(name, value); err != nil {
		return err
	}
	*c = next
	return nil
}

// Properties returns every setting of c under RocketMQ's name, sorted by name.
func (c *Config) Properties() remoting.Fields {
	return settings.Target{Broker: new(c.withDefaults())}.Show()
}

// Validate reports a contradiction.
func (c *Config) Validate() error {
	c = new(c.withDefaults())
	for _, name := range []string{c.ClusterName, c.BrokerName, c.RegionID, c.Advertise} {
		if !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
			return fmt.Errorf("brokerClusterName, brokerName, regionId and brokerIP1 must be text without control characters: %q", name)
		}
	}
	switch {
	case c.ClusterName == "" || c.BrokerName == "":
		return errors.New("brokerClusterName and brokerName must not be empty")
	case c.ListenPort == 1 || c.ListenPort == 2:
		return fmt.Errorf("listenPort=%d: the VIP channel needs the port minus two", c.ListenPort)
	case c.Advertise == "":
		return errors.New("brokerIP1 must not be empty")
	case c.AdvertisedPort < 0 || c.AdvertisedPort > math.MaxUint16:
		return fmt.Errorf("advertisedPort=%d: is no port", c.AdvertisedPort)
	}
	if err := c.Access.Validate(); err != nil {
		return err
	}
	if ip, err := netip.ParseAddr(c.Advertise); err == nil && ip.IsUnspecified() {
		return fmt.Errorf("brokerIP1=%s: clients cannot connect to it", c.Advertise)
	}
	return cmp.Or(c.validateReplication(), c.validateControllers())
}

// ParseAddresses splits "host:port;host:port".
func ParseAddresses(s string) ([]string, error) { return settings.ParseAddresses(s) }
