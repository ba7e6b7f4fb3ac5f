package broker

import (
	"errors"

	"github.com/gantrymq/gantry/internal/cluster/failover"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

func (c *Config) validateControllers() error {
	v := c.values()
	heartbeat := settings.ControllerHeartbeat.Of(v)
	switch {
	case !c.EnableControllerMode:
	case len(c.Controllers) == 0:
		return errors.New("enableControllerMode=true needs the addresses of the controllers in controllerAddr")
	case min(heartbeat, settings.ControllerPoll.Of(v)) < 0:
		return errors.New("brokerHeartbeatInterval and syncBrokerMetadataPeriod must not be negative")
	case settings.ControllerTimeout.Of(v) <= heartbeat:
		return errors.New("controllerHeartBeatTimeoutMills must be longer than brokerHeartbeatInterval")
	}
	return nil
}

// openAgent prepares the talk with the controllers, in controller mode.
func (b *Broker) openAgent() (err error) {
	if !b.config().EnableControllerMode {
		return nil
	}
	b.agent, err = failover.New(failover.Options{
		Settings: b.values.Load, Addr: b.addr, Replica: b.replica, FS: b.opts.FS, Dir: b.opts.Dir, Log: b.log,
		Client: remoting.ClientOptions{Options: b.clientOptions(), Dial: b.opts.dialNames},
	})
	return err
}
