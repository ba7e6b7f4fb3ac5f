package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// CallAccess sends one of the requests of package access, which have plain fields and
// standard JSON. body and answer may be nil; a response without a body leaves answer as it is.
func (a *Admin) CallAccess(ctx context.Context, addr string, code int32, fields map[string]string, body, answer any) (ext remoting.Fields, err error) {
	req := remoting.NewRequest(code, nil)
	for name, value := range fields {
		req.Ext.Set(name, value)
	}
	if body != nil {
		if req.Body, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	resp, err := a.Invoke(ctx, addr, req)
	if e, ok := errors.AsType[*remoting.Error](err); ok && e.Code == remoting.CodeSystemError && e.Remark != "" {
		return nil, remarkError{addr, e}
	}
	if err != nil {
		return nil, err
	}
	if answer != nil && len(resp.Body) > 0 {
		err = BadAnswer(addr, code, json.Unmarshal(resp.Body, answer))
	}
	return resp.Ext, err
}

// A remarkError leaves out the response code. Servers reject most of these requests with SYSTEM_ERROR, although nothing is broken.
type remarkError struct {
	addr string
	err  *remoting.Error
}

func (e remarkError) Error() string { return e.addr + " answers: " + e.err.Remark }
func (e remarkError) Unwrap() error { return e.err }

// An AccessChange is a request that changes users, policies or accounts.
type AccessChange struct {
	Code   int32
	Fields map[string]string
	Body   any
}

// ChangeAccess sends a change to one server, and returns the server's warning if it has one.
func (a *Admin) ChangeAccess(ctx context.Context, addr string, c AccessChange) (warning string, err error) {
	ext, err := a.CallAccess(ctx, addr, c.Code, c.Fields, c.Body, nil)
	return ext.Value(ownfield.Warning), err
}

// AskAccess returns the body of a response, or the zero T if it has none.
func AskAccess[T any](ctx context.Context, a *Admin, addr string, code int32, fields map[string]string) (body T, err error) {
	_, err = a.CallAccess(ctx, addr, code, fields, nil, &body)
	return body, err
}

// An AccessTable is the users or the policies of a server.
type AccessTable[T any] struct {
	Noun, Field               string // Field names one row in requests
	Key                       func(T) string
	get, list, create, update int32
}

// The tables of access control.
var (
	Users = AccessTable[access.UserInfo]{
		"user", "username", func(u access.UserInfo) string { return u.Name },
		access.ReqGetUser, access.ReqListUsers, access.ReqCreateUser, access.ReqUpdateUser,
	}
	ACLs = AccessTable[access.ACLInfo]{
		"acl", "subject", func(acl access.ACLInfo) string { return acl.Subject },
		access.ReqGetACL, access.ReqListACLs, access.ReqCreateACL, access.ReqUpdateACL,
	}
)

// Get returns a row, or nil if the server lacks it.
func (t AccessTable[T]) Get(ctx context.Context, a *Admin, addr, key string) (*T, error) {
	return AskAccess[*T](ctx, a, addr, t.get, map[string]string{t.Field: key})
}

// Read returns the rows with these keys, or without keys those that pass filters.
func (t AccessTable[T]) Read(ctx context.Context, a *Admin, addr string, keys []string, filters map[string]string) (rows []T, err error) {
	if len(keys) == 0 {
		return AskAccess[[]T](ctx, a, addr, t.list, filters)
	}
	for _, key := range keys {
		row, err := t.Get(ctx, a, addr, key)
		if err != nil || row == nil {
			return nil, cmp.Or(err, NotFoundf("%s has no %s %q", addr, t.Noun, key))
		}
		rows = append(rows, *row)
	}
	return rows, nil
}

// Create returns the change that adds a row.
func (t AccessTable[T]) Create(row T) AccessChange {
	return AccessChange{t.create, map[string]string{t.Field: t.Key(row)}, row}
}

// Update returns the change that sets what row has in an existing row.
func (t AccessTable[T]) Update(row T) AccessChange {
	return AccessChange{t.update, map[string]string{t.Field: t.Key(row)}, row}
}

// Put returns the one of Create and Update that fits the server at addr, and the row that it has now, or nil.
func (t AccessTable[T]) Put(ctx context.Context, a *Admin, addr string, row T) (c AccessChange, old *T, err error) {
	old, err = t.Get(ctx, a, addr, t.Key(row))
	if old != nil {
		return t.Update(row), old, err
	}
	return t.Create(row), nil, err
}

// DeleteUser returns the change that deletes a user and its policies.
func DeleteUser(name string) AccessChange {
	return AccessChange{access.ReqDeleteUser, map[string]string{"username": name}, nil}
}

// DeletePolicyEntry returns the change that deletes a subject's entry for a resource, or all
// its entries if resource is "". The type "" stands for Custom.
func DeletePolicyEntry(subject, policyType, resource string) AccessChange {
	fields := map[string]string{"subject": subject, "resource": resource}
	if policyType != "" {
		fields["policyType"] = policyType
	}
	return AccessChange{access.ReqDeleteACL, fields, nil}
}
