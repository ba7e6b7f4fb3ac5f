package admin

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// RelayTimeout bounds a question that a broker passes on to a client. Brokers wait 10 s.
const RelayTimeout = 15 * time.Second

// A Member is a consumer with what it says about itself.
type Member struct {
	remoting.Connection
	Info remoting.ConsumerRunningInfo
}

// AskMembers returns the members of a group that respond, with their threads' stacks on request.
func (a *Admin) AskMembers(ctx context.Context, c Consumers, stacks bool) ([]Member, error) {
	return Gather(c.Connections, func(m remoting.Connection) ([]Member, error) {
		ctx, cancel := context.WithTimeout(ctx, RelayTimeout)
		defer cancel()
		info, err := a.RunningInfo(ctx, c.Addr, c.Group, m.ClientID, stacks)
		return One(Member{m, info}, err)
	})
}
