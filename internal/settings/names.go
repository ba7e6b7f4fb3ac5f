package settings

// Names of settings that programs take from a Source or show themselves.
const (
	RootDir      = "storePathRootDir"
	NameServers  = "namesrvAddr"
	PortInRoutes = "advertisedPort"
	BlackList    = "configBlackList"
	KVConfigPath = "kvConfigPath"
	Exporter     = "metricsExporterType"
	ExporterHost = "metricsPromExporterHost"
	ExporterPort = "metricsPromExporterPort"
	MetricsLabel = "metricsLabel"
	OTLPTarget   = "metricsGrpcExporterTarget"
	OTLPHeaders  = "metricsGrpcExporterHeader"

	SiteName = "siteName"
	UseTLS   = "useTLS"

	RelayListen    = "relayListen"
	RelayAdvertise = "relayAdvertise"

	ConsoleUser     = "consoleUser"
	ConsolePassword = "consolePassword"

	ControllerStorePath = "controllerStorePath"
	ControllerInNamesrv = "enableControllerInNamesrv"
)

// ExporterOTLP is the value of Exporter that pushes metrics to a collector.
const ExporterOTLP = "OTLP_GRPC"

// alwaysBlackListed are names that no request may contain, whatever
// configBlackList says.
var alwaysBlackListed = []string{BlackList, RootDir, KVConfigPath, "brokerConfigPath", "configStorePath", "rocketmqHome"}

// renamed maps names from old tutorials to today's. RocketMQ 4.9 and 5.x ignore
// the old ones, and would reject a directory that was made by them.
var renamed = map[string]string{
	"mapedFileSizeCommitLog":    "mappedFileSizeCommitLog",
	"mapedFileSizeConsumeQueue": "mappedFileSizeConsumeQueue",
}

// lookalikes are settings of RocketMQ that have no effect here and resemble a
// name in the table. They are not reported as typing errors.
var lookalikes = []string{"popPollingMapSize", "accessMessageInMemoryHotRatio"}
