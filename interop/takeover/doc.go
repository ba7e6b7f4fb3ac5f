// Package takeover tests gantry store convert with Apache's brokers: they write the sources,
// and serve the results as Gantry does. It needs Linux, root, unshare, ip, Java and Maven.
//
//	go test -tags interop ./interop/takeover
//	go test -tags interop ./interop/takeover -v -run Large -large DIR
//
// The second command measures a conversion of more than 5 GB. It keeps the source in DIR for
// the next run.
package takeover
