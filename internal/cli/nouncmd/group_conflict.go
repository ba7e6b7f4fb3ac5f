package nouncmd

import (
	"github.com/gantrymq/gantry/internal/admin"
)

func (s *session) printConflicts(c *admin.Conflicts) {
	if c != nil && c.WaitingQueues > 0 {
		s.Text("Queues that wait for a member with another subscription: %d; see \"gantry doctor\".\n", c.WaitingQueues)
	}
	if c != nil && c.Skipped > 0 {
		s.Text("Messages skipped although a subscription wanted them: %d; see \"gantry doctor\".\n", c.Skipped)
	}
}
