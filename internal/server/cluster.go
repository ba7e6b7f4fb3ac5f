package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// clusterPoll is how often a machine looks at its cluster until all replicas are in sync.
	clusterPoll = 200 * time.Millisecond
	// waitReminder is how often it repeats what it waits for.
	waitReminder = 10 * time.Second
)

// ClusterState is the cluster as a machine finds it when it becomes ready.
type ClusterState struct {
	NameServers []string `json:"nameServers"`
	Master      string   `json:"master"`
	InSync      []string `json:"inSync"`

	machines int // how many belong into the in-sync set
}

func (c *ClusterState) String() string {
	if c.Master == "" {
		return "witness of cluster " + strings.Join(c.NameServers, ";")
	}
	return fmt.Sprintf("cluster %s with master %s and %d replicas in sync", strings.Join(c.NameServers, ";"), c.Master, len(c.InSync))
}

// InCluster reports whether the process is a machine of a cluster. Such a machine has a name server
// and a replica unless it is a witness, and may run one of the controllers.
// It then becomes ready only in WaitInCluster.
func (p *Process) InCluster() bool {
	return p.opts.Controller != nil && p.opts.Controller.IsMachine()
}

// gatewayOnceReady returns nil while a machine waits for its cluster. A wiped one lacks the users
// until then. It would reject them, and senders do not repeat a request that was rejected.
func (p *Process) gatewayOnceReady() *gateway.Gateway {
	if p.awaited.Load() != nil {
		return nil
	}
	return p.gateway()
}

// WaitInCluster is Wait for such a machine. Meanwhile it logs what the machine waits for, and calls
// ready once the cluster takes messages with this replica in sync. An error of ready ends the wait.
func (p *Process) WaitInCluster(ctx context.Context, ready func(*ClusterState) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failure := make(chan error, 1)
	go func() {
		failure <- p.Wait(ctx)
		cancel()
	}()
	err := p.followStart(ctx, ready)
	if err != nil {
		cancel()
	}
	return errors.Join(err, <-failure)
}

// followStart returns when all replicas are in sync, or ctx ends.
func (p *Process) followStart(ctx context.Context, ready func(*ClusterState) error) error {
	var asker *admin.Admin // nil on a witness, which has no server to ask
	if p.Servers().Broker != nil {
		c, err := client.New(p.ownClient())
		if err != nil {
			return err
		}
		defer c.Close()
		asker = admin.New(c)
	}
	log := p.opts.Logger
	var logged string
	var loggedAt time.Time
	for base.Sleep(ctx, clusterPoll) {
		state, wait := p.examineCluster(ctx, asker)
		if p.awaited.Load() != nil {
			p.awaited.Store(wait)
			if wait == nil {
				if err := ready(state); err != nil {
					return err
				}
			}
		}
		if wait == nil && state.Master == "" { // a witness
			break
		}
		if wait == nil && len(state.InSync) >= state.machines {
			log.Info("all replicas are in sync, so any one machine may fail")
			break
		}
		if wait == nil && p.Servers().Broker.HasOneCopy() {
			wait = &controller.Wait{For: "a replica to copy the log; until then, messages have only one copy"}
		}
		if wait == nil {
			wait = &controller.Wait{For: "the last replica; until then, sends need " + strings.Join(state.InSync, " and ")}
		}
		if wait.For == logged && time.Since(loggedAt) < waitReminder {
			continue
		}
		logged, loggedAt = wait.For, time.Now()
		if wait.Why == nil {
			log.Info("waiting for " + wait.For)
		} else {
			log.Info("waiting for "+wait.For, "why", wait.Why)
		}
	}
	return nil
}

// examineCluster returns the state of a cluster in which this machine serves clients, or else the
// first thing that is missing. It asks only the servers of this process, because the addresses that
// the other brokers tell their clients may be out of its reach.
func (p *Process) examineCluster(ctx context.Context, asker *admin.Admin) (*ClusterState, *controller.Wait) {
	s := p.Servers()
	master, inSync, wait := s.Controller.OwnBrokers()
	if wait != nil {
		return nil, wait
	}
	nameServers := s.Controller.Record().NameServers()
	if s.Broker == nil {
		return &ClusterState{NameServers: nameServers}, nil
	}
	own := s.Broker.Addr()
	machines, isStandby := s.Controller.OwnHome()
	if err := s.Broker.ReadyForConsumers(); err != nil || !isStandby && !slices.Contains(inSync, own) {
		return nil, &controller.Wait{For: "this replica to be in sync", Why: err}
	}
	if master == own && !s.Broker.HasOneCopy() {
		// After a restart, the in-sync set has members that have not connected yet.
		text, _ := s.Broker.Settings().Get("minInSyncReplicas")
		needed, _ := strconv.Atoi(text) // the broker has formatted it
		status, err := admin.Ask[remoting.HAStatus](ctx, asker, own, remoting.ReqGetBrokerHAStatus, nil)
		if err != nil || min(len(inSync), 1+int(status.InSyncSlaveNums)) < needed {
			return nil, &controller.Wait{For: "another replica to be in sync", Why: err}
		}
	}
	known, err := admin.Ask[remoting.ClusterInfo](ctx, asker, locally(s.NameServer.Addr()).String(), remoting.ReqGetBrokerClusterInfo, nil)
	registered := known.BrokerAddrTable[p.opts.Controller.OwnBrokers].BrokerAddrs
	if err != nil || registered[0] != master {
		return nil, &controller.Wait{For: "the master " + master + " to register with this name server", Why: err}
	}
	for _, addr := range inSync {
		if !slices.Contains(slices.Collect(maps.Values(registered)), addr) {
			return nil, &controller.Wait{For: "the replica " + addr + " to register with this name server"}
		}
	}
	return &ClusterState{NameServers: nameServers, Master: master, InSync: inSync, machines: machines}, nil
}
