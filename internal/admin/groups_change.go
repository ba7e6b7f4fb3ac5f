package admin

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// UpdateGroup creates or replaces a group on the broker at addr. The attributes of g are
// changes, as for UpdateTopic.
func (a *Admin) UpdateGroup(ctx context.Context, addr string, g remoting.GroupConfig) error {
	return a.Do(ctx, addr, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(&g))
}

// DeleteGroupAt deletes a group from the broker at addr.
func (a *Admin) DeleteGroupAt(ctx context.Context, addr, group string, withOffsets bool) error {
	return a.Do(ctx, addr, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: group, CleanOffset: withOffsets}, nil)
}

// DeleteGroupTopics deletes the retries and dead letters of a group from the brokers of one cluster.
func (a *Admin) DeleteGroupTopics(ctx context.Context, cluster []Broker, group string) error {
	return errors.Join(a.DeleteTopic(ctx, cluster, metadata.RetryTopic(group)), a.DeleteTopic(ctx, cluster, metadata.DLQTopic(group)))
}

// A RetryPolicy has the delays of a group's retries, in ms.
type RetryPolicy struct {
	Type                   string `json:"type"`
	ExponentialRetryPolicy *struct {
		Initial    int64 `json:"initial"`
		Max        int64 `json:"max"`
		Multiplier int64 `json:"multiplier"`
	} `json:"exponentialRetryPolicy,omitempty"`
	CustomizedRetryPolicy *struct {
		Next []int64 `json:"next"`
	} `json:"customizedRetryPolicy,omitempty"`
}

// ParseRetryPolicy reads a policy. With an error it returns the default, as far as text has not replaced it.
func ParseRetryPolicy(text []byte) (RetryPolicy, error) {
	p := RetryPolicy{Type: "CUSTOMIZED"}
	err := json.Unmarshal(text, &p)
	if err == nil && p.Type != "CUSTOMIZED" && p.Type != "EXPONENTIAL" {
		err = phrase.Errorf("its type is neither CUSTOMIZED nor EXPONENTIAL")
	}
	return p, err
}
