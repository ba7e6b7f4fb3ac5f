package waitwire

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/remoting"
)

// A RetryEnd ends the retries that a group which pulls has of the messages that a seek skips.
type RetryEnd struct {
	Group  string `json:"-"`
	DryRun bool   `json:"-"`
	Topic  string `json:"topic"`
	// Before is the store time of the first message that stays, in ms. If it is 0, Next has the offset of that
	// message in each queue, by queue id.
	Before int64           `json:"before,omitempty"`
	Next   map[int32]int64 `json:"next,omitempty"`
}

// Encode puts r into a request.
func (r RetryEnd) Encode(req *remoting.Command) {
	req.Ext.Set("group", r.Group)
	req.Ext.Set("dryRun", strconv.FormatBool(r.DryRun))
	req.Body, _ = json.Marshal(r) // it has only texts and numbers
}

// Decode is the inverse of Encode.
func (r *RetryEnd) Decode(req *remoting.Command) (err error) {
	if err := json.Unmarshal(req.Body, r); err != nil {
		return malformed.In("body", fmt.Errorf("the body does not say which retries end: %w", err))
	}
	r.Group = req.Ext.Value("group")
	r.DryRun, err = dryRunOf(req)
	return err
}
