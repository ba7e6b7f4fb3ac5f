package sim

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/vfs"
)

// LogFiles returns the positions at which the log files of a store begin.
func LogFiles(fsys vfs.FS, dir string) (starts []int64) {
	entries, _ := fsys.List(filepath.Dir(LogFile(dir, 0))) // an empty disk has no log
	for _, e := range entries {
		if start, err := strconv.ParseInt(e.Name, 10, 64); err == nil {
			starts = append(starts, start)
		}
	}
	return starts
}

// LogFile returns the name of the log file with a position.
func LogFile(dir string, at int64) string {
	return filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", at-at%LogFileSize))
}

func (h *host) logFiles() []int64 { return LogFiles(h.machine.Disk()) }

// logStart returns the position of the first log file, or 0.
func (h *host) logStart() int64 { return append(h.logFiles(), 0)[0] }

// lastLogFile returns the position of the last log file, or 0.
func (h *host) lastLogFile() int64 { return slices.Max(append(h.logFiles(), 0)) }

// largestRecord bounds those of the messages that readers await.
const largestRecord = 2 << 10

// logEnd returns the position after the last byte of the log that is not zero.
func (h *host) logEnd() int64 {
	for _, start := range slices.Backward(h.logFiles()) {
		if n := len(bytes.TrimRight(h.logFrom(start), "\x00")); n > 0 {
			return start + int64(n)
		}
	}
	return 0
}

// logFrom returns the bytes of the log from a position to the end of its file. A missing file has none.
func (h *host) logFrom(at int64) []byte { return h.readLog(make([]byte, LogFileSize), at) }

// readLog is logFrom into a buffer of LogFileSize bytes.
func (h *host) readLog(buffer []byte, at int64) []byte {
	fsys, dir := h.machine.Disk()
	file, err := fsys.Open(LogFile(dir, at), vfs.ReadOnly)
	if err != nil {
		return nil
	}
	defer file.Close()
	n, _ := file.ReadAt(buffer, at%LogFileSize)
	return buffer[:n]
}

// flip inverts a byte of the log. A running broker sees that through its mapping.
func (h *host) flip(at int64) error {
	fsys, dir := h.machine.Disk()
	file, err := fsys.Open(LogFile(dir, at), vfs.ReadWrite)
	if err != nil {
		return err
	}
	b := []byte{0}
	if _, err = file.ReadAt(b, at%LogFileSize); err == nil {
		_, err = file.WriteAt([]byte{^b[0]}, at%LogFileSize)
	}
	return errors.Join(err, file.Close())
}

// filesBelow returns the paths of the files below a directory, which may be missing.
func filesBelow(fsys vfs.FS, dir string) (files []string) {
	entries, _ := fsys.List(dir)
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name); e.IsDir() {
			files = append(files, filesBelow(fsys, path)...)
		} else {
			files = append(files, path)
		}
	}
	return files
}
