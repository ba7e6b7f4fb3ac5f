package remotingapi

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// noOps answers mqadmin's requests about features that this store does not have, as
// RocketMQ answers them while the feature is off. It checks them and changes no behaviour.
type noOps struct {
	log *slog.Logger

	mu         sync.Mutex
	coldLimits map[string]int64 // bytes by group; in memory only, as in RocketMQ
}

const maxColdLimits = 10_000

func handleNoOps(handle func(remoting.Handler, ...int32), log *slog.Logger) {
	n := &noOps{log: log, coldLimits: make(map[string]int64)}
	for code, answer := range map[int32]func(*remoting.Command) (*remoting.Command, error){
		remoting.ReqUpdateColdDataConfig:   n.setColdLimits,
		remoting.ReqRemoveColdDataConfig:   n.removeColdLimit,
		remoting.ReqGetColdDataInfo:        n.coldData,
		remoting.ReqSetCommitLogReadMode:   n.setReadMode,
		remoting.ReqResetMasterFlushOffset: n.resetMasterFlushOffset,
		remoting.ReqCheckRocksDBProgress:   n.checkRocksDB,
		remoting.ReqSwitchTimerEngine:      switchTimerEngine,
	} {
		handle(func(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
			return answer(cmd)
		}, code)
	}
}

func (n *noOps) noEffect(cmd *remoting.Command, why string) {
	n.log.Info("request has no effect", "request", remoting.RequestName(cmd.Code), "why", why)
}

// setColdLimits answers 2001 UPDATE_COLD_DATA_FLOW_CTR_CONFIG.
func (n *noOps) setColdLimits(cmd *remoting.Command) (*remoting.Command, error) {
	fields, err := remoting.ParseProperties(cmd.Body)
	if err != nil {
		return nil, malformed.In("body", remoting.Errorf(remoting.CodeSystemError, "the body is not group=threshold: %v", err))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	limits := maps.Clone(n.coldLimits)
	for _, f := range fields {
		limit, err := strconv.ParseUint(strings.TrimSpace(f.Value), 10, 63)
		if err != nil || metadata.ValidGroup(f.Name) != nil {
			return nil, remoting.Errorf(remoting.CodeInvalidParameter, "%.64q=%.32q is not a group and a number of bytes", f.Name, f.Value)
		}
		if limits[f.Name] = int64(limit); len(limits) > maxColdLimits {
			return nil, remoting.Errorf(remoting.CodeSystemError, "at most %d groups can have a threshold", maxColdLimits)
		}
	}
	n.coldLimits = limits
	n.noEffect(cmd, "reads of cold data are not limited")
	return handler.Success(), nil
}

// removeColdLimit answers 2002 REMOVE_COLD_DATA_FLOW_CTR_CONFIG.
func (n *noOps) removeColdLimit(cmd *remoting.Command) (*remoting.Command, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.coldLimits, string(cmd.Body))
	return handler.Success(), nil
}

// coldData answers 2003 GET_COLD_DATA_FLOW_CTR_INFO, with RocketMQ's default thresholds.
func (n *noOps) coldData(*remoting.Command) (*remoting.Command, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	limits, err := json.Marshal(n.coldLimits)
	return handler.BytesResponse(fmt.Appendf(nil, `{"runtimeTable":{},"configTable":%s,"cgColdReadThreshold":%d,"globalColdReadThreshold":%d,"globalAcc":0}`, limits, 3<<20, 100<<20)), err
}

// setReadMode answers 2004 SET_COMMITLOG_READ_MODE.
func (n *noOps) setReadMode(cmd *remoting.Command) (*remoting.Command, error) {
	mode, _ := cmd.Ext.Get("READ_AHEAD_MODE")
	if mode != "0" && mode != "1" {
		return nil, remoting.Errorf(remoting.CodeInvalidParameter, "READ_AHEAD_MODE is %.16q, not 0 (normal) or 1 (random)", mode)
	}
	n.noEffect(cmd, "the read-ahead of the commit log cannot be changed")
	return remoting.NewResponse(remoting.CodeSuccess, "set commitlog readahead mode success, mode: "+mode), nil
}

// resetMasterFlushOffset answers 908 RESET_MASTER_FLUSH_OFFSET.
func (n *noOps) resetMasterFlushOffset(cmd *remoting.Command) (*remoting.Command, error) {
	offset, _ := cmd.Ext.Get("masterFlushOffset")
	if _, err := strconv.ParseInt(offset, 10, 64); err != nil {
		return nil, remoting.Errorf(remoting.CodeSystemError, "masterFlushOffset is %.32q, not a number", offset)
	}
	n.noEffect(cmd, "a slave keeps no flush offset of its master")
	return handler.Success(), nil
}

// checkRocksDB answers 354 CHECK_ROCKSDB_CQ_WRITE_PROGRESS. Status 2 refers mqadmin's user to the log.
func (n *noOps) checkRocksDB(cmd *remoting.Command) (*remoting.Command, error) {
	n.noEffect(cmd, "no consume queue is kept in RocksDB")
	return handler.BytesResponse([]byte(`{"checkStatus":2}`)), nil
}

// switchTimerEngine answers 5001 SWITCH_TIMER_ENGINE.
func switchTimerEngine(cmd *remoting.Command) (*remoting.Command, error) {
	if engine, _ := cmd.Ext.Get("E_T"); engine != "F" {
		return nil, remoting.Errorf(remoting.CodeInvalidParameter, "timer engine %.16q is not available; this broker has only F, the time wheel in files", engine)
	}
	return remoting.NewResponse(remoting.CodeSuccess, "switch timer engine success"), nil
}
