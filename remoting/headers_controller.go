package remoting

import "math"

// Headers of requests to and from a controller. Broker ids are those that the
// controller gave out; they begin at 1.

// ControllerMetadataResponse answers 1005 CONTROLLER_GET_METADATA_INFO.
type ControllerMetadataResponse struct {
	Group                   string
	LeaderID, LeaderAddress string // empty while there is no leader
	IsLeader                bool
	Peers                   string // "n0:host:port;" for each controller
}

func (h *ControllerMetadataResponse) fields(v *fieldVisitor) {
	v.optStr("group", &h.Group)
	v.optStr("controllerLeaderId", &h.LeaderID)
	v.optStr("controllerLeaderAddress", &h.LeaderAddress)
	v.boolean("isLeader", &h.IsLeader)
	v.optStr("peers", &h.Peers)
}

// ReplicaGroup names the brokers that hold one log. It is the header of 1012
// CONTROLLER_GET_NEXT_BROKER_ID and of the answer to 1013.
type ReplicaGroup struct{ ClusterName, BrokerName string }

func (h *ReplicaGroup) fields(v *fieldVisitor) {
	v.optStr("clusterName", &h.ClusterName)
	v.str("brokerName", &h.BrokerName)
}

// NextBrokerIDResponse answers 1012.
type NextBrokerIDResponse struct {
	ReplicaGroup
	NextBrokerID int64
}

func (h *NextBrokerIDResponse) fields(v *fieldVisitor) {
	h.ReplicaGroup.fields(v)
	v.i64("nextBrokerId", &h.NextBrokerID)
}

// ApplyBrokerIDRequest is the header of 1013 CONTROLLER_APPLY_BROKER_ID.
type ApplyBrokerIDRequest struct {
	ReplicaGroup
	BrokerID  int64
	CheckCode string // "address;ms": tells a repeated request from another broker's
}

func (h *ApplyBrokerIDRequest) fields(v *fieldVisitor) {
	h.ReplicaGroup.fields(v)
	v.i64("appliedBrokerId", &h.BrokerID)
	v.str("registerCheckCode", &h.CheckCode)
}

// RegisterReplicaRequest is the header of 1003 CONTROLLER_REGISTER_BROKER.
type RegisterReplicaRequest struct {
	ReplicaGroup
	BrokerID      int64
	BrokerAddress string
	InvokeTime    int64 // ms since 1970
	// Restarted, a field of Gantry's own, marks the first registration of a process.
	Restarted bool
	// Site, also Gantry's own, is the broker's siteName.
	Site string
}

func (h *RegisterReplicaRequest) fields(v *fieldVisitor) {
	h.ReplicaGroup.fields(v)
	v.i64("brokerId", &h.BrokerID)
	v.str("brokerAddress", &h.BrokerAddress)
	v.optI64("invokeTime", &h.InvokeTime, 0)
	v.optBool("restarted", &h.Restarted, false)
	v.optStr("siteName", &h.Site)
}

// ElectMasterRequest is the header of 1002 CONTROLLER_ELECT_MASTER.
type ElectMasterRequest struct {
	ReplicaGroup
	BrokerID       int64 // the sender, or with DesignateElect the wanted master; -1: none
	DesignateElect bool
	// YieldEpoch and Successors are fields of Gantry's own. With them the master of that epoch
	// asks to be replaced by one of the brokers that have all its state, such as "2;3".
	YieldEpoch int32
	Successors string
}

func (h *ElectMasterRequest) fields(v *fieldVisitor) {
	h.ReplicaGroup.fields(v)
	v.i64("brokerId", &h.BrokerID)
	v.boolean("designateElect", &h.DesignateElect)
	v.optI32("yieldEpoch", &h.YieldEpoch, 0)
	v.optStr("successors", &h.Successors)
}

// MasterInfo answers 1002, 1003 and 1004, and is the header of 1008
// NOTIFY_BROKER_ROLE_CHANGED.
type MasterInfo struct {
	MasterBrokerID    int64 // 0: there is no master
	MasterAddress     string
	MasterEpoch       int32
	SyncStateSetEpoch int32 // the answer to 1004 has it in the body only
}

func (h *MasterInfo) fields(v *fieldVisitor) {
	v.optI64("masterBrokerId", &h.MasterBrokerID, 0)
	v.optStr("masterAddress", &h.MasterAddress)
	v.optI32("masterEpoch", &h.MasterEpoch, 0)
	v.optI32("syncStateSetEpoch", &h.SyncStateSetEpoch, 0)
}

// AlterSyncStateSetRequest is the header of 1001 CONTROLLER_ALTER_SYNC_STATE_SET.
// The body is the wanted SyncStateSet with the epoch of the present one.
type AlterSyncStateSetRequest struct {
	BrokerName     string
	MasterBrokerID int64
	MasterEpoch    int32
	// Renew, a field of Gantry's own, allows members without heartbeats and an
	// unchanged set, whose new epoch voids earlier proposals that got no answer.
	Renew bool
}

func (h *AlterSyncStateSetRequest) fields(v *fieldVisitor) {
	v.str("brokerName", &h.BrokerName)
	v.i64("masterBrokerId", &h.MasterBrokerID)
	v.i32("masterEpoch", &h.MasterEpoch)
	v.optBool("renew", &h.Renew, false)
}

// AlterSyncStateSetResponse answers 1001.
type AlterSyncStateSetResponse struct{ NewSyncStateSetEpoch int32 }

func (h *AlterSyncStateSetResponse) fields(v *fieldVisitor) {
	v.i32("newSyncStateSetEpoch", &h.NewSyncStateSetEpoch)
}

// CleanBrokerDataRequest is the header of 1011 CLEAN_BROKER_DATA.
type CleanBrokerDataRequest struct {
	ReplicaGroup
	BrokerIDs         string // "1;2"; empty: the whole group
	CleanLivingBroker bool
}

func (h *CleanBrokerDataRequest) fields(v *fieldVisitor) {
	h.ReplicaGroup.fields(v)
	v.optStr("brokerControllerIdsToClean", &h.BrokerIDs)
	v.optBool("isCleanLivingBroker", &h.CleanLivingBroker, false)
}

// ReplicaHeartbeatRequest is the header of a 904 BROKER_HEARTBEAT to a controller.
type ReplicaHeartbeatRequest struct {
	ReplicaGroup
	BrokerAddr               string
	BrokerID                 int64 // -1: not given
	Epoch                    int32 // of the end of the log; -1: not given
	MaxOffset, ConfirmOffset int64 // -1: not given
	TimeoutMillis            int64 // 0: not given
	ElectionPriority         int32 // the smallest wins
	// MayLack, a field of Gantry's own, says that a crash may have taken confirmed
	// messages from the log.
	MayLack bool
	// CannotWrite, also Gantry's own, says that the disk is full, has failed or hangs.
	CannotWrite bool
	// InheritsSet, also Gantry's own, says that the broker, when elected, removes dead
	// members from the in-sync set by itself, so the election can leave the set as it is.
	InheritsSet bool
	// Learner, also Gantry's own, says that the broker never joins the in-sync set.
	Learner bool
	// MinOffset, also Gantry's own, is where the log begins; -1: not given.
	MinOffset int64
	// AllAck, also Gantry's own, is the broker's allAckInSyncStateSet.
	AllAck bool
}

func (h *ReplicaHeartbeatRequest) fields(v *fieldVisitor) {
	h.ReplicaGroup.fields(v)
	v.str("brokerAddr", &h.BrokerAddr)
	v.optI64("brokerId", &h.BrokerID, -1)
	v.optI32("epoch", &h.Epoch, -1)
	v.optI64("maxOffset", &h.MaxOffset, -1)
	v.optI64("confirmOffset", &h.ConfirmOffset, -1)
	v.optI64("heartbeatTimeoutMills", &h.TimeoutMillis, 0) // upstream's spelling
	v.optI32("electionPriority", &h.ElectionPriority, math.MaxInt32)
	v.optBool("mayLack", &h.MayLack, false)
	v.optBool("cannotWrite", &h.CannotWrite, false)
	v.optBool("inheritsSet", &h.InheritsSet, false)
	v.optBool("learner", &h.Learner, false)
	v.optI64("minOffset", &h.MinOffset, -1)
	v.optBool("allAck", &h.AllAck, false)
}

// HAInfo is the header of 906 EXCHANGE_BROKER_HA_INFO and of its answer. A request
// without MasterHAAddress asks a master for the three fields.
type HAInfo struct {
	MasterHAAddress, MasterAddress string
	MasterFlushOffset              int64 // -1 is absent
}

func (h *HAInfo) fields(v *fieldVisitor) {
	v.optStr("masterHaAddress", &h.MasterHAAddress)
	v.optStr("masterAddress", &h.MasterAddress)
	v.optI64("masterFlushOffset", &h.MasterFlushOffset, -1)
}
