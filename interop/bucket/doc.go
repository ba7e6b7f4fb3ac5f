// Package bucket runs a real S3 server for tests, SeaweedFS from conda-forge, and a proxy that
// counts its requests and injects faults. It needs the build tag interop and micromamba.
package bucket
