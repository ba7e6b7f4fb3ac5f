package access

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// A lineage says where a table of users comes from. Between tables of one origin, what the later
// one has otherwise is a change that an administrator made. Any other difference is an accident.
type lineage struct {
	// Origin is the random name of the replica group's users, if the table is a copy of them or
	// was given out as such.
	Origin string `json:"origin,omitempty"`
	// Changed grows with each change, and is at least its time in ms. The version of the tables
	// cannot stand in for it, because every start of a master advances that.
	Changed int64 `json:"changed,omitempty,string"`
}

// A ReplicaGroup is the group of brokers that the users belong to.
type ReplicaGroup interface {
	// ChangeUsers gets the change made that a client at from asks for. It calls change if that is this
	// server's task.
	ChangeUsers(ctx context.Context, from netip.Addr, req *remoting.Command, change func(atMaster bool) error) error
	// AwaitsUsers reports whether this server has yet to copy the users from a master.
	AwaitsUsers() bool
}

// ErrNoUsersYet is no rejection, because clients do not repeat a request whose user is unknown.
var ErrNoUsersYet = remoting.Errorf(remoting.CodeServiceNotAvailable, "%s", remark.NoUsersYet)

// lacksUsers reports whether this server has only the users of its settings: it is a new or wiped
// replica, or a proxy that has reached no broker yet.
func (c *Control) lacksUsers() bool {
	if c.AwaitsReplacement() {
		return true
	}
	g := c.group.Load()
	return g != nil && c.cfg.hasUsers() && (*g).AwaitsUsers() && !c.HasGroupUsers()
}

// ExpectGroup is for a process whose other ports open before its broker calls SetGroup.
func (c *Control) ExpectGroup() { c.SetGroup(expectedGroup{}) }

// An expectedGroup stands for the replica group of a broker that is still starting.
type expectedGroup struct{}

func (expectedGroup) AwaitsUsers() bool { return true }

func (expectedGroup) ChangeUsers(context.Context, netip.Addr, *remoting.Command, func(bool) error) error {
	return remoting.Errorf(remoting.CodeServiceNotAvailable, "this replica is starting; try again")
}

// SetGroup routes all changes of users and policies through g.
func (c *Control) SetGroup(g ReplicaGroup) {
	if c != nil {
		c.group.Store(&g)
	}
}

// HasGroupUsers reports whether the users are those of a replica group.
func (c *Control) HasGroupUsers() bool {
	c.changing.Lock()
	defer c.changing.Unlock()
	return c.lineage.Origin != ""
}

// A userTable is all users and policies of a broker, as another member gets them.
type userTable struct {
	lineage
	// Blank says that there are only the users that the settings create.
	Blank bool                 `json:"blank,omitempty"`
	Users users                `json:"users"`
	ACLs  map[string]storedACL `json:"acls"`
}

func (c *Control) tableLocked() userTable {
	all := c.rules.Load().users
	return userTable{lineage: c.lineage, Blank: len(all.beyond(c.configured)) == 0, Users: all, ACLs: all.acls()}
}

// parseUserTable checks a table and attaches the policies to their users.
func parseUserTable(data []byte) (t userTable, err error) {
	if err := decodeJSON(data, &t); err != nil {
		return t, err
	}
	if len(t.Users) == 0 {
		return t, errors.New("there is no user")
	}
	for name, u := range t.Users {
		if err := t.Users.add(name, u); err != nil {
			return t, fmt.Errorf("user %q: %w", shorten(name), err)
		}
	}
	for key, acl := range t.ACLs {
		if err := t.Users.attach(key, acl); err != nil {
			return t, fmt.Errorf("policies of %q: %w", shorten(key), err)
		}
	}
	return t, nil
}

// beyond returns the names of the users that other lacks or has in another form, sorted.
func (all users) beyond(other users) []string {
	own, theirs := all.acls(), other.acls()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
		a, b, key := all[name], other[name], subjectPrefix+name
		return a.info(true) == b.info(true) && sameJSON(own[key], theirs[key])
	})
}

// sameJSON compares what would be saved, in which an empty list and a missing one may be alike.
func sameJSON(a, b storedACL) bool {
	x, _ := json.Marshal(a) // numbers and text cannot fail
	y, _ := json.Marshal(b)
	return bytes.Equal(x, y)
}

// An Age says how the users of another member relate to the own ones.
type Age int

const (
	Newer  Age = iota // they replace the own ones
	IfLost            // they count only if this broker has lost the group's users, or missed a change of them
)

// TakeUsers takes over what SealUsers returned on another member for challenge. It does
// nothing if sealed is nil. The own users are saved to a file before they are replaced,
// unless the others are a later state of them.
func (c *Control) TakeUsers(sealed []byte, challenge string, age Age) error {
	if sealed == nil || challenge == "" {
		return nil
	}
	theirs, err := c.openUsers(sealed, challenge)
	if err != nil {
		return fmt.Errorf("the users of another replica: %w", err)
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	own := c.tableLocked()
	related := own.Origin != "" && own.Origin == theirs.Origin
	missed := related && own.Changed < theirs.Changed
	lost := !related && own.Blank && !theirs.Blank && theirs.Origin != ""
	switch {
	case age == IfLost && !missed && !lost:
		return nil
	case !related && own.Origin != "" && theirs.Blank && !own.Blank:
		c.env.Log.Error("the master has lost the group's users, so this broker keeps its own; restart the master while this broker runs, and it fetches them")
		return nil
	}
	if replaced := own.Users.beyond(theirs.Users); len(replaced) > 0 && (!related || own.Changed > theirs.Changed) {
		row := *statefile.ReplacedUsers
		row.Name = strings.Replace(row.Name, "*", time.Now().UTC().Format("20060102T150405.000Z"), 1)
		if err := c.writeTable(&row, own); err != nil {
			return err
		}
		c.env.Log.Warn("users are replaced by those of the replica group", "users", replaced, "savedIn", filepath.Join(c.env.Dir, row.Name))
	}
	if err := c.replaceUsersLocked(own.Users, theirs.Users); err != nil {
		return err
	}
	return c.setLineageLocked(theirs.lineage)
}

// replaceUsersLocked saves next and puts it in force. A crash between the two files leaves
// the old users with the new policies until the next copy.
func (c *Control) replaceUsersLocked(old, next users) error {
	if len(old) == len(next) && len(old.beyond(next)) == 0 {
		return nil
	}
	if err := c.writeTable(statefile.Policies, next.acls()); err != nil {
		return err
	}
	if err := c.writeTable(statefile.Users, next); err != nil {
		return err
	}
	c.setUsers(next)
	return nil
}

// loadLineageLocked reads statefile.UsersOrigin. If that fails, the users count as the broker's own. So they
// do if their file is gone: the slaves would otherwise take that for the deletion of every user.
func (c *Control) loadLineageLocked() error {
	fields := make(map[string]string)
	_ = readTable(c.env, statefile.UsersOrigin, func(name, value string) error { fields[name] = value; return nil }) // it logs the corruption
	changed, _ := strconv.ParseInt(fields["changed"], 10, 64)                                                        // missing before the first change
	c.lineage = lineage{fields["origin"], changed}
	if len(c.rules.Load().users) == 0 {
		return c.setLineageLocked(lineage{})
	}
	return nil
}

// noteChangeLocked updates the lineage for a change. After one that is not made at the master the
// users are no longer the group's, so the next copy saves them before it replaces them.
func (c *Control) noteChangeLocked(atMaster bool) error {
	if !atMaster || c.lineage.Origin == "" {
		return c.setLineageLocked(lineage{})
	}
	return c.setLineageLocked(lineage{c.lineage.Origin, max(c.lineage.Changed+1, time.Now().UnixMilli())})
}

func (c *Control) setLineageLocked(l lineage) error {
	if l == c.lineage {
		return nil
	}
	if err := c.writeTable(statefile.UsersOrigin, l); err != nil {
		return err
	}
	c.lineage = l
	return nil
}
