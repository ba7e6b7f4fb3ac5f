package remoting

// SyncStateSet is the body of 1001 and 1008 and of the answers to 1001, 1003 and
// 1004: the brokers that hold every confirmed message of their group.
type SyncStateSet struct {
	Members []int64
	Epoch   int32
}

func (b *SyncStateSet) members(o *object) {
	ints(o, "syncStateSet", &b.Members)
	o.i32("syncStateSetEpoch", &b.Epoch)
}

// BrokerMemberGroup has the addresses of a group's brokers by id.
type BrokerMemberGroup struct {
	Cluster, BrokerName string
	BrokerAddrs         map[int64]string
}

func (b *BrokerMemberGroup) members(o *object) {
	o.addrs("brokerAddrs", &b.BrokerAddrs)
	o.str("brokerName", &b.BrokerName)
	o.str("cluster", &b.Cluster)
}

// ElectMasterResult is the body of the answer to 1002 (RocketMQ:
// ElectMasterResponseBody).
type ElectMasterResult struct {
	Group        BrokerMemberGroup
	SyncStateSet []int64
}

func (b *ElectMasterResult) members(o *object) {
	if o.out != nil {
		b.Group.members(o) // mqadmin decodes the whole body as a BrokerMemberGroup
	}
	o.obj("brokerMemberGroup", &b.Group)
	ints(o, "syncStateSet", &b.SyncStateSet)
}

// SyncStateData answers 1006 CONTROLLER_GET_SYNC_STATE_DATA, whose own body is a
// JSON array of broker names (RocketMQ: BrokerReplicasInfo).
type SyncStateData struct{ Groups map[string]ReplicasInfo }

func (b *SyncStateData) members(o *object) { mapOf(o, "replicasInfoTable", &b.Groups) }

// ReplicasInfo is a controller's view of one group.
type ReplicasInfo struct {
	MasterInfo
	InSync, NotInSync []ReplicaIdentity
}

func (b *ReplicasInfo) members(o *object) {
	list(o, "inSyncReplicas", &b.InSync)
	o.optStr("masterAddress", &b.MasterAddress)
	if o.out == nil || b.MasterBrokerID != 0 {
		o.i64("masterBrokerId", &b.MasterBrokerID)
	}
	o.i32("masterEpoch", &b.MasterEpoch)
	list(o, "notInSyncReplicas", &b.NotInSync)
	o.i32("syncStateSetEpoch", &b.SyncStateSetEpoch)
}

// ReplicaIdentity is a controller's view of one broker.
type ReplicaIdentity struct {
	BrokerName    string
	BrokerID      int64
	BrokerAddress string
	Alive         bool
}

func (b *ReplicaIdentity) members(o *object) {
	o.boolean("alive", &b.Alive)
	o.str("brokerAddress", &b.BrokerAddress)
	o.i64("brokerId", &b.BrokerID)
	o.str("brokerName", &b.BrokerName)
}
