// Package copyprops names the properties of retries and dead letters that both the store and the tools read.
// Package letterwire describes them, but links the wire protocol, which the store must not.
package copyprops

const (
	// ForwardedTo names the topic of a message that has inherited the properties of an earlier copy.
	ForwardedTo = "GANTRY_FORWARDED_TO"
	// Failure has the position of a pull retry's first failure, and the store time and the topic of its original.
	Failure = "GANTRY_FAILURE"
)
