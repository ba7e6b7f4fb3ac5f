package broker

import (
	"context"
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// exchangeHAInfo answers 906 EXCHANGE_BROKER_HA_INFO: a returning master announces itself,
// or a slave asks for the addresses of its master.
func (b *Broker) exchangeHAInfo(_ context.Context, h *remoting.HAInfo) (*remoting.Command, error) {
	if h.MasterHAAddress != "" {
		b.replica.SetMaster(h.MasterAddress)
	} else if b.replica.Role().Master {
		flushed := int64(b.store.Replication().Flushed())
		return handler.HeaderResponse(&remoting.HAInfo{MasterHAAddress: b.haAddr(), MasterAddress: b.addr, MasterFlushOffset: flushed}), nil
	}
	return handler.Success(), nil
}

// haStatus answers 907 GET_BROKER_HA_STATUS.
func (b *Broker) haStatus(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return handler.BodyResponse(new(b.replica.Status().HAStatus)), nil
}

// epochCache answers 1007 GET_BROKER_EPOCH_CACHE.
func (b *Broker) epochCache(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	cfg := b.config()
	if !cfg.EnableControllerMode {
		return nil, remoting.Errorf(remoting.CodeSystemError, "this request only for controllerMode ")
	}
	_, end := b.store.Range()
	body := remoting.EpochCache{
		ClusterName: cfg.ClusterName, BrokerName: cfg.BrokerName, BrokerID: routeID(b.replica.Role()),
		MaxOffset: int64(end), Epochs: []remoting.EpochEntry{},
	}
	for i, e := range b.replica.Epochs() {
		if i > 0 {
			body.Epochs[i-1].EndOffset = int64(e.Start)
		}
		body.Epochs = append(body.Epochs, remoting.EpochEntry{Epoch: e.Number, StartOffset: int64(e.Start), EndOffset: math.MaxInt64})
	}
	return handler.BodyResponse(&body), nil
}

var (
	descReplicaMaster   = prometheus.NewDesc("gantry_replica_master", "1 on the master of a group.", nil, nil)
	descReplicaStopped  = prometheus.NewDesc("gantry_replica_stopped", "1 on a slave without a stream, and on a master with fewer slaves than it needs or had.", nil, nil)
	descReplicaLag      = prometheus.NewDesc("gantry_replica_lag_bytes", "Bytes of the log that this slave, or this master's slowest slave, is behind.", nil, nil)
	descReplicaInSync   = prometheus.NewDesc("gantry_replica_in_sync_slaves", "Connected slaves that are in sync.", nil, nil)
	descReplicaRefused  = prometheus.NewDesc("gantry_replica_refused_total", "Refused connections to the replication port.", nil, nil)
	descReplicaSetAside = prometheus.NewDesc("gantry_replica_diverged_bytes_total", "Bytes of the log that were moved to diverged/.", nil, nil)
)

func (c collector) replication() {
	st := c.b.replica.Status()
	c.plain(descReplicaMaster, prometheus.GaugeValue, oneIf(st.Master))
	c.plain(descReplicaStopped, prometheus.GaugeValue, oneIf(st.Stopped))
	c.plain(descReplicaLag, prometheus.GaugeValue, float64(st.Lag))
	c.plain(descReplicaInSync, prometheus.GaugeValue, float64(st.InSyncSlaveNums))
	c.plain(descReplicaRefused, prometheus.CounterValue, float64(st.Refused))
	c.plain(descReplicaSetAside, prometheus.CounterValue, float64(st.SetAside))
}
