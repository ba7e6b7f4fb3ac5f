package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// replicas is the size of a replicated broker. Its first member leads, and the clients connect to it.
const replicas = 3

var (
	gantryGroup = broker{name: ourName, protocol: rocketMQ{}, servers: members(gantryMember)}
	natsCluster = broker{name: natsBroker.name, protocol: nats{"default", replicas}, servers: members(natsMember)}
)

func members(member func(i int) server) (all []server) {
	for i := range replicas {
		all = append(all, member(i))
	}
	return all
}

// memberAddr returns the address of a member's clients, or one that is so many ports higher.
func memberAddr(i, higher int) string { return fmt.Sprint(brokerHost, ":", memberPort(i)+higher) }

func memberPort(i int) int { return 10911 + 100*i }

// gantryMember has the settings that the manual gives a group of three. The first member also
// runs the name server and the controller, and is the master because it is ready before the others start.
func gantryMember(i int) server {
	const controller = brokerHost + ":9878"
	command := func(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
		role := []string{"serve", "--controller-listen", controller}
		if i > 0 {
			role = []string{"broker", "--namesrv", javaNameServer, "--set", "enableControllerMode=true", "--set", "controllerAddr=" + controller}
		}
		if i > 0 || !s.http { // messages over HTTP need the gRPC server
			role = append(role, "--grpc-listen", "off")
		}
		return r.gantryServer(ctx, dir, s, append(role, "--listen", memberAddr(i, 0), "--set", "minInSyncReplicas=2")...)
	}
	inSync := func(ctx context.Context, r *runner) bool {
		state, _ := exec.CommandContext(ctx, r.gantry, "admin", "getSyncStateSet", "-a", controller, "-b", brokerName).Output()
		return bytes.Count(state, []byte("\nInSyncReplica")) > i && listens(memberAddr(i, 0))(ctx, r)
	}
	return server{command, inSync}
}

// rocketMQMember is a master that waits for one of its two slaves. A slave responds before it has synced.
// It needs a name server to find its master, because RocketMQ 5.4.0 ignores haMasterAddress.
func rocketMQMember(i int) server {
	settings := fmt.Sprintf("namesrvAddr=%s\nbrokerIP2=%s\nbrokerId=%d\nlistenPort=%d\n", javaNameServer, brokerHost, i, memberPort(i))
	if i == 0 {
		settings += "brokerRole=SYNC_MASTER\ntotalReplicas=3\ninSyncReplicas=2\n"
	} else {
		settings += "brokerRole=SLAVE\n"
	}
	command := func(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
		return r.rocketMQServer(ctx, dir, s.conf()+settings)
	}
	if i < replicas-1 {
		return server{command, listens(memberAddr(i, 0))}
	}
	hasSlaves := func(ctx context.Context, r *runner) bool {
		if !listens(memberAddr(i, 0))(ctx, r) {
			return false
		}
		status, _ := exec.CommandContext(ctx, r.gantry, "admin", "haStatus", "-b", brokerAddr).Output()
		_, slaves, _ := bytes.Cut(status, []byte("#SlaveAddr"))
		return bytes.Count(slaves, []byte(brokerHost)) == replicas-1
	}
	return server{command, hasSlaves}
}

// kafkaMember has the id i+1. Only the first member is a controller too.
func kafkaMember(i int) server {
	node := kafkaFirstNode
	if i > 0 {
		node = fmt.Sprintf("process.roles=broker\nnode.id=%d\nlisteners=PLAINTEXT://%s\n", i+1, memberAddr(i, 0))
	}
	return server{func(ctx context.Context, r *runner, dir string, _ setup) (*exec.Cmd, error) {
		return r.kafkaServer(ctx, dir, node)
	}, listens(memberAddr(i, 0))}
}

func natsMemberName(i int) string { return fmt.Sprint("n", i) }

func natsMember(i int) server {
	command := func(ctx context.Context, r *runner, dir string, s setup) (*exec.Cmd, error) {
		var routes []string
		for other := range replicas {
			routes = append(routes, "nats://"+memberAddr(other, 1))
		}
		return r.natsServer(ctx, dir, s, fmt.Sprintf("server_name: %s\nlisten: %q\ncluster { name: bench, listen: %q, routes: [%s] }\n",
			natsMemberName(i), memberAddr(i, 0), memberAddr(i, 1), strings.Join(routes, ", ")))
	}
	if i < replicas-1 {
		return server{command, listens(memberAddr(i, 0))}
	}
	return server{command, natsPlacesStreams}
}

// natsPlacesStreams reports whether the cluster has a leader that knows all members. Until then,
// it rejects a new stream, or does not respond.
func natsPlacesStreams(context.Context, *runner) bool {
	conn, err := dialWithin(brokerAddr, time.Second)
	if err != nil {
		return false
	}
	defer conn.Close()
	c := newNATSConn(conn)
	return c.call("STREAM.CREATE.Probe", fmt.Sprintf(`{"name":"Probe","num_replicas":%d}`, replicas)) == nil && c.call("STREAM.DELETE.Probe", "") == nil
}

// lead makes the first member the leader of a stream or consumer, which spares each message a hop.
func (c natsConn) lead(kind, name string) error {
	first := natsMemberName(0)
	for range 30 {
		c.request(kind+".INFO."+name, "")
		info, err := c.next(new([]byte))
		if err != nil || bytes.Contains(info.payload, fmt.Appendf(nil, `"leader":%q`, first)) {
			return err
		}
		if err := c.call(kind+".LEADER.STEPDOWN."+name, fmt.Sprintf(`{"placement":{"preferred":%q}}`, first)); err != nil {
			return err
		}
		time.Sleep(time.Second) // a request during the election would get no response
	}
	return fmt.Errorf("%s does not become the leader of %s", first, name)
}
