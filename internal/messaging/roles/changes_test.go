package roles

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

var update = flag.Bool("update", false, "rewrite the transcript in testdata")

// wantFields checks that every field of T has the name and form in full, and what T is without values.
func wantFields[T any](t *testing.T, full, empty string) {
	t.Helper()
	var v T
	if got := must(json.Marshal(v)); string(got) != empty {
		t.Errorf("an empty %T is %s, want %s", v, got, empty)
	}
	full = strings.Join(strings.Fields(full), "")
	if err := json.Unmarshal([]byte(full), &v); err != nil {
		t.Fatal(err)
	}
	if got := must(json.Marshal(v)); string(got) != full {
		t.Errorf("a full %T is\n%s, want\n%s", v, got, full)
	}
	for field, value := range reflect.ValueOf(v).Fields() {
		if value.IsZero() {
			t.Errorf("%T.%s is not in this test", v, field.Name)
		}
	}
}

// Members of different releases exchange these bodies, so a field may be added but never changed.
func TestFieldsOnTheWire(t *testing.T) {
	wantFields[ChangesRequest](t, `{"ofMaster":true,"topics":1,"groups":2,"removals":true,"removalsFrom":{"at":2,"topic":"R"},"formers":0,
		"purgesFrom":{"at":0,"topic":""},"challenge":"c","offsets":0,"offsetsSince":3,"versions":0,
		"archive":"d","undo":"u","slave":"s","logStart":4,
		"firstOffsets":{"T":5},"disk":{"expiredTo":1,"unexpiredTo":2,"full":true},"slaveId":3,"logEnd":4,"absences":true,
		"site":"w","copyTimers":{"from":6,"to":7},"adoptTimers":{"readTo":1,"records":null},"leftOut":{"from":8,"to":9},"waiting":true,"settings":true}`, `{}`)
	wantFields[Changes](t, `{"topics":1,"groups":2,"static":3,"offsetChanges":4,"versionChanges":5,"added":{},"changedGroups":{"table":{},"deleted":["G"]},"resets":{"T@G":{"0":6}},
		"removals":{"R":7},"users":"dQ==","versions":{},"formerChanges":8,"formers":{"R":{"at":7,"time":1}},"nextRemoval":{"at":9,"topic":"S"},
		"purges":{},"nextPurge":{"at":10,"topic":"P"},"kept":{"wanted":1,"needed":2,"unexpired":3,"deleted":0},"keepFrom":0,"absences":{},"readByApplications":["T@G"],
		"retriesFrom":0,"logStart":11,"waitingFrom":0,"leftOut":{"from":0,"to":1,"storedTimestamp":2,"queues":null},
		"restored":"cg==","archiveDigest":"d","archive":{},"undoDigest":"u","undo":{},"settings":{},"handover":{},"offsets":{"T@G":{"0":12}},"nextOffsets":13,"onlyChanged":true}`,
		`{"topics":0,"groups":0,"static":0}`)
}

// A transcript has what members ask each other and which files they replace, in order.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (s *transcript) printf(format string, args ...any) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		fmt.Fprintf(&s.text, format+"\n", args...)
	}
}

func (s *transcript) noteRequest(req *remoting.Command, response []byte, err error) {
	switch {
	case req.Code != remoting.ReqGetTableChanges:
		s.printf("> %s", remoting.RequestName(req.Code))
	case err != nil:
		s.printf("> %s\n< an error", req.Body)
	default:
		s.printf("> %s\n< %s", req.Body, response)
	}
}

type transcribedFS struct {
	vfs.FS
	m *member
}

func (f transcribedFS) Rename(from, to string) error {
	if filepath.Dir(to) == filepath.FromSlash(configDir) && filepath.Ext(from) == ".tmp" {
		f.m.transcript.printf("saves %s", filepath.Base(to))
	}
	return f.FS.Rename(from, to)
}

// The order of requests and of saves decides what a crash or a failover in the middle of a copy leaves.
func TestTranscriptOfCopies(t *testing.T) {
	s := new(transcript)
	withGroup(t, func(master, slave *member) {
		ctx, mirror := slave.t.Context(), slave.ExactMirror(master.peer())
		step := func(name string, copy func()) {
			s.printf("\n# %s", name)
			master.transcript, slave.transcript = s, s
			copy()
			master.transcript, slave.transcript = nil, nil
		}
		master.createTopic("Gone")
		master.check(master.put("T", 3))
		master.check(master.put("Gone", 2))
		slave.copyLog(master)
		step("the first copy", func() { slave.copyAll(mirror) })
		step("nothing has changed", func() { slave.check(mirror.CopyConfig(ctx)) })
		master.createTopic("New")
		step("a client has created a topic", func() { slave.check(mirror.CopyConfig(ctx)) })

		master.check(master.Ops.Changes().DeleteTopic(ctx, "Gone"))
		must(master.Store.Purge(ctx, store.Purge{Topic: "T", Before: math.MaxInt64}))
		master.createGroup("H")
		master.Offsets.AssignReset("G", "T", 0, 1)
		master.check(master.Modes.Set(metadata.Mode{Group: "G", Topic: "T", Mode: "POP"}))
		master.check(master.Versions.Set("G", []metadata.Version{{}}))
		master.check(master.copyRestoredMark([]byte("restored")))
		master.paused = true
		step("everything has changed", func() { slave.copyAll(mirror) })
		step("a slave undoes what its master is missing", func() { slave.check(mirror.RestoreTopics(ctx, 0)) })
		step("a slave asks what waits", func() { must(slave.WaitingFrom(ctx, master.peer())) })

		for _, c := range []struct {
			name    string
			catchUp func(m *member) error
		}{
			{"a master takes newer tables", func(m *member) error { return m.TakeTables(ctx, slave.peer(), 0) }},
			{"a master completes its tables", func(m *member) error { return m.CompleteTables(ctx, slave.peer(), true) }},
			{"a master regains the mark of a restore", func(m *member) error { return m.CatchUpRestoredMark(ctx, slave.peer()) }},
		} {
			m := newMember(master.t)
			m.copyLog(master)
			m.transcript = s
			step(c.name, func() { m.check(c.catchUp(m)) })
			m.transcript = nil
		}
		master.role.Master = false
		step("the master has lost its role", func() { s.printf("fails: %v", mirror.CopyChanges(ctx) != nil) })
	})
	const golden = "testdata/copies.txt"
	if *update {
		if err := os.WriteFile(golden, []byte(s.text.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := s.text.String(), string(must(os.ReadFile(golden))); got != want {
		t.Errorf("the transcript differs from %s; after -update, git diff shows where:\n%s", golden, got)
	}
}
