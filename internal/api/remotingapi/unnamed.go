package remotingapi

import (
	"slices"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// isDeliberate reports whether every value of an update is meant, as with Gantry's own tools.
func isDeliberate(cmd *remoting.Command) bool { return cmd.Ext.Value(ownfield.Deliberate) == "true" }

// keepUnnamed decodes the body of an update of a group into g, with the present value for each member that
// the body lacks. The tools of RocketMQ 4 know neither the order of a group nor its retry policy.
func keepUnnamed(body []byte, present remoting.GroupConfig, g *remoting.GroupConfig) error {
	if standard := jsonscan.Standardize(body); standard != nil {
		body = standard
	}
	object, err := jsonscan.Value(body)
	if err != nil {
		return err
	}
	var named [][]byte
	merged := []byte{'{'}
	add := func(name, value []byte) {
		merged = append(append(append(append(merged, name...), ':'), value...), ',')
	}
	err = jsonscan.Members(object, func(name, value []byte) error {
		text, err := jsonscan.Text(name)
		named = append(named, []byte(text))
		add(name, value)
		return err
	})
	if err != nil {
		return err
	}
	present.Attributes = nil // an update has only their changes
	err = jsonscan.Members(remoting.EncodeBody(&present), func(name, value []byte) error {
		text, err := jsonscan.Text(name)
		if !slices.ContainsFunc(named, func(spelling []byte) bool { return jsonscan.SameName(spelling, text) }) {
			add(name, value)
		}
		return err
	})
	if err != nil {
		return err
	}
	merged[len(merged)-1] = '}'
	return remoting.DecodeBody(merged, g)
}
