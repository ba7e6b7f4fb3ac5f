package bench

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

// A Footprint is what a process holds of the machine at one moment.
type Footprint struct {
	Resident    int64 `json:"residentBytes"` // with mapped files
	Cgroup      int64 `json:"cgroupBytes"`   // all that its cgroup is charged with
	PageTables  int64 `json:"pageTableBytes"`
	Mappings    int64 `json:"mappings"`
	Descriptors int64 `json:"descriptors"`
	Threads     int64 `json:"threads"`
}

// SetFootprint sets Memory and Footprint, apart from Cgroup, to what a process has now. It needs Linux.
func (r *Result) SetFootprint(pid int) error {
	dir := fmt.Sprintf("/proc/%d/", pid)
	maps, mapsErr := os.ReadFile(dir + "maps")
	descriptors, fdErr := os.ReadDir(dir + "fd")
	status := func(name string) int64 { return procNumber(dir+"status", name) }
	r.Memory, r.Footprint = privateMemory(pid), Footprint{
		Resident: status("VmRSS") << 10, PageTables: status("VmPTE") << 10, Threads: status("Threads"),
		Mappings: int64(strings.Count(string(maps), "\n")), Descriptors: int64(len(descriptors)),
	}
	if r.Footprint.Resident == 0 { // its files are empty until its parent has waited for it
		return fmt.Errorf("process %d has ended", pid)
	}
	return errors.Join(mapsErr, fdErr)
}

// DiskRead returns the bytes that a process has read from disks, or 0 if the kernel does not count them.
func DiskRead(pid int) int64 { return procNumber(fmt.Sprintf("/proc/%d/io", pid), "read_bytes") }
