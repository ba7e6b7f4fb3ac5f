package dledger

import (
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/vfs"
)

// DirPrefix and the member's id are the name of DLedger's directory in a store.
const DirPrefix = "dledger-"

// State is what a member has noted beside its log. A number that is not known is -1.
type State struct {
	Committed int64 // index; it is saved every 3 s, so later entries may be committed too
	Term      int64
	VotedFor  string // in that term
}

// ReadState reads the small files in DLedger's directory. DLedger does not sync them, so one
// that is missing or corrupt is no error.
func ReadState(fsys vfs.FS, dir string) State {
	value := func(file, name string) string {
		for _, suffix := range []string{"", ".bak"} {
			data, _ := vfs.ReadFile(fsys, filepath.Join(dir, file+suffix), 1<<16)
			for line := range strings.Lines(string(data)) {
				if v, ok := strings.CutPrefix(line, name+"="); ok {
					return strings.TrimSpace(v)
				}
			}
		}
		return ""
	}
	number := func(file, name string) int64 {
		n, err := strconv.ParseInt(value(file, name), 10, 64)
		if err != nil {
			return -1
		}
		return max(n, -1)
	}
	return State{number("checkpoint", "committedIndex"), number("currterm", "currTerm"), value("currterm", "voteLeader")}
}
