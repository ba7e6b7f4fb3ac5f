package waitwire

import (
	"fmt"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/remoting"
)

// A Release ends the invisible time of a group's popped messages.
type Release struct {
	Group string
	Topic string // "": all
	// HiddenFor chooses the messages that are hidden for at least so long, from their pop until their redelivery.
	HiddenFor time.Duration
	DryRun    bool
}

// Encode puts r into a request.
func (r Release) Encode(req *remoting.Command) {
	req.Ext.Set("group", r.Group)
	req.Ext.Set("topic", r.Topic)
	req.Ext.Set("hiddenFor", r.HiddenFor.String())
	req.Ext.Set("dryRun", strconv.FormatBool(r.DryRun))
}

// Decode is the inverse of Encode.
func (r *Release) Decode(req *remoting.Command) (err error) {
	r.Group, r.Topic = req.Ext.Value("group"), req.Ext.Value("topic")
	text := req.Ext.Value("hiddenFor")
	if r.HiddenFor, err = time.ParseDuration(text); err != nil || r.HiddenFor < 0 {
		return malformed.In("hiddenFor", fmt.Errorf("hiddenFor is %.20q; it must be a time such as 10m", text))
	}
	r.DryRun, err = dryRunOf(req)
	return err
}

func dryRunOf(req *remoting.Command) (bool, error) {
	dryRun, err := strconv.ParseBool(req.Ext.Value("dryRun"))
	if err != nil {
		return false, malformed.In("dryRun", fmt.Errorf("dryRun is %.20q; it must be true or false", req.Ext.Value("dryRun")))
	}
	return dryRun, nil
}

// Ended counts the messages whose wait a request has ended, and those that it has left waiting.
type Ended struct {
	Count int64 `json:"count"`
	Left  int64 `json:"left"`
}
