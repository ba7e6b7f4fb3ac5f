package handler

import "github.com/gantrymq/gantry/remoting"

// WantsStandardJSON reports whether the sender of a request for a route reads broker ids in quotes.
// An older client may not: rocketmq-client-go up to 2.1.1 takes each such id for 0, and so sends
// to a slave, and lua-resty-rocketmq 0.3 finds no master.
func WantsStandardJSON(req *remoting.Command) bool {
	var h remoting.RouteInfoRequest
	return req.Version >= remoting.Version4_9_4 || remoting.DecodeHeader(req.Ext, &h) == nil && h.AcceptStandardJSONOnly
}

// EncodeRoute returns a route in the form that the sender of req reads.
func EncodeRoute(req *remoting.Command, route *remoting.TopicRouteData) []byte {
	if WantsStandardJSON(req) {
		return remoting.EncodeBody(route)
	}
	return remoting.EncodeBodyWithBareIDs(route)
}
