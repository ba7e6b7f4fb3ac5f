package remoting

// HAStatus is the answer to 907 GET_BROKER_HA_STATUS (RocketMQ: HARuntimeInfo).
type HAStatus struct {
	Master                   bool
	MasterCommitLogMaxOffset int64
	InSyncSlaveNums          int32
	Slaves                   []HASlave // of a master
	Client                   HAClient  // of a slave
}

func (b *HAStatus) members(o *object) {
	o.obj("haClientRuntimeInfo", &b.Client)
	list(o, "haConnectionInfo", &b.Slaves)
	o.i32("inSyncSlaveNums", &b.InSyncSlaveNums)
	o.boolean("master", &b.Master)
	o.i64("masterCommitLogMaxOffset", &b.MasterCommitLogMaxOffset)
}

// HASlave is a master's view of one slave.
type HASlave struct {
	Addr                              string
	InSync                            bool
	SlaveAckOffset, Diff              int64
	TransferFromWhere, BytesPerSecond int64
}

func (b *HASlave) members(o *object) {
	o.str("addr", &b.Addr)
	o.i64("diff", &b.Diff)
	o.boolean("inSync", &b.InSync)
	o.i64("slaveAckOffset", &b.SlaveAckOffset)
	o.i64("transferFromWhere", &b.TransferFromWhere)
	o.i64("transferredByteInSecond", &b.BytesPerSecond)
}

// HAClient is a slave's view of its connection to the master.
type HAClient struct {
	MasterAddr                            string
	LastReadTimestamp, LastWriteTimestamp int64
	MasterFlushOffset, MaxOffset          int64
	BytesPerSecond                        int64
}

func (b *HAClient) members(o *object) {
	o.i64("lastReadTimestamp", &b.LastReadTimestamp)
	o.i64("lastWriteTimestamp", &b.LastWriteTimestamp)
	o.optStr("masterAddr", &b.MasterAddr)
	o.i64("masterFlushOffset", &b.MasterFlushOffset)
	o.i64("maxOffset", &b.MaxOffset)
	o.i64("transferredByteInSecond", &b.BytesPerSecond)
}

// EpochCache is the answer to 1007 GET_BROKER_EPOCH_CACHE (RocketMQ: EpochEntryCache).
type EpochCache struct {
	ClusterName, BrokerName string
	BrokerID, MaxOffset     int64
	Epochs                  []EpochEntry
}

func (b *EpochCache) members(o *object) {
	o.i64("brokerId", &b.BrokerID)
	o.str("brokerName", &b.BrokerName)
	o.str("clusterName", &b.ClusterName)
	list(o, "epochList", &b.Epochs)
	o.i64("maxOffset", &b.MaxOffset)
}

// EpochEntry is the part of the log that one master wrote. The last one ends at math.MaxInt64.
type EpochEntry struct {
	Epoch                  int32
	StartOffset, EndOffset int64
}

func (b *EpochEntry) members(o *object) {
	o.i64("endOffset", &b.EndOffset)
	o.i32("epoch", &b.Epoch)
	o.i64("startOffset", &b.StartOffset)
}
