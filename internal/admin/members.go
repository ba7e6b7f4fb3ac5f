package admin

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// RelayTimeout bounds a question that a broker passes on to a client. Brokers wait 10 s.
const RelayTimeout = 15 * time.Second

// busyInterval is the interval between questions to a broker that is busy.
const busyInterval = 50 * time.Millisecond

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
		info, err := a.AskMember(ctx, c.Addr, c.Group, m.ClientID, stacks)
		return One(Member{m, info}, err)
	})
}

// AskMember is RunningInfo that repeats the question while the broker is busy. A broker asks only so
// many clients at a time, and its rejection must not make this member look silent.
func (a *Admin) AskMember(ctx context.Context, addr, group, clientID string, stacks bool) (remoting.ConsumerRunningInfo, error) {
	for {
		info, err := a.RunningInfo(ctx, addr, group, clientID, stacks)
		if !HasCode(err, remoting.CodeSystemBusy) || !base.Sleep(ctx, busyInterval) {
			return info, err
		}
	}
}
