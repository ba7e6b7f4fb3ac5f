// Package buckets tests the S3 client, the archive and backups against a real S3 server.
// It needs the build tag interop; `.ci/long buckets` runs it.
package buckets
