package remotingapi

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// This file applies an access.Screen to queries and lists.

// queryScreened is query without the withheld messages. It fills their places with older messages,
// because a client takes a short page for the last one.
func (a *API) queryScreened(ctx context.Context, h *remoting.QueryMessageRequest, opts store.QueryOptions, search string, withholds access.Screen) (body []byte, rest *archivewire.Cursor, err error) {
	if withholds == nil {
		return a.query(ctx, h, opts, search)
	}
	isInArchive := search != "" && search != archivewire.SearchLog // there the cursor says whether more follows
	for {
		page, rest, err := a.query(ctx, h, opts, search)
		if err != nil {
			return nil, nil, err
		}
		kept, withheld := ops.SplitWithheld(page, withholds)
		body = slices.Concat(kept, body) // the oldest come first
		if len(withheld) == 0 || isInArchive || len(body) >= lookup.MaxQueryBytes {
			return body, rest, nil
		}
		oldest, err := message.ParseHeader(page)
		if err != nil {
			return nil, nil, err
		}
		hasOlder := oldest.PhysicalOffset > 0 && (opts.Before == 0 || oldest.PhysicalOffset < opts.Before)
		if !hasOlder || countRecords(body) >= opts.Max {
			return body, rest, nil
		}
		opts.Before = oldest.PhysicalOffset
	}
}

func countRecords(records []byte) (n int) {
	for ; len(records) > 0; n++ {
		records = records[message.Size(records):]
	}
	return n
}

// withholdKeys takes the keys of withheld messages out of a list of what waits.
func (a *API) withholdKeys(c *remoting.Conn, cmd *remoting.Command, list any) error {
	labelled, ok := list.(interface{ Labels() []*waitwire.Label })
	if !ok {
		return nil
	}
	withholds, err := a.Access.KeyScreen(c, cmd, cmd.Ext.Value("topic"))
	if withholds == nil {
		return err
	}
	isShown := func(id string) bool {
		_, at, err := message.ParseOffsetID(id)
		if err != nil {
			return false
		}
		m, err := a.MessageAt(at)
		return err == nil && !withholds(&m.Message)
	}
	for _, l := range labelled.Labels() {
		if l.Keys != "" && !isShown(l.OffsetMsgID) {
			l.Keys = ""
		}
	}
	return nil
}
