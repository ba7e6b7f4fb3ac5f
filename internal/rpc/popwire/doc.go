// Package popwire has what a broker and its clients exchange in a pop: receipt handles,
// the messages of a response with their offsets, and the names of retry topics
// (RocketMQ: ExtraInfoUtil, KeyBuilder). It does not depend on the store, so a client can
// import it. Package pop tracks the messages in flight on the broker.
package popwire
