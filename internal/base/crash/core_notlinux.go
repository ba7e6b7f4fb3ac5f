//go:build !linux

package crash

func markUndumpable() {}
