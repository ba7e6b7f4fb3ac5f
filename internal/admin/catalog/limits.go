package catalog

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/summarywire"
	"github.com/gantrymq/gantry/remoting"
)

// A ClusterLimit is what the limits of single brokers add up to.
type ClusterLimit struct {
	Setting string `json:"setting"`
	Total   int64  `json:"totalPerSecond"` // of the brokers that have the limit
	Brokers int    `json:"brokers"`        // that have the limit
	Others  int    `json:"unlimitedBrokers"`
	unit    string
}

func (l ClusterLimit) String() string {
	brokers := "1 broker allows"
	if l.Brokers > 1 {
		brokers = fmt.Sprint(l.Brokers, " brokers allow")
	}
	text := fmt.Sprintf("The %s holds for each broker: %s %d %s a second", l.Setting, brokers, l.Total, l.unit)
	if l.Others > 0 {
		return fmt.Sprintf("%s, and %d more any number.", text, l.Others)
	}
	return text + " in the cluster."
}

// ClusterLimits sums up each rate that some of the copies limit.
func ClusterLimits[T Config](copies []Copy[T]) []ClusterLimit {
	all := []ClusterLimit{}
	for _, p := range KindOf[T]().Properties {
		if p.unit == "" {
			continue
		}
		sum := ClusterLimit{Setting: p.Word, unit: p.unit}
		for _, c := range Existing(copies) {
			if n, err := strconv.ParseInt(p.Stored(c.Config), 10, 64); err == nil {
				sum.Total, sum.Brokers = sum.Total+n, sum.Brokers+1
			} else {
				sum.Others++
			}
		}
		if sum.Brokers > 0 {
			all = append(all, sum)
		}
	}
	return all
}

// planLimits rejects a plan that gives a limit to a Java broker. If the plan sets a rate, it notes
// what that makes together with the cluster's other copies.
func (k planner[T]) planLimits(ctx context.Context, a *admin.Admin, p *Plan[T]) error {
	var copies []Copy[T]
	setsRate := false
	for _, s := range p.Steps {
		changes := attributesOf(s.Request)
		rated := slices.ContainsFunc(k.Properties, func(r *Property[T]) bool { return r.unit != "" && changes["+"+r.Attribute] != "" })
		copies, setsRate = append(copies, Copy[T]{s.Broker, s.After, true}), setsRate || rated
		if !rated && changes["+"+metadata.AttrConsumePaused] == "" {
			continue
		}
		// If the settings cannot be read, the broker itself rejects the attribute or is found to drop it.
		if config, err := a.Config(ctx, s.Broker.Addr, remoting.ReqGetBrokerConfig); err == nil && !admin.IsGantry(config) {
			return fmt.Errorf("broker %s is RocketMQ, which has neither rates nor a pause, so nothing was changed; name the other brokers with --broker", s.Broker.Name)
		}
	}
	if !setsRate {
		return nil
	}
	others, err := k.Copies(ctx, a.Everywhere(), k.name(&copies[0].Config))
	if err != nil {
		p.note(phrase.Of("the limit holds for each broker; its sum is unknown, because not every broker has responded"))
		return nil
	}
	for _, c := range others {
		if c.Broker.Cluster == copies[0].Broker.Cluster && !slices.ContainsFunc(p.Steps, func(s Revision[T]) bool { return s.Broker.Name == c.Broker.Name }) {
			copies = append(copies, c)
		}
	}
	p.Limits = ClusterLimits(copies)
	return nil
}

// noteStandstill says why a group gets no messages after a change of its rate or pause.
func noteStandstill(w *groupWeighing) {
	before, after := metadata.ConsumeLimitOf(w.Config.Attributes), metadata.ConsumeLimitOf(w.After.Attributes)
	switch name := admin.ShellWord(w.Config.GroupName); {
	case after == before:
	case after.Paused:
		w.plan.note(phrase.Of(`the group gets no messages until "gantry group resume %s"; they wait, and may expire`, name))
	case !w.After.ConsumeEnable:
		w.plan.note(phrase.Of(`the group may still not consume; "gantry group update %s --consume" allows it`, name))
	}
}

// LimitText returns what follows a lag in a table if a limit is its cause.
func LimitText(limit summarywire.Limit) string {
	if limit == "" {
		return ""
	}
	return " (" + string(limit) + ")"
}
