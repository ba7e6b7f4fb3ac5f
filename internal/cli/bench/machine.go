package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// Machine describes the processor, the kernel and the file system of dir.
func Machine(dir string) string {
	const cpu = "/proc/cpuinfo"
	kernel, _, _ := strings.Cut(procText("/proc/sys/kernel/osrelease"), "-")
	return fmt.Sprintf("%d cores of %s (%s, family %s, model %s), Linux %s, %s", runtime.NumCPU(), procField(cpu, "model name"),
		runtime.GOARCH, procField(cpu, "cpu family"), procField(cpu, "model"), kernel, fileSystem(dir))
}

// fileSystem returns the type of the innermost mount around dir.
func fileSystem(dir string) (kind string) {
	dir, _ = filepath.Abs(dir)
	dir, _ = filepath.EvalSymlinks(dir)
	longest := 0
	for line := range strings.Lines(procText("/proc/mounts")) {
		f := strings.Fields(line) // device, mount point, type
		if len(f) > 2 && len(f[1]) >= longest && strings.HasPrefix(dir+"/", strings.TrimSuffix(f[1], "/")+"/") {
			kind, longest = f[2], len(f[1])
		}
	}
	return kind
}

// Meminfo returns a field of /proc/meminfo in bytes.
func Meminfo(field string) int64 { return procNumber("/proc/meminfo", field) << 10 }

// privateMemory returns the resident bytes of a process without its mapped files.
func privateMemory(pid int) int64 {
	return procNumber(fmt.Sprintf("/proc/%d/status", pid), "RssAnon") << 10
}

// procText returns a file of /proc, or "" on a system without it.
func procText(file string) string {
	text, _ := os.ReadFile(file)
	return strings.TrimSpace(string(text))
}

// procField returns the value of the first line "name: value".
func procField(file, name string) string {
	for line := range strings.Lines(procText(file)) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func procNumber(file, name string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(procField(file, name), " kB"), 10, 64)
	return n
}
