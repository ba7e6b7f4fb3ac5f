package remotingapi

import (
	"context"
	"strconv"

	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// queryMessage answers 12 QUERY_MESSAGE. A client gets older messages by asking
// again with lastKey set to the position of the first one that it got.
func (a *API) queryMessage(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.QueryMessageRequest) (*remoting.Command, error) {
	opts := store.QueryOptions{
		From: max(h.BeginTimestamp, 0), To: h.EndTimestamp,
		Max:       int(h.MaxNum),
		UniqueKey: h.UniqueKeyQuery || h.IndexType == "U",
		Tag:       h.IndexType == "T",
	}
	if at, err := strconv.ParseInt(h.LastKey, 10, 64); err == nil && at > 0 {
		opts.Before = message.PhysicalOffset(at)
	}
	withholds, err := a.Access.Screen(c, cmd, h.Topic)
	if err != nil {
		return nil, err
	}
	body, rest, err := a.queryScreened(ctx, h, opts, cmd.Ext.Value(ownfield.Search), withholds)
	if err != nil {
		return nil, err
	}
	var to remoting.QueryMessageResponse
	resp := handler.Success()
	if len(body) == 0 && rest == nil {
		resp.Code, resp.Remark = remoting.CodeQueryNotFound, "can not find message, maybe time range not correct"
	} else {
		t, at := a.Store.Indexed()
		to.IndexLastUpdateTimestamp, to.IndexLastUpdatePhyOffset = t, int64(at)
	}
	resp.SetHeader(&to)
	if rest != nil {
		resp.Ext.Set(ownfield.Search, rest.String())
	}
	resp.Body = body
	return resp, nil
}

// query runs a query whole, or one step of it if the request has ownfield.Search.
func (a *API) query(ctx context.Context, h *remoting.QueryMessageRequest, opts store.QueryOptions, search string) (body []byte, rest *archivewire.Cursor, err error) {
	if search == "" {
		body, err = a.Ops.Lookup().Query(ctx, h.Topic, h.Key, opts)
		return body, nil, err
	}
	var from *archivewire.Cursor
	if search != archivewire.SearchLog {
		if from, err = archivewire.ParseCursor(search); err != nil {
			return nil, nil, remoting.Errorf(remoting.CodeInvalidParameter, "%s: %v", ownfield.Search, err)
		}
	}
	return a.Ops.Lookup().QueryInSteps(ctx, h.Topic, h.Key, opts, from)
}

// viewMessage answers 33 VIEW_MESSAGE_BY_ID. Replicas, which sign as administrators, compare
// their logs with it and set aside what it does not find.
func (a *API) viewMessage(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.ViewMessageRequest) (*remoting.Command, error) {
	read := a.Ops.Lookup().RecordAt
	if a.Access == nil && h.ForReplica || a.Access != nil && a.Access.FromAdministrator(c, cmd) {
		read = func(ctx context.Context, at message.PhysicalOffset) ([]byte, error) {
			return a.Ops.Lookup().AnyRecordAt(ctx, at, h.ForReplica)
		}
	}
	at := message.PhysicalOffset(h.Offset)
	loan := a.Ops.Lookup().BorrowRecord(at)
	rec, err := read(ctx, at)
	resp := handler.BytesResponse(rec)
	passLoan(loan, resp, err)
	return resp, err
}
