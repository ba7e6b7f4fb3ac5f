package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/cluster/consensus"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
)

const (
	// The machines of --cluster find each other at these ports.
	namesrvPort, controllerPort = clusterwire.NameServerPort, clusterwire.ControllerPort

	// clusterRaftGroup names the controllers of --cluster. It is stored, and so marks their directories.
	clusterRaftGroup = machinewire.RaftGroup

	// leastCopies is how many machines must have a message, so that it survives the failure of one.
	leastCopies = 2
)

// clusterFlags make a server a machine of a cluster, or a broker under such machines.
type clusterFlags struct {
	list      string
	site      string
	isWitness bool

	machines machines // list, parsed; nil without --cluster
	keptHost string   // by which the cluster knows the machine of the directory, or ""
}

func (f *serverFlags) clusterFlags(usage string) {
	f.cmd.Flags().StringVar(&f.cluster.list, "cluster", "", usage)
	f.addedFlags()
}

// clusterDefaults turns --cluster into the flags and settings that it stands for. isMachine tells
// "serve" from "broker".
func (f *serverFlags) clusterDefaults(n vnet.Network, src *settings.Source, isMachine bool) (err error) {
	c := &f.cluster
	if !f.cmd.Flags().Changed("cluster") {
		return nil
	}
	if c.machines, err = parseMachines(c.list); err != nil {
		return usagef("--cluster %s: %v", c.list, err)
	}
	if err := f.checkBesideCluster(src); err != nil {
		return usagef("%v", err)
	}
	if err := f.takeAdded(src); err != nil {
		return err
	}
	if f.tlsRequired || f.clientCA != "" { // the other machines require it too
		f.client.tls = true
	}
	if c.isWitness {
		f.dropBrokerFlags()
		return f.machineDefaults(n, src)
	}
	src.Default(settings.NameServers, strings.Join(c.machines.at(namesrvPort), ";"))
	src.Default("controllerAddr", strings.Join(c.machines.at(controllerPort), ";"))
	src.Default("enableControllerMode", "true")
	src.Default("minInSyncReplicas", "2")
	// These two can change at run time. A reload must not put the default of a standalone broker in their
	// place, and a change must not add a line to the file that the next start rejects.
	src.Overrides = append(src.Overrides, settings.NameServers, "minInSyncReplicas")
	switch {
	case isMachine:
		return f.machineDefaults(n, src)
	case !src.Has("brokerName"):
		return usagef("--cluster: name the replica group of this broker, as in --group broker-b or --set brokerName=broker-b")
	case !isLoopbackHost(c.machines[0]):
		src.Default("bindAddress", everywhere)
	}
	return nil
}

// checkBesideCluster rejects the flags and settings that --cluster decides.
func (f *serverFlags) checkBesideCluster(src *settings.Source) (err error) {
	for _, name := range []string{"namesrv-listen", "controller", "controller-listen"} {
		if f.cmd.Flags().Changed(name) {
			err = errors.Join(err, fmt.Errorf("--cluster takes the place of --%s: remove that flag", name))
		}
	}
	for _, name := range []string{
		"controllerAddr", "enableControllerMode", settings.ControllerInNamesrv, settings.ControllerStorePath,
		"controllerDLegerPeers", "controllerDLegerSelfId", "controllerDLegerGroup",
	} {
		if src.Has(name) {
			err = errors.Join(err, fmt.Errorf("--cluster takes the place of %s: remove that setting", name))
		}
	}
	if src.Has("controllerBootstrap") {
		err = errors.Join(err, errors.New("with controllerBootstrap, two wiped machines of --cluster would found a new cluster: remove that setting"))
	}
	return err
}

// machineDefaults gives a machine its controller and its addresses.
func (f *serverFlags) machineDefaults(n vnet.Network, src *settings.Source) error {
	m := f.cluster.machines
	told, _ := src.Take("brokerIP1")
	bind, _ := src.Take("bindAddress")
	if f.cmd.Flags().Changed("listen") {
		bind = cmp.Or(canonicalHost(f.listen), everywhere)
	}
	toReplicas, _ := src.Take("brokerIP2")
	self, err := m.findSelf(n, f.advertise, told, bind)
	unresolved, mayBeListed := errors.AsType[*unresolvedError](err)
	host := ""
	if self >= 0 {
		host = m[self]
	} else if err == nil || mayBeListed {
		host, err = m.joiningHost(n, toReplicas, f.advertise, told, bind)
	}
	wasAnotherHost := f.cluster.keptHost != "" && f.cluster.keptHost != host
	if mayBeListed && (err != nil || wasAnotherHost) { // a supervisor does not restart after an error of usage
		return unresolved
	}
	if err != nil {
		return usagef("--cluster %s: %v", f.cluster.list, err)
	}
	if f.cluster.isWitness && self >= 0 {
		return usagef("the three machines of --cluster store the messages, so %s cannot be a witness: start one on a further machine", host)
	}
	bind = cmp.Or(bind, usualBind(n, host))
	if isLoopbackHost(bind) && !isLoopbackHost(host) {
		return usagef("the other machines of --cluster cannot reach %s: remove --listen or bindAddress", bind)
	}
	if !f.cluster.isWitness {
		src.Default("bindAddress", bind)
		src.Default("brokerIP1", host)
		src.Default("brokerIP2", host) // clients may be told another host
	}
	src.Default("controllerDLegerGroup", clusterRaftGroup)

	// A controller's id is its place in the list, so another address can take that place.
	var peers []string
	for i, addr := range m.at(controllerPort) {
		peers = append(peers, fmt.Sprintf("n%d-%s", i, addr))
	}
	f.namesrvListen = net.JoinHostPort(bind, namesrvPort)
	f.controller = controllerFlags{on: true, listen: net.JoinHostPort(bind, controllerPort), peers: strings.Join(peers, ";"), host: host}
	if mayBeListed {
		f.controller.checkHost = func(r clusterwire.Record) error { return unresolved.unlessSettledBy(r, host) }
	}
	if self >= 0 {
		f.controller.self = clusterwire.SeatIDs[self]
		// Among equal logs the first machine wins. If it was a standalone server that has no message yet, its
		// topics and users become those of the cluster.
		src.Default("brokerElectionPriority", strconv.Itoa(self+1))
	}
	return nil
}

// finishCluster completes and checks the options once all flags and settings are in them.
func (f *serverFlags) finishCluster(o *serverOptions) error {
	if err := f.finishAdded(o); err != nil {
		return err
	}
	if f.cluster.machines == nil {
		return checkNotOfCluster(o)
	}
	if f.cluster.isWitness {
		o.Controller.Witness = true
		return nil
	}
	if o.Broker != nil {
		o.Broker.StartsAlone, o.Broker.LeastInSyncReplicas = true, leastCopies
	}
	if o.FollowsCluster = o.Controller == nil; o.Controller != nil {
		o.Controller.OwnBrokers, o.KeepNameServers = o.Broker.Config.BrokerName, true
	}
	if setting := o.lossySetting(); setting != "" {
		return usagef("with %s, the failure of one machine of --cluster can lose acknowledged messages: remove that setting", setting)
	}
	return nil
}

// lossySetting returns a setting under which a new master can lack confirmed messages, or "".
func (o *serverOptions) lossySetting() string {
	switch c := &o.Broker.Config; {
	case c.MinInSyncReplicas < leastCopies:
		return "minInSyncReplicas below 2"
	case c.NoAllAckInSyncStateSet:
		return "allAckInSyncStateSet=false"
	case o.Controller != nil && o.Controller.ElectUnclean:
		return "enableElectUncleanMaster=true"
	}
	return ""
}

// checkNotOfCluster refuses to run the directory of one of three machines as a standalone broker. It would
// be a second master, and what it confirmed would be cut off when it returned to its cluster.
func checkNotOfCluster(o *serverOptions) error {
	if o.Broker == nil || o.Broker.Config.EnableControllerMode {
		return nil
	}
	dir := filepath.Join(o.Broker.Dir, "controller")
	fsys := cmp.Or(o.Broker.FS, vfs.OS())
	if _, err := fsys.Stat(dir); err != nil {
		return nil // opening the store reports a directory that cannot be read
	}
	group, err := consensus.GroupIn(fsys, dir)
	var record *controller.Copy
	if err == nil {
		record, err = controller.CopyIn(fsys, dir)
	}
	if err != nil {
		return fmt.Errorf("cannot tell whether %s belongs to a cluster; if it does not, move %s away: %w", o.Broker.Dir, dir, err)
	}
	if group == clusterRaftGroup || record != nil {
		return usagef("%s belongs to a cluster of three machines: give --cluster as before, or move %s away to leave that cluster for good", o.Broker.Dir, dir)
	}
	return nil
}
