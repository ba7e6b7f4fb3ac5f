// Package access decides which requests a client may make. It has both of
// RocketMQ's models: the accounts of plain_acl.yml (ACL 1.0, RocketMQ 4) and
// users with policies (ACL 2.0, RocketMQ 5).
//
// A [Control] turns a signature or a password into a [Caller], which is checked
// against the [Need] values of a request. requests.go lists those for every
// remoting code. A nil *Control means that access control is off; it allows
// everything. A [Screen] withholds the copies of a denied topic's messages, such as dead letters.
//
// The rules in force are an immutable snapshot, so checks take no lock. A change
// is validated and written to disk before it replaces the snapshot. No error and
// no log line of this package contains a secret or a signature.
package access
