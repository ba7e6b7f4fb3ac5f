// Package shipper runs the manual's page on HTTP as printed, with curl and with a real log shipper:
//
//	.ci/long shipper
//
// It also compares the CPU time of batches over HTTP and over remoting:
//
//	go test -tags interop ./interop/shipper -bench BatchCPU -benchtime 20x
package shipper
