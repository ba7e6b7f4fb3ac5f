package compare

import (
	"context"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// settings returns one Lack for each setting of these weights.
func (s sides) settings(ctx context.Context, weights ...settings.Weight) (all []Lack) {
	for _, h := range s.have {
		for _, short := range s.shortfalls(h) {
			if !slices.Contains(weights, short.Weight) || s.differsByProgram(h, short) && !isInUse(ctx, s.env, h, short.Name) {
				continue
			}
			l := settingLack(short, h.Name, namesOf(s.lack), s.lack)
			// Of several values, the one stands that covers the others.
			i := slices.IndexFunc(all, func(o Lack) bool { return o.Shortfall.Name == short.Name })
			if i < 0 {
				all = append(all, l)
			} else if len(settings.Shortfalls(map[string]string{short.Name: short.Has}, map[string]string{short.Name: all[i].Shortfall.Has})) > 0 {
				all[i] = l
			}
		}
	}
	waits := func(h *catalog.Holdings) bool { return settings.WaitsForSlave(h.Config) }
	if waiting := catalog.HoldingsWith(s.have, waits); len(waiting) > 0 && !slices.ContainsFunc(s.lack, waits) {
		all = append(all, Lack{
			Kind: LackSetting, Names: []string{"brokerRole"}, Title: phrase.Of("replication"), Loses: true,
			// The status of a cluster shows its replicas, so this difference is not hidden as the others are.
			Shortfall: settings.Shortfall{Name: "brokerRole", Weight: settings.Serving, OwnValue: true},
			What:      phrase.Of("A message is acknowledged on %s only when a slave has it too, but %s does not wait for a slave.", namesOf(waiting), namesOf(s.lack)),
			Remedy:    phrase.Of("Give %s a slave that its sends wait for.", namesOf(s.lack)),
		})
	}
	return all
}

// shortfalls returns the settings in which every lacking broker falls short of h. Where the brokers of
// have contradict each other, as in their delay levels, it is enough to be like one of them.
func (s sides) shortfalls(h *catalog.Holdings) []settings.Shortfall {
	if len(s.lack) == 0 {
		return nil
	}
	fallsShort := func(has, other *catalog.Holdings, name string) bool {
		return slices.ContainsFunc(settings.Shortfalls(has.Config, other.Config), func(f settings.Shortfall) bool { return f.Name == name })
	}
	return slices.DeleteFunc(settings.Shortfalls(h.Config, s.lack[0].Config), func(f settings.Shortfall) bool {
		return slices.ContainsFunc(s.lack, func(l *catalog.Holdings) bool {
			return !fallsShort(h, l, f.Name) || slices.ContainsFunc(s.have, func(o *catalog.Holdings) bool {
				return fallsShort(h, o, f.Name) && fallsShort(o, h, f.Name) && !fallsShort(o, l, f.Name)
			})
		})
	})
}

// differsByProgram reports whether nobody has chosen either value: one is RocketMQ's default, and the
// other Gantry's. Every cluster of both programs has such differences, so they count only for what is in use.
func (s sides) differsByProgram(h *catalog.Holdings, f settings.Shortfall) bool {
	return f.HasIsJavas && !admin.IsGantry(h.Config) || f.OtherIsJavas && !admin.IsGantry(s.lack[0].Config)
}

// isInUse reports whether a broker is seen to use what a setting switches on. If it does not tell, it may.
func isInUse(ctx context.Context, env Env, h *catalog.Holdings, setting string) bool {
	switch setting {
	case "timerWheelEnable":
		end, err := env.TimerTopicEnd(ctx, h.Addr)
		return admin.IgnoreNotFound(err) != nil || end > 0
	case "enablePropertyFilter":
		if h.Online == nil && env.ReadMembers(ctx, h) != nil {
			return true
		}
		for _, c := range h.Online {
			for _, sub := range c.SubscriptionTable {
				if sub.ExpressionType == remoting.ExpressionSQL92 {
					return true
				}
			}
		}
	}
	return false
}

// settingLack has the commands for all members of the lacking brokers, since each has its own settings.
func settingLack(f settings.Shortfall, has, lacks string, at []*catalog.Holdings) Lack {
	l := Lack{Kind: LackSetting, Names: []string{f.Name}, Title: phrase.Of("setting %s", f.Name), Shortfall: f}
	l.What = phrase.Of("%s is %s on %s, but %s on %s.", f.Name, admin.ShellWord(f.Has), has, admin.ShellWord(f.Other), lacks)
	lacksSetting := slices.ContainsFunc(at, func(h *catalog.Holdings) bool { _, shown := h.Config[f.Name]; return !shown })
	l.Loses = settingLoses(f, lacksSetting)
	switch {
	case lacksSetting:
		l.What = phrase.Of("%s is %s on %s, and the version of %s does not have that setting.", f.Name, admin.ShellWord(f.Has), has, lacks)
	case f.OwnValue: // a location may have credentials, so it is not shown
		l.What, l.Remedy = phrase.Of("%s is set on %s, but not on %s.", f.Name, has, lacks), phrase.Of("Set it in the configuration of %s, and restart that.", lacks)
	case !settings.ChangesAtRunTime(f.Name) || slices.ContainsFunc(at, func(h *catalog.Holdings) bool { return !admin.IsGantry(h.Config) }):
		// RocketMQ accepts any change at run time, and enforces only some.
		l.Remedy = phrase.Of("Set it in the configuration of %s, and restart that.", lacks)
	default:
		for _, h := range at {
			addrs := admin.Map(h.Replicas(), func(r catalog.Replica) string { return r.Addr })
			l.Commands = append(l.Commands, command("settings set", f.Name+"="+f.Has, "-b", strings.Join(addrs, ",")))
		}
	}
	return l
}

// settingLoses returns Lack.Loses for a setting. isUnknown says that the version of a broker does not have it.
func settingLoses(f settings.Shortfall, isUnknown bool) bool {
	switch f.Name {
	case "timerWheelEnable": // RocketMQ 4 delivers a timer at once; later brokers reject it
		return isUnknown
	case "enableMultiDispatch": // a message is acknowledged without it, but does not reach its LMQs
		return true
	case "timerMaxDelaySec": // a timer that is too far away is rejected
		return false
	case "keepDelayLevel": // it concerns only messages that a consumer forwards with their properties
		return false
	}
	return f.Weight == settings.Keeping
}

// lacksOfSlaves returns the settings that a failover would change. With fixed roles a slave
// does not take over, and often flushes or keeps less on purpose.
func lacksOfSlaves(h *catalog.Holdings) (all []Lack) {
	for _, slave := range h.Slaves {
		if !admin.HasControllers(slave.Config) || admin.IsGantry(slave.Config) != admin.IsGantry(h.Config) {
			continue
		}
		for _, f := range settings.Shortfalls(h.Config, slave.Config) {
			if f.Weight == settings.Keeping {
				all = append(all, settingLack(f, h.Addr, slave.Addr, []*catalog.Holdings{{Broker: slave.Broker, Config: slave.Config}}))
			}
		}
	}
	return all
}

// SettingsToJoin returns, as name=value, the settings that a new Gantry broker needs to do all that the subject does.
func (c *Comparison) SettingsToJoin(ctx context.Context) (lines []string) {
	s := sides{c.env, []*catalog.Holdings{c.subject}, []*catalog.Holdings{{Config: settings.OfNewBroker()}}}
	for _, l := range s.settings(ctx, settings.Keeping, settings.Serving, settings.OneIsEnough) {
		if f := l.Shortfall; !f.OwnValue {
			lines = append(lines, f.Name+"="+f.Has)
		}
	}
	return lines
}
