package access

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// UserInfo is a user in requests and answers.
type UserInfo struct {
	Password string `json:"password,omitempty"`
	Status   string `json:"userStatus,omitempty"`
	Type     string `json:"userType,omitempty"`
	Name     string `json:"username"`
}

func (u *user) info(withPassword bool) UserInfo {
	info := UserInfo{Name: u.Name, Status: statusNames[u.Status], Type: typeNames[u.Type]}
	if withPassword {
		info.Password = u.Password
	}
	return info
}

// update sets the members of the request's body that are not blank.
func (u *user) update(r request) error {
	var info UserInfo
	if err := r.decodeBody(&info); err != nil {
		return err
	}
	return u.take(info)
}

// take sets the members of info that are not blank.
func (u *user) take(info UserInfo) error {
	if !isBlank(info.Password) {
		u.Password = info.Password
	}
	if !isBlank(info.Type) {
		u.Type = typeNames.number(info.Type)
	}
	if !isBlank(info.Status) {
		u.Status = statusNames.number(info.Status)
	}
	return u.validate()
}

// changeUsers responds to the requests in userChanges. A client that disconnects does not
// interrupt it.
func (c *Control) changeUsers(r request) (*remoting.Command, error) {
	change := func(atMaster bool) error { return c.applyChange(r, atMaster) }
	resp := handler.Success()
	if !c.cfg.Authorization && (r.cmd.Code == ReqCreateACL || r.cmd.Code == ReqUpdateACL) {
		resp.Ext.Set(ownfield.Warning, noAuthorization)
	}
	if g := c.group.Load(); g != nil {
		return resp, (*g).ChangeUsers(context.Background(), r.from, r.cmd, change)
	}
	return resp, change(true)
}

// applyChange changes the users of this server.
func (c *Control) applyChange(r request, atMaster bool) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	err := c.changeUsersLocked(func(all users) error {
		if err := userChanges[r.cmd.Code](r, all); err != nil {
			return err
		}
		return c.noteChangeLocked(atMaster)
	})
	if _, ok := errors.AsType[repeated](err); ok && c.lineage.Origin != "" {
		return nil
	}
	return asAnswer(err)
}

// repeated rejects a change that has been made already. In a replica group it counts as
// success, because tools send each change to every member.
type repeated struct{ sentence }

func (e repeated) Unwrap() error { return e.sentence }

// asAnswer gives a sentence the code NO_PERMISSION, which RocketMQ uses for invalid
// users and policies.
func asAnswer(err error) error {
	if s, ok := errors.AsType[sentence](err); ok {
		return &remoting.Error{Code: remoting.CodeNoPermission, Remark: string(s)}
	}
	return err
}

func (r request) username() (string, error) {
	name := r.cmd.Ext.Value("username")
	if isBlank(name) {
		return "", remoting.Errorf(remoting.CodeInvalidParameter, "The username is blank")
	}
	return strings.Clone(name), nil
}

// checkOutranks keeps operators from taking over or locking out other administrators.
func (r request) checkOutranks(u *user) error {
	switch {
	case r.isSuper():
	case u.Type == superUser:
		return r.deny("The super user can only be update by super user")
	case slices.ContainsFunc(u.policies.entries(), coversCluster) && (!r.proven || r.who.name != u.Name):
		return r.deny("A user with policies for * or Cluster can only be changed by a super user.")
	}
	return nil
}

func createUser(r request, all users) error {
	name, err := r.username()
	if err != nil {
		return err
	}
	if err := CheckNewName(name); err != nil {
		return err
	}
	u := newUser(name, "", normalUser)
	if err := u.update(r); err != nil {
		return err
	}
	if u.Type == superUser && !r.isSuper() {
		return remoting.Errorf(remoting.CodeSystemError, "The super user can only be create by super user")
	}
	const exists sentence = "The user is existed"
	if old, ok := all[name]; ok && old.info(true) == u.info(true) {
		return repeated{exists}
	} else if ok {
		return exists
	}
	all[name] = u
	return nil
}

func updateUser(r request, all users) error {
	name, err := r.username()
	if err != nil {
		return err
	}
	u, ok := all[name]
	if !ok {
		return sentence("The user is not exist")
	}
	if err := r.checkOutranks(&u); err != nil {
		return err
	}
	before := u
	if err := u.update(r); err != nil {
		return err
	}
	if before.canServe() && (!u.canServe() || u.Password != before.Password) {
		if err := r.control.checkNoServerSigns(name); err != nil {
			return err
		}
	}
	all[name] = u
	return r.checkOutranks(&u)
}

func deleteUser(r request, all users) error {
	name, err := r.username()
	if err != nil {
		return err
	}
	u, exists := all[name]
	if err := r.checkOutranks(&u); err != nil || !exists {
		return err
	}
	delete(all, name)
	return r.control.checkNoServerSigns(name)
}

func (c *Control) getUser(r request) (*remoting.Command, error) {
	name, err := r.username()
	u, ok := c.rules.Load().users[name]
	if !ok {
		return handler.Success(), err
	}
	resp, err := jsonResponse(u.info(r.isSuper()))
	if servers := c.serversSigningWith(name); len(servers) > 0 {
		resp.Ext.Set(FieldSigners, strings.Join(servers, ","))
	}
	return resp, err
}

func (c *Control) listUsers(r request) (*remoting.Command, error) {
	if c.lacksUsers() { // a proxy would replace its copy by this list
		return nil, ErrNoUsersYet
	}
	var list []UserInfo
	for _, u := range c.rules.Load().users.sorted() {
		if strings.Contains(u.Name, r.cmd.Ext.Value("filter")) {
			list = append(list, u.info(r.isSuper()))
		}
	}
	return jsonResponse(orEmpty(list))
}

func (all users) sorted() []user {
	return slices.SortedFunc(maps.Values(all), func(a, b user) int { return strings.Compare(a.Name, b.Name) })
}
