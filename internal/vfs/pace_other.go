//go:build !linux

package vfs

// Other systems do not tell which reads wait for the disk.
type pace struct{}
