package admincmd

import (
	"cmp"
	"context"
	"net"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

var controllerVerbs = []verb{
	{"getSyncStateSet", "Show master and in-sync replicas of brokers", "-a 127.0.0.1:9878 -b broker-a", getSyncStateSet},
	{"electMaster", "Make a replica the master", "-a 127.0.0.1:9878 -c DefaultCluster -bn broker-a -b 2", electMaster},
	{"cleanBrokerMetadata", "Make the controllers forget replicas", "-a 127.0.0.1:9878 -c DefaultCluster -bn broker-a -b 3", cleanBrokerMetadata},
	{"getControllerMetaData", "Show the controllers and their leader", "-a 127.0.0.1:9878", getControllerMetadata},
	{"getControllerConfig", "Show the settings of controllers", "-a 127.0.0.1:9878", getControllerConfig},
	{"updateControllerConfig", "Change a setting of controllers", "-a 127.0.0.1:9878 -k enableElectUncleanMaster -v false", updateControllerConfig},
}

func (f flags) controllers() *[]string {
	return declare(f, "a,controllerAddress!", "ADDR[;ADDR]", nil, "the controllers", func(s string) ([]string, error) {
		addrs := strings.Split(strings.Trim(s, "; "), ";")
		return addrs, admin.Each(addrs, func(addr string) error {
			_, _, err := net.SplitHostPort(addr)
			return err
		})
	})
}

func getSyncStateSet(f flags) action {
	controllers, interval := f.controllers(), f.interval(0)
	name, where := f.nameOrCluster()
	return func(ctx context.Context, s *session) error {
		return s.repeat(ctx, *interval, func() error {
			if *name != "" {
				return s.showSyncState(ctx, *controllers, []string{*name})
			}
			brokers, err := s.brokers(ctx, where)
			if err != nil {
				return err
			}
			var names []string
			for _, b := range admin.Leaders(brokers) {
				names = append(names, b.Name)
			}
			return s.showSyncState(ctx, *controllers, names)
		})
	}
}

func (s *session) showSyncState(ctx context.Context, controllers, names []string) error {
	state, err := s.SyncState(ctx, controllers, names)
	if err != nil || len(state.Groups) == 0 {
		return cmp.Or(err, admin.NotFoundf("the controllers do not know %s", strings.Join(names, ", ")))
	}
	for name, g := range sorted(state.Groups) {
		s.Row(object{"brokerName": name, "replicasInfo": wire(&g)},
			"\n#brokerName\t%s\n#MasterBrokerId\t%d\n#MasterAddr\t%s\n#MasterEpoch\t%d\n#SyncStateSetEpoch\t%d\n#SyncStateSetNums\t%d\n",
			name, g.MasterBrokerID, orNull(g.MasterAddress), g.MasterEpoch, g.SyncStateSetEpoch, len(g.InSync))
		s.printReplicas("InSyncReplica", g.InSync)
		s.printReplicas("NotInSyncReplica", g.NotInSync)
	}
	return nil
}

func (s *session) printReplicas(label string, replicas []remoting.ReplicaIdentity) {
	for _, r := range replicas {
		s.Text("\n%s:\tReplicaIdentity{brokerName='%s', brokerId=%d, brokerAddress='%s', alive=%t}\n", label, r.BrokerName, r.BrokerID, r.BrokerAddress, r.Alive)
	}
}

func electMaster(f flags) action {
	controllers, id := f.controllers(), f.offset("b,brokerId!", 0, "the id of the replica, as getSyncStateSet shows it")
	cluster, name := f.name("c,clusterName!", "the cluster"), f.name("bn,brokerName!", "the broker")
	return func(ctx context.Context, s *session) error {
		m, err := s.Elect(ctx, *controllers, remoting.ReplicaGroup{ClusterName: *cluster, BrokerName: *name}, *id)
		return s.Report(err, object{"clusterName": *cluster, "brokerName": *name, "masterAddress": m.MasterAddress, "masterEpoch": m.MasterEpoch, "syncStateSetEpoch": m.SyncStateSetEpoch},
			"\n#ClusterName\t%s\n#BrokerName\t%s\n#BrokerMasterAddr\t%s\n#MasterEpoch\t%d\n#SyncStateSetEpoch\t%d\n", *cluster, *name, m.MasterAddress, m.MasterEpoch, m.SyncStateSetEpoch)
	}
}

func cleanBrokerMetadata(f flags) action {
	controllers, ids := f.controllers(), f.name("b,brokerControllerIdsToClean", "only these replicas, as `1;2`")
	cluster, name := f.name("c,clusterName", "the cluster"), f.name("bn,brokerName!", "the broker")
	living := f.toggle("l,cleanLivingBroker", "also replicas that are running")
	f.cmd.MarkFlagsOneRequired("clusterName", "cleanLivingBroker")
	return func(ctx context.Context, s *session) error {
		_, err := s.CallLeader(ctx, *controllers, remoting.ReqCleanBrokerData, &remoting.CleanBrokerDataRequest{
			ReplicaGroup: remoting.ReplicaGroup{ClusterName: *cluster, BrokerName: *name}, BrokerIDs: *ids, CleanLivingBroker: *living,
		}, nil)
		return s.Report(err, object{"brokerName": *name}, "clear broker %s metadata from controller success! \n", *name)
	}
}

func getControllerMetadata(f flags) action {
	controllers := f.controllers()
	return func(ctx context.Context, s *session) error {
		m, err := s.ControllerMetadata(ctx, *controllers)
		if err != nil {
			return err
		}
		peers := admin.SplitAddrs(m.Peers)
		s.Row(object{"group": m.Group, "controllerLeaderId": m.LeaderID, "controllerLeaderAddress": m.LeaderAddress, "peers": peers},
			"\n#ControllerGroup\t%s\n#ControllerLeaderId\t%s\n#ControllerLeaderAddress\t%s\n", m.Group, orNull(m.LeaderID), orNull(m.LeaderAddress))
		for _, peer := range peers {
			s.Text("#Peer:\t%s\n", peer)
		}
		return nil
	}
}

func getControllerConfig(f flags) action {
	controllers := f.controllers()
	return func(ctx context.Context, s *session) error {
		return admin.Each(*controllers, func(addr string) error { return s.showConfig(ctx, addr, remoting.ReqGetControllerConfig, addr) })
	}
}

func updateControllerConfig(f flags) action {
	controllers, change := f.controllers(), f.setting()
	return func(ctx context.Context, s *session) error {
		err := admin.Each(*controllers, func(addr string) error {
			return s.Do(ctx, addr, remoting.ReqUpdateControllerConfig, nil, change.body())
		})
		return s.Report(err, change, "update controller config success![%s]\n%s : %s\n", strings.Join(*controllers, ", "), *change.Key, *change.Value)
	}
}
