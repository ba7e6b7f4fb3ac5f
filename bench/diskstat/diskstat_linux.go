package diskstat

import (
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	tracing   = "/sys/kernel/tracing"
	syncEvent = tracing + "/events/ext4/ext4_sync_file_enter/id"
)

// Open begins to count at the disk of dir.
func Open(dir string) *Disk {
	var st unix.Stat_t
	_ = unix.Stat(dir, &st) // there is no device 0:0, so all counts stay 0
	major, minor := unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev))
	d := &Disk{stat: fmt.Sprintf("/sys/dev/block/%d:%d/stat", major, minor)}
	const minorBits = 20 // in the kernel's own numbers of devices
	if err := d.countSyncs(major<<minorBits | minor); err != nil {
		log.Printf("syncs are not counted: %v", err)
		d.Close()
	}
	return d
}

func (d *Disk) countSyncs(device uint32) error {
	if _, err := os.Stat(syncEvent); err != nil {
		_ = unix.Mount("tracefs", tracing, "tracefs", 0, "") // the next line fails if this does
	}
	text, err := os.ReadFile(syncEvent)
	if err != nil {
		return err
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return err
	}
	const allProcesses, noGroup = -1, -1
	for cpu := 0; ; cpu++ {
		event, err := unix.PerfEventOpen(&unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: id}, allProcesses, cpu, noGroup, unix.PERF_FLAG_FD_CLOEXEC)
		if cpu > 0 && (err == unix.EINVAL || err == unix.ENODEV) { // there is no such processor
			return nil
		}
		if err != nil {
			return fmt.Errorf("open a perf event: %w", err)
		}
		d.syncs = append(d.syncs, event)
		if err := setFilter(event, fmt.Sprint("dev == ", device)); err != nil {
			return fmt.Errorf("filter a perf event: %w", err)
		}
	}
}

func setFilter(event int, filter string) error {
	text := append([]byte(filter), 0)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(event), unix.PERF_EVENT_IOC_SET_FILTER, uintptr(unsafe.Pointer(&text[0]))); errno != 0 {
		return errno
	}
	return nil
}

// Counts returns the present counts.
func (d *Disk) Counts() (c Counts) {
	const sector = 512
	text, _ := os.ReadFile(d.stat) // a file system without a device has none
	var other, sectors int64
	_, _ = fmt.Sscan(string(text), &other, &other, &other, &other, &c.Writes, &other, &sectors)
	c.Bytes = sectors * sector
	for _, event := range d.syncs {
		var count [8]byte
		_, _ = unix.Read(event, count[:]) // an open counter can be read
		c.Syncs += int64(binary.NativeEndian.Uint64(count[:]))
	}
	return c
}

// Close ends the counting of syncs.
func (d *Disk) Close() {
	for _, event := range d.syncs {
		_ = unix.Close(event) // nothing was written
	}
	d.syncs = nil
}
