package sim

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	clusterName = "DefaultCluster"
	queues      = 3 // of each topic
	// LogFileSize is small, so that logs roll often.
	LogFileSize = 64 << 10
	// NameServerPort and ControllerPort are those of every such server.
	NameServerPort, ControllerPort = 9876, 9878
	brokerPort                     = 10911
	// ControllerDir is where a machine of three has its controller's state, below its data directory.
	ControllerDir = "controller"
	// logHours is fileReservedTime under ByAge.
	logHours = 2
)

const (
	smallFiles = `mappedFileSizeCommitLog=65536 mappedFileSizeConsumeQueue=4000 mappedFileSizeConsumeQueueExt=16384 mappedFileSizeTimerLog=52000
		maxMessageSize=57344 maxHashSlotNum=100 maxIndexNum=1000`
	// quickWork brings the work in the background into a run. With a limit, the checks of a transaction do not slow down.
	quickWork = `transactionTimeOut=500 transactionCheckInterval=500 transactionCheckMax=1000000 compactionScheduleInternal=1000
		cleanResourceInterval=1000 flushCommitLogThoroughInterval=1000 backupIntervalMillis=1000`
	// shortTimeouts let faults of a few seconds cause elections and changes of the set.
	shortTimeouts = "brokerHeartbeatInterval=400 controllerHeartBeatTimeoutMills=1500 haMaxTimeSlaveNotCatchup=1500"
)

// A cluster is the servers of a plan. Only the nemesis starts and stops them.
type cluster struct {
	Options
	plan  *Plan
	world World

	names, controllers, proxies []*host
	between                     *host         // stands for the link between two sites in its outages
	stepped                     chan struct{} // see interruptMove and awaitStage
	joiners                     []*host       // the machines that are not in the list of --cluster
	replacement                 *replacement  // the one that is going on, or nil
	leaders                     *leaders      // nil unless the plan has three machines
	groups                      []*group
	nameServerTurn              atomic.Int32
	lastClient                  atomic.Int32
	// isUndisturbed says that a virtual cluster has been healthy since its start. Clients then check more.
	isUndisturbed atomic.Bool
	// hasHadFault says that the story has told of the first fault; see noteFault.
	hasHadFault atomic.Bool
	// isProved says for each of the plan's proofs whether the run has given it.
	isProved []atomic.Bool

	mu       sync.Mutex
	outcome  Outcome
	removals []removal
}

// newCluster creates the machines.
func newCluster(w World, p *Plan, o Options) *cluster {
	c := &cluster{Options: o, plan: p, world: w, outcome: Outcome{Faults: Tally{}, Planned: Tally{}, Messages: Tally{}, Changes: Tally{}, Excused: Tally{}, ExcusedChecks: Tally{}}}
	c.isProved = make([]atomic.Bool, len(p.Proofs))
	size := sizes[p.Shape]
	if p.isOfMachines() {
		c.newMachines()
	} else {
		c.names, c.controllers = c.newHosts(2, NameServer, "namesrv-", NameServerPort), c.newHosts(size.controllers, Controller, "controller-", ControllerPort)
	}
	if p.has(WithProxy) {
		c.proxies = c.newHosts(1, Proxy, "proxy-", 8081)
	}
	peers := ""
	for i, h := range c.controllers {
		peers += fmt.Sprintf("n%d-%s;", i, h.controllerAddr())
	}
	for i, h := range c.controllers {
		h.ID = fmt.Sprint("n", i)
	}
	for _, h := range slices.Concat(c.controllers, c.joiners) {
		h.Peers = peers
		if p.has(Users) {
			h.set(serverCredentials)
		}
	}
	for _, h := range c.proxies {
		h.NameServers = c.nameServerAddrs()
		if p.has(Users) {
			h.set(usersOfBrokers)
		}
	}
	for i := range size.groups {
		c.groups = append(c.groups, c.newGroup(fmt.Sprintf("broker-%c", 'a'+i), size))
	}
	if p.hasSites() {
		c.placeHosts()
	}
	if p.has(WithProxy) && (p.works("relayed") || p.works("rates")) {
		c.openRelay()
	}
	if p.works(overHTTP) || p.works(repeatedSends) {
		for _, h := range c.grpcServers() {
			h.HTTP = h.ip + ":80"
		}
	}
	return c
}

func (c *cluster) newHosts(count int, kind Kind, prefix string, port int) (hosts []*host) {
	for i := range count {
		h := &host{cluster: c, name: fmt.Sprint(prefix, i)}
		h.machine, h.ip = c.world.NewMachine(h.name)
		h.Server = Server{Kind: kind, Addr: fmt.Sprint(h.ip, ":", port), Logged: h.logged, HasTightQuota: c.plan.has(TightQuota)}
		hosts = append(hosts, h)
	}
	return hosts
}

// hosts returns those that run while there is no fault.
func (c *cluster) hosts() []*host {
	if c.plan.isOfMachines() {
		return slices.Concat(c.controllers, c.proxies)
	}
	all := slices.Concat(c.names, c.controllers)
	for _, g := range c.groups {
		all = append(all, g.brokers...)
	}
	return append(all, c.proxies...)
}

func (c *cluster) nameServerAddrs() string {
	return strings.Join(namesOf(c.names, (*host).nameServerAddr), ";")
}

func addresses(controllers []*host) string {
	return strings.Join(namesOf(controllers, (*host).controllerAddr), ";")
}

func ipsOf(hosts []*host) []string { return namesOf(hosts, func(h *host) string { return h.ip }) }

// shared returns a path on the share.
func (c *cluster) shared(name string) string {
	_, dir := c.world.Share()
	return filepath.Join(dir, name)
}

// brokerSettings returns those that all brokers have.
func (c *cluster) brokerSettings() string {
	p := c.plan
	settings := []string{smallFiles, quickWork, "slaveReadEnable=true enableMultiDispatch=true grpcAutoCreateTopicEnable=false"}
	add := func(wanted bool, more ...string) {
		if wanted {
			settings = append(settings, more...)
		}
	}
	everyHour := strings.ReplaceAll(strings.Trim(fmt.Sprint(slices.Collect(hoursOfDay)), "[]"), " ", ";")
	add(p.has(ByAge), fmt.Sprint("fileReservedTime=", logHours), "deleteWhen="+everyHour)
	// Otherwise a broker deletes its oldest log file each time it is asked to, and never by itself.
	add(!p.has(ByAge), "fileReservedTime=0 deleteFileBatchMax=1 diskMaxUsedSpaceRatio=100", fmt.Sprint("deleteWhen=", (time.Now().Hour()+12)%24))
	add(!c.DefaultTimeouts, shortTimeouts)
	add(p.has(Archive), "archiveLocation="+c.shared("archive"))
	add(p.has(Users), accessControl)
	add(p.has(AsyncFlush), "flushDiskType=ASYNC_FLUSH")
	add(p.isControlled(), "enableControllerMode=true controllerAddr="+addresses(c.controllers))
	add(p.isControlled() && !p.has(Async), "minInSyncReplicas=2")
	add(p.isControlled() && p.has(Async), "allAckInSyncStateSet=false")
	return strings.Join(append(settings, p.Settings...), " ")
}

func hoursOfDay(yield func(int) bool) {
	for hour := 0; hour < 24 && yield(hour); hour++ {
	}
}
