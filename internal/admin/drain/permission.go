package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

// A Java broker has a write permission in two places. Without that at the name servers it is
// withdrawn: producers leave it, but it rejects nothing. Without that in its settings it is closed.

// setPermission also makes a Java broker register all its topics, and write all its settings to its file.
func setPermission(ctx context.Context, env Env, addr string, perm int32) error {
	return env.UpdateSetting(ctx, addr, admin.SettingPermission, strconv.Itoa(int(perm)))
}

// setWritable opens or closes those replicas that are not so already.
func setWritable(ctx context.Context, env Env, replicas []admin.Broker, writable bool) error {
	return admin.AtOnce(replicas, func(b admin.Broker) error {
		config, err := env.Config(ctx, b.Addr)
		if err != nil || admin.IsWritable(config) == writable {
			return err
		}
		return setPermission(ctx, env, b.Addr, admin.PermissionOf(config)^remoting.PermWrite)
	})
}

// checkMayConfigure asks each replica to change no setting, which takes the same rights as changing one.
func checkMayConfigure(ctx context.Context, env Env, replicas []admin.Broker) error {
	return admin.AtOnce(replicas, func(b admin.Broker) error {
		if err := env.Do(ctx, b.Addr, remoting.ReqUpdateBrokerConfig, nil, nil); err != nil {
			return fmt.Errorf("the drain must change a setting of each replica of %s, which needs an administrator: %w", b.Name, err)
		}
		return nil
	})
}

// isRouted reports whether any name server sends producers to a broker. It goes by a topic that all brokers have.
func isRouted(ctx context.Context, env Env, name string) (bool, error) {
	routed, err := env.RoutedAt(ctx, env.NameServers(), name)
	return slices.Contains(routed, true), err
}

// isAnyRouted reports whether the producers of any of some topics are sent to a broker.
func isAnyRouted(ctx context.Context, env Env, name string, topics []string) (bool, error) {
	queues, err := admin.Gather(topics, func(topic string) ([]remoting.QueueData, error) {
		route, err := env.Route(ctx, topic)
		if err != nil {
			return nil, admin.IgnoreNotFound(err)
		}
		return route.QueueDatas, nil
	})
	return slices.ContainsFunc(queues, func(q remoting.QueueData) bool { return q.BrokerName == name && q.Perm&remoting.PermWrite != 0 }), err
}

// setRouted gives or withdraws a broker's write permission at all name servers.
func setRouted(ctx context.Context, env Env, name string, routed bool) error {
	code := remoting.ReqWipeWritePermOfBroker
	if routed {
		code = remoting.ReqAddWritePermOfBroker
	}
	return admin.AtOnce(env.NameServers(), func(addr string) error {
		err := env.Do(ctx, addr, code, &remoting.BrokerNameRequest{BrokerName: name}, nil)
		if err == nil || routed && admin.HasCode(err, remoting.CodeRequestCodeNotSupported) { // early 4.x gives it back with the next registration
			return nil
		}
		return fmt.Errorf("name server %s: %w", addr, err)
	})
}

// javaMembers are the replicas of a Java broker.
type javaMembers struct {
	running   []admin.Broker // those that are registered
	anyOpen   bool
	anyClosed bool
	err       error    // names those that are silent or missing
	seen      []string // the addresses of all that were ever running
}

// look asks all replicas. One that is missing may return with messages that the master lacks, or with
// the other permission. A Java name server forgets it, so all others that may know of it are asked.
func (m *javaMembers) look(ctx context.Context, env Env, master admin.Broker, config map[string]string, l admin.Listing) {
	m.running = slices.DeleteFunc(slices.Clone(l.Brokers), func(b admin.Broker) bool { return b.Name != master.Name })
	open, err := admin.FromBrokers(m.running, func(b admin.Broker) ([]bool, error) {
		config, err := env.Config(ctx, b.Addr)
		return admin.One(admin.IsWritable(config), err)
	})
	m.anyOpen, m.anyClosed = slices.Contains(open, true), slices.Contains(open, false)

	set, setErr := env.ReplicaSetOf(ctx, master.Addr, config)
	running := admin.Map(m.running, func(b admin.Broker) string { return b.Addr })
	m.seen = admin.Distinct(append(m.seen, running...), strings.Compare)
	expected := slices.Clone(m.seen)
	for _, r := range slices.Concat(set.InSync, set.NotInSync) {
		expected = append(expected, r.BrokerAddress)
	}
	for _, b := range admin.Absences(l) {
		if b.Name == master.Name {
			expected = append(expected, admin.Map(b.Gone, func(m admin.AbsentMember) string { return m.Addr })...)
		}
	}
	missing := slices.DeleteFunc(admin.Distinct(expected, strings.Compare), func(addr string) bool { return slices.Contains(running, addr) })
	var missingErr error
	if peers := len(admin.SplitAddrs(config["dLegerPeers"])); len(missing) > 0 {
		missingErr = fmt.Errorf("these replicas of %s are not running: %s; start them, or retire them and repeat the command", master.Name, strings.Join(missing, ", "))
	} else if strings.EqualFold(config["enableDLegerCommitLog"], "true") && peers > len(running) {
		missingErr = fmt.Errorf("only %d of the %d replicas of %s are running; start the others, if necessary on empty directories", len(running), peers, master.Name)
	}
	m.err = errors.Join(err, setErr, missingErr)
}
