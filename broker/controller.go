package broker

import (
	"cmp"
	"errors"

	"github.com/gantrymq/gantry/internal/cluster/failover"
	"github.com/gantrymq/gantry/remoting"
)

// forAgent returns the part of the agent's options that settings decide.
func (c *Config) forAgent() failover.Options {
	d := NewConfig()
	return failover.Options{
		Group:       remoting.ReplicaGroup{ClusterName: c.ClusterName, BrokerName: c.BrokerName},
		Controllers: c.Controllers, Learner: c.AsyncLearner, Priority: c.ElectionPriority,
		HeartbeatInterval: cmp.Or(c.ControllerHeartbeat, d.ControllerHeartbeat),
		HeartbeatTimeout:  cmp.Or(c.ControllerTimeout, d.ControllerTimeout),
		PollInterval:      cmp.Or(c.ControllerPoll, d.ControllerPoll),
	}
}

func (c *Config) validateControllers() error {
	switch o := c.forAgent(); {
	case !c.EnableControllerMode:
	case len(o.Controllers) == 0:
		return errors.New("enableControllerMode=true needs the addresses of the controllers in controllerAddr")
	case min(o.HeartbeatInterval, o.PollInterval) < 0:
		return errors.New("brokerHeartbeatInterval and syncBrokerMetadataPeriod must not be negative")
	case o.HeartbeatTimeout <= o.HeartbeatInterval:
		return errors.New("controllerHeartBeatTimeoutMills must be longer than brokerHeartbeatInterval")
	}
	return nil
}

// openAgent prepares the talk with the controllers, in controller mode.
func (b *Broker) openAgent() (err error) {
	if !b.config().EnableControllerMode {
		return nil
	}
	o := b.config().forAgent()
	o.Addr, o.Replica, o.FS, o.Dir, o.Log = b.addr, b.replica, b.opts.FS, b.opts.Dir, b.log
	o.Client = remoting.ClientOptions{Options: b.clientOptions(), Dial: b.opts.dialNames}
	b.agent, err = failover.New(o)
	return err
}
