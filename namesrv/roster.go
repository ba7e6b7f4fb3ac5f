package namesrv

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/remoting"
)

const (
	rosterFileName = "roster.json"
	// rosterInterval is the least time between two saves of the roster.
	rosterInterval = time.Second
	// maxToldTopicBytes bounds the names of topics in one response.
	maxToldTopicBytes = 256 << 10
)

// A rosterFile keeps the roster across restarts. Routes are not made from it, so the name server
// serves on if the file cannot be read or written, and tells the doctor.
type rosterFile struct {
	fsys     vfs.FS
	path     string // "": no file
	began    int64  // see rosterwire.Roster
	unread   string // why the file was not read at the start
	unsaved  atomic.Pointer[string]
	failures base.RefusalLog

	mu struct {
		sync.Mutex // held while the file is written
		saver      javajson.Saver
		saved      []byte
		isClosed   bool
	}
}

// close rejects all later saves. The topics are taken from the routes, which go when the server closes its connections.
func (f *rosterFile) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.isClosed = true
}

type rosterContent struct {
	Brokers []rosterEntry `json:"brokers"`
	Began   int64         `json:"beganTimestamp,omitempty"`
}

func (s *Server) loadRoster(fsys vfs.FS, dir string) error {
	f := &s.roster
	f.began = s.routes.now().UnixMilli()
	if dir == "" {
		return nil
	}
	f.fsys, f.path = fsys, filepath.Join(dir, rosterFileName)
	_, cause, err := javajson.Load(fsys, f.path, func(c rosterContent) {
		f.began = min(f.began, c.Began) // the clock may have been ahead
		s.routes.restoreRoster(c.Brokers)
	})
	if base.IsShortage(err) { // the file may be good
		return err
	}
	f.mu.saver.Damaged = cause != nil || err != nil
	if err != nil {
		f.unread = fmt.Sprintf("%s could not be read at its start", rosterFileName)
		s.log.Error("the roster cannot be read, so brokers that went offline before this start are forgotten", "file", f.path, "err", err)
	} else if cause != nil {
		s.log.Warn("roster read from its backup", "file", f.path, "err", cause)
	}
	return nil
}

// keepRoster saves the roster after each change, until the server stops.
func (s *Server) keepRoster() {
	for {
		select {
		case <-s.stop:
			return
		case <-s.routes.rosterChanged:
		}
		began := time.Now()
		if s.saveRoster() != nil {
			base.Signal(s.routes.rosterChanged)
		}
		select {
		case <-s.stop:
			return
		case <-time.After(max(rosterInterval, base.Rest(began, 20))): // sorting very many topics takes a while
		}
	}
}

// saveRoster returns nil if the present roster is on stable storage. It logs a failure.
func (s *Server) saveRoster() error {
	f := &s.roster
	if f.path == "" {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.isClosed {
		return errors.New("the roster is not saved, because the name server stops")
	}
	data, _ := json.Marshal(rosterContent{s.routes.rosterEntries(true), f.began}) // strings and integers cannot fail
	if bytes.Equal(data, f.mu.saved) {
		return nil
	}
	f.mu.saved = nil // after a failure the file may have either content
	if err := f.mu.saver.Save(f.fsys, f.path, data); err != nil {
		f.unsaved.Store(new(fmt.Sprintf("%s cannot be written", rosterFileName)))
		f.failures.Note(s.log, slog.LevelError, "", "the roster cannot be saved", "file", f.path, "err", err)
		return fmt.Errorf("save the roster: %w", err)
	}
	f.mu.saved = data
	f.unsaved.Store(nil)
	return nil
}

// describeRoster returns the value of ownfield.Roster.
func (s *Server) describeRoster() string {
	r := rosterwire.Roster{Now: s.routes.now().UnixMilli(), Brokers: []rosterwire.Broker{}, Began: s.roster.began, Problem: s.roster.unread}
	if problem := s.roster.unsaved.Load(); problem != nil {
		r.Problem = *problem
	}
	room := maxToldTopicBytes
	if s.options.Load().DisableAllTopicList {
		room = 0
	}
	for _, e := range s.routes.rosterEntries(false) {
		if !e.HasVanished() {
			e.Topics, e.TopicCount = nil, 0
		}
		for i, name := range e.Topics {
			if room -= len(name); room < 0 {
				e.Topics = e.Topics[:i]
				break
			}
		}
		r.Brokers = append(r.Brokers, e.Broker)
	}
	return r.Encode()
}

// retireBroker answers 60600 GANTRY_RETIRE_BROKER.
func (s *Server) retireBroker(_ context.Context, _ *remoting.Conn, r rosterwire.Retirement) (ownreq.None, error) {
	if err := s.routes.retire(r); err != nil {
		return ownreq.None{}, err
	}
	base.Signal(s.routes.rosterChanged) // a save that fails is repeated
	return ownreq.None{}, s.saveRoster()
}
