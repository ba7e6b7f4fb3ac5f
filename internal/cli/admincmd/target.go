package admincmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
)

// A target is the brokers that -b or -c name. Without either it is all brokers.
type target struct{ addr, cluster *string }

// target declares -b and -c, one of which is required. As in mqadmin, -b wins over -c.
func (f flags) target() target {
	t := f.optionalTarget("clusterName")
	f.cmd.MarkFlagsOneRequired("brokerAddr", "clusterName")
	return t
}

// optionalTarget declares -b and -c; mqadmin's long name of -c varies.
func (f flags) optionalTarget(cluster string) target {
	return target{f.address("b,brokerAddr", "one broker"), f.name("c,"+cluster, "the brokers of this cluster")}
}

// inCluster returns the target of a verb that has no -b.
func inCluster(cluster *string) target { return target{new(string), cluster} }

// scoped adds -c to a reading verb and restricts the verb to those brokers.
func scoped(define func(flags) action) func(flags) action {
	return func(f flags) action {
		act, name := define(f), f.name("c,cluster", "ask only the brokers of this cluster or topic")
		return func(ctx context.Context, s *session) (err error) {
			if *name != "" {
				if s.Admin, err = s.Within(ctx, *name); err != nil {
					return err
				}
			}
			return act(ctx, s)
		}
	}
}

// single reports whether -b was given. Only the address of that broker is known.
func (t target) single() bool { return *t.addr != "" }

// brokers returns the masters and slaves of a target.
func (s *session) brokers(ctx context.Context, t target) ([]admin.Broker, error) {
	if t.single() {
		return []admin.Broker{{Addr: *t.addr}}, nil
	}
	all, err := s.Brokers(ctx)
	if err != nil || *t.cluster == "" {
		return all, err
	}
	all = slices.DeleteFunc(all, func(b admin.Broker) bool { return b.Cluster != *t.cluster })
	if len(all) == 0 {
		return nil, admin.NotFoundf("cluster %q has no brokers; \"gantry admin clusterList\" shows the clusters", *t.cluster)
	}
	return all, nil
}

// onBrokers calls do for the masters and slaves of a target.
func (s *session) onBrokers(ctx context.Context, t target, do func(admin.Broker) error) error {
	brokers, err := s.brokers(ctx, t)
	return cmp.Or(err, admin.Each(brokers, do))
}

// onMasters calls do for the masters of a target. A broker without one is an error.
func (s *session) onMasters(ctx context.Context, t target, do func(admin.Broker) error) error {
	brokers, err := s.brokers(ctx, t)
	return cmp.Or(err, admin.OnMasters(brokers, do))
}
