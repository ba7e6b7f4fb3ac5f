package roles

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

var errUsersAtMaster = errors.New("users and policies belong to the replica group, and this broker has no master now; send the change to the master")

// ChangeUsers implements access.ReplicaGroup.
//
// Tools send a change to every member, in any order, and expect success from each. So a
// slave passes the request on to its master, which judges it by the client's user and address.
// Under a master that gives out no users, the slave keeps its own.
func (r *Roles) ChangeUsers(ctx context.Context, from netip.Addr, req *remoting.Command, change func(atMaster bool) error) error {
	if r.Role().Master {
		return r.Publisher.Administer(ctx, func() error { return change(true) })
	}
	master := r.usersFrom.Load()
	_, end := r.Store.Range()
	isNewSlave := func() bool { return !r.Controlled && !r.Access.HasGroupUsers() && end <= 0 }
	switch {
	// Only a new slave takes changes before it has reached a master. Its first copy may undo them.
	// Under a controller, an empty member may be at the address of the last master, where tools send their changes.
	case master == nil && !isNewSlave():
		base.ReachedIf(base.Asserting() && !r.Access.HasGroupUsers(), "change-of-users-at-unconnected-slave")
		return errUsersAtMaster
	case master == nil || *master == "":
		return change(false)
	}
	resp, err := r.Forward(ctx, *master, from, req)
	if err != nil {
		return fmt.Errorf("pass the change on to the master at %s: %w", *master, err)
	}
	return resp.Err()
}

// AwaitsUsers implements access.ReplicaGroup.
func (r *Roles) AwaitsUsers() bool {
	if r.Role().Master || r.usersFrom.Load() != nil {
		return false
	}
	// A slave with a fixed role keeps its own users if its master gives out none, as a Java master
	// does. So it waits only while it is new.
	_, end := r.Store.Range()
	return r.Controlled || end == 0
}
