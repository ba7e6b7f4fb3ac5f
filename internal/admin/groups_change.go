package admin

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// UpdateGroup creates or replaces a group on the broker at addr. The attributes of g are
// changes, as for UpdateTopic.
func (a *Admin) UpdateGroup(ctx context.Context, addr string, g remoting.GroupConfig) error {
	req := NewUpdate(remoting.ReqUpdateAndCreateSubscriptionGroup, nil)
	req.Body = remoting.EncodeBody(&g)
	_, err := a.Invoke(ctx, addr, req)
	return err
}

// UpdateGroups is UpdateGroup in one request. The broker stops at the first group that it rejects.
func (a *Admin) UpdateGroups(ctx context.Context, addr string, groups []remoting.GroupConfig) error {
	return a.updateList(ctx, addr, remoting.ReqUpdateSubscriptionGroupList, &remoting.GroupConfigList{Groups: groups})
}

// DeleteGroupAt deletes a group from the broker at addr.
func (a *Admin) DeleteGroupAt(ctx context.Context, addr, group string, withOffsets bool) error {
	return a.Do(ctx, addr, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: group, CleanOffset: withOffsets}, nil)
}

// DeleteGroupTopics deletes the retries and dead letters of a group from the brokers of one cluster.
func (a *Admin) DeleteGroupTopics(ctx context.Context, cluster []Broker, group string) error {
	return errors.Join(a.DeleteTopic(ctx, cluster, metadata.RetryTopic(group)), a.DeleteTopic(ctx, cluster, metadata.DLQTopic(group)))
}
