// Package gantry offers the message store under the names that it had before it
// moved to package [store]. Every type here is an alias and every function
// forwards, so the two packages can be mixed freely. New programs import store.
//
// The other public packages are:
//
//	message      messages, properties and ids
//	broker       a broker inside a program
//	namesrv      a name server inside a program
//	remoting     RocketMQ's wire protocol
//	gantrytest   a name server and a broker inside a Go test
package gantry
