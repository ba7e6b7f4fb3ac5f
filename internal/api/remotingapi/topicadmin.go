package remotingapi

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// createTopic answers 17 UPDATE_AND_CREATE_TOPIC.
func (a *API) createTopic(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.CreateTopicRequest) (*remoting.Command, error) {
	t, err := requestedTopic(h)
	if err != nil {
		return nil, err
	}
	return handler.Success(), a.updateTopics(ctx, c, cmd, h.Force, t)
}

func requestedTopic(h *remoting.CreateTopicRequest) (remoting.TopicConfig, error) {
	attributes, err := metadata.ParseAttributes(h.Attributes)
	if err != nil {
		return remoting.TopicConfig{}, remoting.Errorf(remoting.CodeInvalidParameter, "%v", err)
	}
	return remoting.TopicConfig{
		TopicName: h.Topic, ReadQueueNums: h.ReadQueueNums, WriteQueueNums: h.WriteQueueNums, Perm: h.Perm,
		TopicFilterType: h.TopicFilterType, TopicSysFlag: h.TopicSysFlag, Order: h.Order, Attributes: attributes,
	}, nil
}

// createTopics answers 18 UPDATE_AND_CREATE_TOPIC_LIST.
func (a *API) createTopics(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var body remoting.TopicConfigList
	if err := remoting.DecodeBody(cmd.Body, &body); err != nil {
		return nil, err
	}
	return handler.Success(), a.updateTopics(ctx, c, cmd, false, body.Topics...)
}

// updateTopics needs the permission to delete a topic whose retention it shortens, as a purge does.
func (a *API) updateTopics(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, force bool, topics ...remoting.TopicConfig) error {
	for _, t := range topics {
		if !force && !isDeliberate(cmd) {
			if err := a.Ops.Changes().CheckTopicOrder(t); err != nil {
				return err
			}
		}
		current, exists := a.Topics.Get(t.TopicName)
		if !exists || !lifetime.Shortens(current, t.Attributes, a.Store.Tuning().Reserved) {
			continue
		}
		if err := a.Access.CheckAlso(c, cmd, access.Topic(t.TopicName, access.Delete)); err != nil {
			return err
		}
	}
	update := a.Ops.Changes().UpdateTopics
	if force {
		update = a.Ops.Changes().ForceTopics
	}
	began := time.Now()
	err := update(ctx, topics...)
	a.Counters.TopicsUpdated(len(topics) == 1 && a.Topics.IsSystem(topics[0].TopicName), time.Since(began), err)
	return err
}

// deleteTopic answers 215 DELETE_TOPIC_IN_BROKER.
func (a *API) deleteTopic(ctx context.Context, h *remoting.TopicRequest) (*remoting.Command, error) {
	return handler.Success(), a.Ops.Changes().DeleteTopic(ctx, h.Topic)
}

// deleteTopics answers 5002 DELETE_TOPIC_IN_BROKER_LIST.
func (a *API) deleteTopics(ctx context.Context, body *remoting.DeleteTopicList) (*remoting.Command, error) {
	return handler.Success(), a.Ops.Changes().DeleteTopic(ctx, body.Topics...)
}

// maxPage is the size in bytes above which the list of topics or groups is split
// into pages, if the client supports pages. A frame holds little more.
const maxPage = 8 << 20

// page returns up to most entries from index from on, sorted by name. It starts over
// if the request names another version. A single remaining entry is included,
// because Java's client would not ask for it.
func page[T any](all map[string]T, asked string, version remoting.DataVersion, from, most int32) map[string]T {
	var v remoting.DataVersion
	if err := remoting.DecodeBody([]byte(asked), &v); err != nil || v != version || from < 0 {
		from = 0
	}
	names := slices.Sorted(maps.Keys(all))
	names = names[min(int(from), len(names)):]
	if int(most) < len(names)-1 {
		names = names[:most]
	}
	part := make(map[string]T, len(names))
	for _, name := range names {
		part[name] = all[name]
	}
	return part
}

// allTopics answers 21 GET_ALL_TOPIC_CONFIG, with one page that has them all
// unless that is too long.
func (a *API) allTopics(_ context.Context, h *remoting.AllTopicConfigRequest) (*remoting.Command, error) {
	table := a.Topics.Table()
	a.Static.AddDetails(&table)
	total := int32(len(table.Topics))
	resp := handler.BodyResponse(&table)
	if h.MaxTopicNum > 0 && len(resp.Body) > maxPage {
		table.Topics = page(table.Topics, h.DataVersion, table.DataVersion, h.TopicSeq, h.MaxTopicNum)
		resp = handler.BodyResponse(&table)
	}
	resp.SetHeader(&remoting.AllTopicConfigResponse{TotalTopicNum: total})
	return resp, nil
}

// topicConfig answers 351 GET_TOPIC_CONFIG.
func (a *API) topicConfig(_ context.Context, _ *remoting.Conn, cmd *remoting.Command, h *remoting.GetTopicConfigRequest) (*remoting.Command, error) {
	t, err := a.Ops.Changes().Topic(h.Topic)
	if m := a.Static.Get(h.Topic); m != nil && h.Lo && err == nil {
		return handler.BodyResponse(&remoting.TopicConfigAndMapping{TopicConfig: *t, Mapping: m.Encode()}), nil
	}
	resp, err := bodyOrError(t, err)
	if err == nil && wantsOwn(cmd) {
		resp.Ext.Set(ownfield.KeepsSendOrder, strconv.FormatBool(a.takesRuns(h.Topic)))
	}
	return resp, err
}

// systemTopics answers 305 GET_SYSTEM_TOPIC_LIST_FROM_BROKER.
func (a *API) systemTopics(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return handler.BodyResponse(&remoting.TopicList{TopicList: a.Topics.System()}), nil
}

// updateGroup answers 200 UPDATE_AND_CREATE_SUBSCRIPTIONGROUP.
func (a *API) updateGroup(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var g remoting.GroupConfig
	if err := remoting.DecodeBody(cmd.Body, &g); err != nil {
		return nil, err
	}
	if present, exists := a.Groups.Get(g.GroupName); exists && !isDeliberate(cmd) {
		if err := keepUnnamed(cmd.Body, *present, &g); err != nil {
			return nil, err
		}
	}
	return handler.Success(), a.timedGroupUpdate(cmd, g)
}

// updateGroups answers 225 UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST.
func (a *API) updateGroups(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var body remoting.GroupConfigList
	if err := remoting.DecodeBody(cmd.Body, &body); err != nil {
		return nil, err
	}
	return handler.Success(), a.timedGroupUpdate(cmd, body.Groups...)
}

func (a *API) timedGroupUpdate(cmd *remoting.Command, groups ...remoting.GroupConfig) error {
	if !isDeliberate(cmd) {
		for _, g := range groups {
			if err := a.Ops.Changes().CheckGroupOrder(g); err != nil {
				return err
			}
		}
	}
	began := time.Now()
	err := a.Ops.Changes().UpdateGroups(groups...)
	a.Counters.GroupsUpdated(time.Since(began), err)
	return err
}

// allGroups answers 201 GET_ALL_SUBSCRIPTIONGROUP_CONFIG, as allTopics does.
func (a *API) allGroups(_ context.Context, h *remoting.AllGroupConfigRequest) (*remoting.Command, error) {
	table := a.Groups.Table()
	total := int32(len(table.Groups))
	resp := handler.BodyResponse(&table)
	if h.MaxGroupNum > 0 && len(resp.Body) > maxPage {
		table.Groups = page(table.Groups, h.DataVersion, table.DataVersion, h.GroupSeq, h.MaxGroupNum)
		resp = handler.BodyResponse(&table)
	}
	resp.SetHeader(&remoting.AllGroupConfigResponse{TotalGroupNum: total})
	return resp, nil
}

// groupConfig answers 352 GET_SUBSCRIPTIONGROUP_CONFIG.
func (a *API) groupConfig(_ context.Context, h *remoting.GroupRequest) (*remoting.Command, error) {
	return bodyOrError(a.Ops.Changes().Group(h.Group))
}

// groupForbidden answers 353 UPDATE_AND_GET_GROUP_FORBIDDEN.
func (a *API) groupForbidden(_ context.Context, h *remoting.GroupForbiddenRequest) (*remoting.Command, error) {
	if h.Readable != "" {
		readable, err := strconv.ParseBool(h.Readable)
		if err != nil {
			return nil, remoting.Errorf(remoting.CodeInvalidParameter, "readable is %.40q, not true or false", h.Readable)
		}
		if err := a.Ops.Changes().SetReadable(h.Group, h.Topic, readable); err != nil {
			return nil, err
		}
	}
	return handler.BodyResponse(&remoting.GroupForbidden{Group: h.Group, Topic: h.Topic, Readable: a.Ops.Changes().Readable(h.Group, h.Topic)}), nil
}

// deleteGroup answers 207 DELETE_SUBSCRIPTIONGROUP.
func (a *API) deleteGroup(_ context.Context, h *remoting.DeleteGroupRequest) (*remoting.Command, error) {
	return handler.Success(), a.Ops.Changes().DeleteGroup(h.GroupName, h.CleanOffset)
}

// deleteGroups answers 5003 DELETE_SUBSCRIPTION_GROUP_LIST.
func (a *API) deleteGroups(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var body remoting.DeleteGroupList
	if err := remoting.DecodeBody(cmd.Body, &body); err != nil {
		return nil, err
	}
	if cmd.Ext.Value(ownfield.OnlyUnused) == "true" {
		if err := a.Ops.CheckUnused(body.Groups); err != nil {
			return nil, err
		}
	}
	return handler.Success(), a.Ops.Changes().DeleteGroups(body.Groups, body.CleanOffset)
}
