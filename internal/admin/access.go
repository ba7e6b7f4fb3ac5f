package admin

import (
	"context"
	"encoding/json"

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
	if err != nil {
		return nil, err
	}
	if answer != nil && len(resp.Body) > 0 {
		err = badAnswer(addr, code, json.Unmarshal(resp.Body, answer))
	}
	return resp.Ext, err
}
