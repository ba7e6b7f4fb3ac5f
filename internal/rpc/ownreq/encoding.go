package ownreq

import (
	"encoding/json"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// None is a request or a response without content.
type None struct{}

// Bytes is a body that the table does not interpret.
type Bytes []byte

// Refusals are what a proxy has rejected, as malformed.Encode and refused.Encode write it.
type Refusals struct{ Malformed, Clients string }

// Encode puts r into a command.
func (r Refusals) Encode(cmd *remoting.Command) {
	cmd.Body = []byte(r.Malformed)
	cmd.Ext.Set(ownfield.Refused, r.Clients)
}

// Decode is the inverse of Encode.
func (r *Refusals) Decode(cmd *remoting.Command) error {
	r.Malformed, r.Clients = string(cmd.Body), cmd.Ext.Value(ownfield.Refused)
	return nil
}

// A NewTopic is a topic to create on first use. Ordered gives it the flag "order".
type NewTopic struct {
	Topic   string
	Ordered bool
}

// Encode puts t into a command.
func (t NewTopic) Encode(cmd *remoting.Command) {
	cmd.SetHeader(&remoting.RouteInfoRequest{Topic: t.Topic})
	if t.Ordered {
		cmd.Ext.Set(ownfield.Ordered, "true")
	}
}

// Decode is the inverse of Encode.
func (t *NewTopic) Decode(cmd *remoting.Command) error {
	var h remoting.RouteInfoRequest
	err := remoting.DecodeHeader(cmd.Ext, &h)
	t.Topic, t.Ordered = h.Topic, cmd.Ext.Value(ownfield.Ordered) == "true"
	return err
}

// encode puts what p points to into cmd.
func encode(cmd *remoting.Command, p any) (err error) {
	switch v := p.(type) {
	case *None:
	case *Bytes:
		cmd.Body = *v
	case remoting.Header:
		cmd.SetHeader(v)
	case remoting.Body:
		cmd.Body = remoting.EncodeBodyWithBareIDs(v)
	case interface{ Encode(*remoting.Command) }:
		v.Encode(cmd)
	default:
		cmd.Body, err = json.Marshal(v)
	}
	return err
}

// decode is the inverse of encode.
func decode(cmd *remoting.Command, p any) error {
	switch v := p.(type) {
	case *None:
	case *Bytes:
		*v = cmd.Body
	case remoting.Header:
		return remoting.DecodeHeader(cmd.Ext, v)
	case remoting.Body:
		return remoting.DecodeBody(cmd.Body, v)
	case interface{ Decode(*remoting.Command) error }:
		return v.Decode(cmd)
	default:
		if err := json.Unmarshal(cmd.Body, v); err != nil {
			return malformed.In("body", err)
		}
	}
	return nil
}
