//go:build linux && (amd64 || arm64)

// Clouddisk is a file in memory that is as slow as the smallest network disks of the clouds. It mounts
// itself over the file that its argument names, says "ready", and serves until it is unmounted or its
// standard input ends. A loop device on that file is the cloud disk of bench/run. It needs root.
//
// Go's timers can be a millisecond late, which is the whole latency of a request. So one goroutine
// does all the work and sleeps in the kernel. Run it with a real-time priority, or it waits for a
// core behind the brokers that it serves.
package main

import (
	"fmt"
	"log"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

const diskSize = 12 << 30

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: clouddisk FILE")
	}
	// After an interrupt, the file system on the disk still has to be unmounted.
	signal.Ignore(os.Interrupt, syscall.SIGTERM)
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1) // only the buffers of requests are allocated, and they are used again
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(file string) error {
	content, err := newImage(diskSize)
	if err != nil {
		return err
	}
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open /dev/fuse: %w", err)
	}
	// This fails the requests that remain. If the last process of a mount namespace ended with the
	// device open, it would wait for its own responses while the kernel unmounts.
	defer unix.Close(device)
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0", device, unix.S_IFREG)
	if err := unix.Mount("clouddisk", file, "fuse", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return fmt.Errorf("mount over %s: %w", file, err)
	}
	fmt.Println("ready")
	return (&server{device: device, content: content}).serve()
}
