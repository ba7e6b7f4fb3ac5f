package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// The requests that administer accounts (ACL 1.0), users and policies (ACL 2.0).
const (
	ReqUpdateAccount      int32 = 50
	ReqDeleteAccount      int32 = 51
	ReqGetAccountVersions int32 = 52
	ReqUpdateWhiteList    int32 = 53
	ReqGetAccounts        int32 = 54

	ReqCreateUser int32 = 3001
	ReqUpdateUser int32 = 3002
	ReqDeleteUser int32 = 3003
	ReqGetUser    int32 = 3004
	ReqListUsers  int32 = 3005
	ReqCreateACL  int32 = 3006
	ReqUpdateACL  int32 = 3007
	ReqDeleteACL  int32 = 3008
	ReqGetACL     int32 = 3009
	ReqListACLs   int32 = 3010
)

// maxAdminBody bounds the body of these requests.
const maxAdminBody = 1 << 20

// An operation answers a request that Admit has passed.
type operation func(*Control, request) (*remoting.Command, error)

// Handle adds the requests that administer access control to m. name and addr
// identify the server in answers.
func (c *Control) Handle(m *remoting.Mux, name, addr string) {
	hasUsers := c != nil && c.cfg.hasUsers()
	if !hasUsers { // RocketMQ dropped these codes in favour of users
		c.handle(m, c != nil, "aclEnable", map[int32]operation{
			ReqUpdateAccount:      (*Control).updateAccount,
			ReqDeleteAccount:      (*Control).deleteAccount,
			ReqUpdateWhiteList:    (*Control).updateWhiteList,
			ReqGetAccounts:        (*Control).getAccounts,
			ReqGetAccountVersions: func(c *Control, _ request) (*remoting.Command, error) { return c.accountVersions(name, addr) },
		})
	}
	c.handle(m, hasUsers, "authenticationEnabled", map[int32]operation{
		ReqGetUser:   (*Control).getUser,
		ReqListUsers: (*Control).listUsers,
		ReqGetACL:    (*Control).getACL,
		ReqListACLs:  (*Control).listACLs,
	})
	for code := range userChanges {
		c.handle(m, hasUsers, "authenticationEnabled", map[int32]operation{code: (*Control).changeUsers})
	}
}

// userChanges has the changes of users and policies, by request code.
var userChanges = map[int32]func(request, users) error{
	ReqCreateUser: createUser,
	ReqUpdateUser: updateUser,
	ReqDeleteUser: deleteUser,
	ReqCreateACL:  putACL,
	ReqUpdateACL:  putACL,
	ReqDeleteACL:  deleteACL,
}

// kinds names what each setting switches on.
var kinds = map[string]string{"aclEnable": "accounts", "authenticationEnabled": "users"}

func (c *Control) handle(m *remoting.Mux, on bool, setting string, operations map[int32]operation) {
	for code, op := range operations {
		m.Handle(func(_ context.Context, conn *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
			if !on {
				return nil, remoting.Errorf(cmp.Or(failureCodes[code], remoting.CodeSystemError), "access control by %s is off; start the server with %s=true, as the manual shows under \"Access control and TLS\"", kinds[setting], setting)
			}
			caller, err := c.Authenticate(cmd, conn.Source().Addr())
			if err != nil {
				return nil, err
			}
			return op(c, request{Caller: caller, cmd: cmd})
		}, code)
	}
}

func (r request) decodeBody(v any) error {
	if len(r.cmd.Body) > maxAdminBody {
		return remoting.Errorf(remoting.CodeInvalidParameter, "The body has more than %d bytes", maxAdminBody)
	}
	if err := decodeRequestJSON(r.cmd.Body, v); err != nil {
		return malformed.In("body", remoting.Errorf(remoting.CodeSystemError, "The body: %v", err))
	}
	return nil
}

// decodeJSON is json.Unmarshal with errors that quote no value.
func decodeJSON(data []byte, v any) error {
	err := json.Unmarshal(data, v)
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("not JSON at offset %d", e.Offset)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("%s has the wrong type at offset %d", cmp.Or(e.Field, "the value"), e.Offset)
	}
	return err
}

func jsonResponse(v any) (resp *remoting.Command, err error) {
	resp = handler.Success()
	resp.Body, err = json.Marshal(v)
	return resp, err
}

// orEmpty returns a list that is written as [] if it has no items. Java reads a list that is missing
// as null, at which RocketMQ's dashboard fails.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
