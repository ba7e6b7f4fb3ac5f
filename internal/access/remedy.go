package access

import (
	"errors"
	"fmt"
	"math/bits"
	"regexp"
	"strings"
)

// CommandToAllow returns the command that gives a user the permission whose lack has caused err. There is
// none for the rejection of another server, nor for an account in a file.
func CommandToAllow(err error) (command string, ok bool) {
	r, ok := refusalIn(err)
	if !ok {
		return "", false
	}
	return r.allow, r.allow != ""
}

func refusalIn(err error) (*refusal, bool) {
	if q, ok := errors.AsType[quietRefusal](err); ok {
		return q.refusal, true
	}
	return errors.AsType[*refusal](err)
}

// plainName matches the names that a shell and the command take as they are.
var plainName = regexp.MustCompile(`^[\w%][\w%.@-]*$`)

func (c Caller) commandToAllow(n Need) string {
	if c.who == nil || c.control == nil || !c.control.cfg.hasUsers() || n.alias != "" || n.actions == 0 {
		return ""
	}
	if n.kind == clusterKind {
		n.name = c.control.env.Cluster
	}
	if !plainName.MatchString(c.who.name) || !plainName.MatchString(n.name) {
		return ""
	}
	if n.actions&Get != 0 { // any one of the actions is enough, and this one allows the least
		n.actions = Get
	}
	action := strings.ToLower(actionNames[bits.TrailingZeros16(uint16(n.actions))])
	return fmt.Sprintf("gantry user allow %s --resource %s:%s --actions %s", c.who.name, kindNames[n.kind], n.shownName(), action)
}
