package replica

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// letterLog has a record of 100 bytes for each letter.
type letterLog struct {
	oneRecordLog
	letters string
}

func logOf(letters string) letterLog {
	return letterLog{oneRecordLog{stalledLog{end: offset(100 * len(letters))}}, letters}
}

func (l letterLog) RecordAt(from offset) (offset, []byte, error) {
	i := (from + 99) / 100
	if int(i) >= len(l.letters) {
		return 0, nil, base.ErrNotFound
	}
	return 100 * i, bytes.Repeat([]byte{l.letters[i]}, 100), nil
}

func TestCommonEnd(t *testing.T) {
	for name, c := range map[string]struct {
		theirs             string
		fork, expiredSince offset
		want               offset // -1: an error
	}{
		"diverged":                        {theirs: "abcdxy", fork: unlimited, want: 400},
		"equal again after the new epoch": {theirs: "abxdef", fork: 200, want: 200},
		"an epoch that was not saved":     {theirs: "abcdef", fork: 200, want: 600},
		"expired during the comparison":   {theirs: "abcdefgh", fork: unlimited, expiredSince: 700, want: -1},
		"only common records expired":     {theirs: "abcdxy", fork: unlimited, expiredSince: 100, want: 400},
	} {
		theirs := logOf(c.theirs)
		peer := testEnv(func(req *remoting.Command) (*remoting.Command, error) {
			if req.Code == remoting.ReqGetBrokerRuntimeInfo {
				return handler.BodyResponse(&remoting.KVTable{Table: map[string]string{
					"commitLogMinOffset": fmt.Sprint(int64(c.expiredSince)), "commitLogMaxOffset": fmt.Sprint(int64(theirs.end)),
				}}), nil
			}
			var h remoting.ViewMessageRequest
			if err := remoting.DecodeHeader(req.Ext, &h); err != nil || offset(h.Offset) < c.expiredSince {
				return remoting.NewResponse(remoting.CodeSystemError, "no record"), err
			}
			resp := handler.Success()
			_, resp.Body, _ = theirs.RecordAt(offset(h.Offset))
			return resp, nil
		}).peer("master")
		got, err := commonEnd(t.Context(), logOf("abcdef"), remoteLog{Peer: peer, end: theirs.end, java: true}, c.fork)
		if err != nil {
			got = -1
		}
		if got != c.want {
			t.Errorf("%s: %d, %v, want %d", name, got, err, c.want)
		}
	}
}
