//go:build interop

package cluster

import (
	"fmt"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// signal sends a signal to the server's process.
func (s *server) signal(t testing.TB, signal syscall.Signal) {
	t.Helper()
	if err := s.p.cmd.Process.Signal(signal); err != nil {
		t.Fatal(err)
	}
}

// hangOrContinue does what the event of a scenario asks for.
func (h *logHolder) hangOrContinue(event string) {
	h.signal(h.t, map[string]syscall.Signal{"hang": syscall.SIGSTOP, "continue": syscall.SIGCONT}[event])
}

// createOneQueue creates a topic with one queue at a broker, once its slaves take part.
func createOneQueue(t testing.TB, broker, topic string) {
	t.Helper()
	h := &remoting.CreateTopicRequest{Topic: topic, DefaultTopic: "TBW102", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}
	await(t, startLimit, "the topic "+topic, func() (bool, error) {
		resp, err := ask(t, broker, remoting.ReqUpdateAndCreateTopic, h, nil)
		return err == nil && resp.Code == remoting.CodeSuccess, fmt.Errorf("%v, %v", resp, err)
	})
}

// startSyncPair starts broker-a as a synchronous master with one slave, and returns when it takes sends.
func startSyncPair(t *testing.T, names *server) (master, slave *logHolder) {
	master = newLogHolder(t, gantry, names, nil).runAs("SYNC_MASTER")
	slave = newLogHolder(t, gantry, names, nil).runAs("SLAVE")
	master.sendUntilOK("", 1)
	return master, slave
}

func TestJava4ConsumerKeepsItsOffsetInASlowSwitchover(t *testing.T) {
	g, _ := startControllers(t, gantry, 1)
	master := g.startBroker(gantry)
	g.exchange(master.broker)
	slave := g.startBroker(gantry)
	g.awaitSet(2, slave.broker)
	suffix := newSuffix()
	topic, group := "T_switchover_"+suffix, "G_switchover_"+suffix
	createOneQueue(t, master.broker, topic)
	must(t, master.broker, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(new(remoting.NewGroupConfig(group))))
	newJavaClient(t, "4.9.8", g.namesrv).run(t, "offset-in-switchover", suffix, func(event string) {
		if event == "assigned" {
			time.Sleep(3 * time.Second)
			slave.signal(t, syscall.SIGCONT)
			return
		}
		must(t, master.broker, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: group, Topic: topic, CommitOffset: 5}, nil)
		slave.signal(t, syscall.SIGSTOP)
		master.signal(t, syscall.SIGTERM)
		time.Sleep(100 * time.Millisecond) // for the pause to begin
	}).check(t)
}

// The retry has 0.75 s, so this test does not run beside others.
func TestJavaSendIsRetriedBesideAHangingSlave(t *testing.T) {
	names := newNamesrv(t, gantry)
	names.start(t)
	master, slave := startSyncPair(t, names)
	healthy := newBroker(t, gantry, brokerConfig{name: "broker-b", namesrv: names.namesrvs})
	healthy.start(t)
	for _, version := range clientVersions {
		suffix := newSuffix()
		createOneQueue(t, master.broker, "T_hanging_"+suffix)
		createOneQueue(t, healthy.broker, "T_hanging_"+suffix)
		r := newJavaClient(t, version, names.namesrvs[0]).run(t, "send-beside-hanging-slave", suffix, slave.hangOrContinue)
		r.check(t)
		t.Logf("Java %s: the slowest send took %s ms", version, r.fact("slowestMs"))
		master.sendUntilOK("", 1)
	}
}

func TestFailedHalfMessagesOfJavaLeaveNoOpenTransaction(t *testing.T) {
	t.Parallel()
	names := newNamesrv(t, gantry)
	names.start(t)
	master, slave := startSyncPair(t, names)
	suffix := newSuffix()
	createOneQueue(t, master.broker, "T_half_"+suffix)
	newJavaClient(t, "5.4.0", names.namesrvs[0]).run(t, "half-beside-hanging-slave", suffix, slave.hangOrContinue).check(t)
	open, err := exec.CommandContext(t.Context(), gantryBinary(t), "transaction", "list", "--json", "-n", names.namesrvs[0]).Output()
	if err != nil || len(open) > 0 {
		t.Errorf("the open transactions: %s, %v", open, err)
	}
}
