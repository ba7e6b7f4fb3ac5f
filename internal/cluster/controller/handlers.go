package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/remoting"
)

// RequestCodes returns the codes of the requests that a controller serves.
func RequestCodes() []int32 { return new(Server).handlers().Codes() }

func (s *Server) handlers() *remoting.Mux {
	m := remoting.NewMux()
	// Every controller serves these requests.
	m.Handle(s.metadata, remoting.ReqGetControllerMetadata)
	m.Handle(handler.WithRequest(s.heartbeat), remoting.ReqBrokerHeartbeat)
	m.Handle(s.getConfig, remoting.ReqGetControllerConfig)
	m.Handle(s.updateConfig, remoting.ReqUpdateControllerConfig)
	m.Handle(s.fromPeer, ownreq.ControllerRaft.Code)
	m.Handle(ownreq.Serve(ownreq.GetSites, s.siteView))
	m.Handle(ownreq.Serve(ownreq.GetClusterRecord, s.machineView))
	// Only the leader serves these requests.
	m.Handle(handler.WithHeader(s.nextID), remoting.ReqGetNextBrokerID)
	m.Handle(handler.WithHeader(s.applyID), remoting.ReqApplyBrokerID)
	m.Handle(handler.WithHeader(s.register), remoting.ReqRegisterReplica)
	m.Handle(handler.WithHeader(s.elect), remoting.ReqElectMaster)
	m.Handle(handler.WithHeader(s.replicaInfo), remoting.ReqGetReplicaInfo)
	m.Handle(handler.WithHeader(s.clean), remoting.ReqCleanBrokerData)
	m.Handle(s.alterSet, remoting.ReqAlterSyncStateSet)
	m.Handle(s.syncStateData, remoting.ReqGetSyncStateData)
	m.Handle(ownreq.Serve(ownreq.SwitchSite, s.switchSite))
	m.Handle(ownreq.Serve(ownreq.PromoteSite, s.promoteSite))
	m.Handle(ownreq.Serve(ownreq.JoinCluster, s.admitMachine))
	m.Handle(ownreq.Serve(ownreq.RetireMachine, s.retireMachine))
	m.Handle(ownreq.Serve(ownreq.BalanceSites, s.balanceSites))
	m.Handle(ownreq.Serve(ownreq.AssignSite, s.assignSite))
	m.Handle(ownreq.Serve(ownreq.EvacuateGroup, s.evacuateGroup))
	return m
}

func response(h remoting.Header, body remoting.Body) *remoting.Command {
	resp := handler.BodyResponse(body)
	resp.SetHeader(h)
	return resp
}

func (s *Server) metadata(_ context.Context, c *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	opts, leader := s.options.Load(), s.Leader()
	h := remoting.ControllerMetadataResponse{Group: opts.Group, LeaderID: leader, IsLeader: leader != "" && leader == s.Seat()}
	for _, p := range s.peers() {
		addr := cmp.Or(p.addr, c.LocalAddr().String())
		h.Peers += p.id + ":" + addr + ";"
		if p.id == leader {
			h.LeaderAddress = addr
		}
	}
	return release.Tell(req, handler.HeaderResponse(&h)), nil
}

func (s *Server) heartbeat(_ context.Context, c *remoting.Conn, req *remoting.Command, h *remoting.ReplicaHeartbeatRequest) (*remoting.Command, error) {
	// The next election uses this epoch plus one, so reject an epoch that could overflow.
	if h.BrokerID < 0 || h.Epoch > math.MaxInt32/2 {
		return nil, remoting.Errorf(remoting.CodeInvalidRequest, "a heartbeat with brokerId %d and epoch %d", h.BrokerID, h.Epoch)
	}
	if err := checkNames(h.ClusterName, h.BrokerName, h.BrokerAddr); err != nil {
		return nil, err
	}
	h.ClusterName, h.BrokerName, h.BrokerAddr = strings.Clone(h.ClusterName), strings.Clone(h.BrokerName), strings.Clone(h.BrokerAddr)
	var back *remoting.Conn
	if req.Language == remoting.LanguageGo {
		back = c
	}
	s.beats.record(*h, c.ID(), c.Context().Done(), back)
	return handler.Success(), nil
}

func (s *Server) fromPeer(ctx context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	if s.machine != nil {
		s.machine.noteInformant(strings.Clone(req.Ext.Value(ownfield.RecordAt)))
	}
	if err := s.checkMayUseRaft(); err != nil {
		return nil, err
	}
	body, err := s.node().Receive(ctx, req.Body)
	return ownreq.Respond(ownreq.ControllerRaft, body, err)
}

func (s *Server) nextID(ctx context.Context, h *remoting.ReplicaGroup) (*remoting.Command, error) {
	state, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	g := groupIn(state, h.BrokerName)
	if err := g.checkCluster(h.ClusterName); err != nil {
		return nil, err
	}
	return handler.HeaderResponse(&remoting.NextBrokerIDResponse{ReplicaGroup: *h, NextBrokerID: g.LastID + 1}), nil
}

func (s *Server) applyID(ctx context.Context, h *remoting.ApplyBrokerIDRequest) (*remoting.Command, error) {
	if _, err := s.updateGroup(ctx, h.BrokerName, func(g *group) error { return g.applyID(h, s.beats) }); err != nil {
		return nil, err
	}
	return handler.HeaderResponse(&h.ReplicaGroup), nil
}

func (s *Server) register(ctx context.Context, h *remoting.RegisterReplicaRequest) (*remoting.Command, error) {
	g, err := s.updateGroup(ctx, h.BrokerName, func(g *group) error {
		if err := g.checkStaysStandby(h, s.latestRecord(s.node().Local())); err != nil {
			return err
		}
		return g.register(h, s.beats)
	})
	if err != nil {
		return nil, err
	}
	resp := response(&h.ReplicaGroup, g.syncStateSet())
	if s.election(g).masterAlive() {
		resp.Ext = append(resp.Ext, remoting.EncodeHeader(g.masterInfo())...)
	}
	return resp, nil
}

func (s *Server) elect(ctx context.Context, h *remoting.ElectMasterRequest) (*remoting.Command, error) {
	elect := func(g *group) error { return s.election(g).request(h.BrokerID, h.DesignateElect) }
	var reason string
	if h.YieldEpoch != 0 {
		reason = "the master is stopping, and has asked for a switchover"
		successors, err := parseIDs(h.Successors)
		if err != nil {
			return nil, remoting.Errorf(remoting.CodeInvalidRequest, "successors is %v", err)
		}
		elect = func(g *group) error { return s.election(g).succeed(h.YieldEpoch, successors) }
	} else if h.DesignateElect {
		if refusal := s.pauseMaster(ctx, h.BrokerName, h.BrokerID); refusal != nil {
			elect = func(*group) error { return refusal }
		}
	}
	g, err := s.updateGroupBecause(ctx, h.BrokerName, reason, elect)
	if err != nil && !errors.Is(err, errMasterAlive) {
		return nil, err
	}
	members := remoting.BrokerMemberGroup{Cluster: g.Cluster, BrokerName: g.Name, BrokerAddrs: make(map[int64]string)}
	for id, r := range g.Replicas {
		members.BrokerAddrs[id] = r.Addr
	}
	// The ids stand in quotes, unlike RocketMQ's. Java 5.4.0 fails on a bare id in a member that it skips,
	// and both mqadmin and a broker skip one of the two copies of the group.
	resp := handler.HeaderResponse(g.masterInfo())
	resp.Body = remoting.EncodeBody(&remoting.ElectMasterResult{Group: members, SyncStateSet: g.Set})
	if err != nil {
		resp.Code, resp.Remark = remoting.CodeMasterStillExist, err.Error()
	}
	return resp, nil
}

func (s *Server) replicaInfo(ctx context.Context, h *remoting.BrokerNameRequest) (*remoting.Command, error) {
	state, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	g := groupIn(state, h.BrokerName)
	if !g.exists() {
		return nil, g.unknown(remoting.CodeBrokerMetadataNotExist)
	}
	resp := response(g.masterInfo(), g.syncStateSet())
	resp.Ext.Set("masterEpoch", strconv.Itoa(int(g.Epoch))) // Java brokers need it even when it is 0
	if g.LosslessSince > 0 {
		resp.Ext.Set(ownfield.LosslessSince, strconv.Itoa(int(g.LosslessSince)))
	}
	if g.hasSites() {
		layout, _ := json.Marshal(s.election(g).layoutForClaims()) // strings and numbers always encode
		resp.Ext.Set(ownfield.Sites, string(layout))
	}
	return resp, nil
}

func (s *Server) alterSet(ctx context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	var h remoting.AlterSyncStateSetRequest
	var wanted remoting.SyncStateSet
	if err := cmp.Or(remoting.DecodeHeader(req.Ext, &h), remoting.DecodeBody(req.Body, &wanted)); err != nil {
		return nil, err
	}
	g, err := s.updateGroup(ctx, h.BrokerName, func(g *group) error { return g.alterSet(&h, wanted, s.beats) })
	if err != nil {
		return nil, err
	}
	return response(&remoting.AlterSyncStateSetResponse{NewSyncStateSetEpoch: g.SetEpoch}, g.syncStateSet()), nil
}

func (s *Server) clean(ctx context.Context, h *remoting.CleanBrokerDataRequest) (*remoting.Command, error) {
	ids, err := parseIDs(h.BrokerIDs)
	if err != nil {
		return nil, remoting.Errorf(remoting.CodeInvalidCleanBrokerMetadata, "brokerControllerIdsToClean is %v", err)
	}
	_, err = s.updateGroup(ctx, h.BrokerName, func(g *group) error { return g.clean(ids, h.CleanLivingBroker, s.beats) })
	return handler.Success(), err
}

// parseIDs reads a list of broker ids, which may be empty.
func parseIDs(list string) (ids []int64, err error) {
	if list = strings.TrimSpace(list); list == "" {
		return nil, nil
	}
	for text := range strings.SplitSeq(strings.TrimSuffix(list, ";"), ";") {
		id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%.100q: want ids such as 1;2", list)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func (s *Server) syncStateData(ctx context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	var names []string
	isTooLong := len(req.Body) > maxGroups*maxNameLen
	if isTooLong || (len(req.Body) > 0 && json.Unmarshal(req.Body, &names) != nil) {
		return nil, remoting.Errorf(remoting.CodeInvalidRequest, "the body is not a list of broker names")
	}
	state, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	data := remoting.SyncStateData{Groups: make(map[string]remoting.ReplicasInfo)}
	for _, name := range names {
		if g, ok := state.Values[name]; ok {
			data.Groups[name] = s.describe(&g)
		}
	}
	return handler.BodyResponse(&data), nil
}

func (s *Server) describe(g *group) remoting.ReplicasInfo {
	info := remoting.ReplicasInfo{MasterInfo: *g.masterInfo()}
	for _, id := range g.ids() {
		r := remoting.ReplicaIdentity{BrokerName: g.Name, BrokerID: id, BrokerAddress: g.Replicas[id].Addr, Alive: s.beats.alive(g.brokerKey(id))}
		if slices.Contains(g.Set, id) {
			info.InSync = append(info.InSync, r)
		} else {
			info.NotInSync = append(info.NotInSync, r)
		}
	}
	return info
}
