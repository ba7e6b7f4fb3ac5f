package archived

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// A ledger is the file config/archive.json. The JSON keys of its types are the format; some differ from the Go names.
type ledger struct {
	file *statefile.File

	// saving is held across a write of the file, and guards saved.
	saving sync.Mutex
	saved  []byte
	shared atomic.Pointer[sharedLedger] // of saved

	mu      sync.Mutex
	content ledgerContent
}

// A sharedLedger is an encoded groupLedger.
type sharedLedger struct {
	data   []byte
	digest string
}

type ledgerContent struct {
	groupLedger
	Member memberLedger `json:"member,omitzero"`
}

// A groupLedger is the part that slaves copy from their master.
type groupLedger struct {
	Deleted []deletion `json:"deleted"`
	// Group names the replica group in the archive. RestoredAt is that of the directory that has drawn the name.
	Group      string `json:"group,omitempty"`
	RestoredAt int64  `json:"restoredAt,omitempty"`
	// Claims has the ids of the group's claims, the newest last.
	Claims []string `json:"claims,omitempty"`
	// Writer is Store.writer of the master that has made the last of them.
	Writer string `json:"writer,omitempty"`
	// RunningTime counts the ms in which a master has run while ended messages waited to be erased.
	RunningTime int64 `json:"ran,omitempty"`
	// Purges has the last purge of each queue, by generation and queue id.
	Purges byQueue[archive.Note] `json:"purges,omitempty"`
	// Marks has the highest mark of each queue that this group has set or seen, by generation and queue id.
	Marks byQueue[message.QueueOffset] `json:"marks,omitempty"`
	// EndedAtOriginal has, on a restored broker, the offsets that the original's archive skips and that need no further
	// report, by topic and queue id.
	EndedAtOriginal byQueue[[]offsetRange] `json:"withdrawn,omitempty"`
	// MasterEvictions has the master's evictions that are not settled, by topic and queue id.
	MasterEvictions byQueue[[]eviction] `json:"departed,omitempty"`
	// Notifications is raised by a master to make its slaves read their views again.
	Notifications int64 `json:"calls,omitempty"`
}

// A memberLedger is the part that concerns only this broker.
type memberLedger struct {
	// Followed says that this broker has copied another member's ledger since it last made a claim.
	Followed bool `json:"followed,omitempty"`
	// Masters has the Writer of the last ledgers that this broker has copied, the newest last.
	Masters []string `json:"masters,omitempty"`
	// Obsolete has the claims of old masters of this group that the present master does not know, each with the name of
	// its register. They are to be withdrawn.
	Obsolete map[string]string `json:"obsolete,omitempty"`
	// Uncompared has, for each topic, where the log ended when this broker became the master. An entry stays, also across
	// restarts, until the topic's queues have been compared with the archive.
	Uncompared map[string]message.PhysicalOffset `json:"unchecked,omitempty"`
	// Evictions are by topic and queue id.
	Evictions byQueue[[]eviction] `json:"departures,omitempty"`
}

// byQueue has values by a topic or a generation, and by queue id.
type byQueue[V any] map[string]map[int32]V

// put sets the value of a queue if it is present, and otherwise deletes it.
func (m *byQueue[V]) put(name string, queueID int32, v V, isPresent bool) {
	if !isPresent {
		delete((*m)[name], queueID)
		if len((*m)[name]) == 0 {
			delete(*m, name)
		}
		return
	}
	if *m == nil {
		*m = make(byQueue[V])
	}
	if (*m)[name] == nil {
		(*m)[name] = make(map[int32]V)
	}
	(*m)[name][queueID] = v
}

// loadLedger returns an empty ledger beside an error.
func loadLedger(fsys vfs.FS, dir string) (*ledger, error) {
	l := &ledger{file: statefile.Archive.In(fsys, dir)}
	err := statefile.Load(l.file, nil, func(c ledgerContent) { l.content = c })
	l.content.dropInvalid()
	data, shared := l.encode()
	l.saved = data
	l.shared.Store(shared)
	return l, err
}

// dropInvalid drops malformed ids. They become parts of object names, where ".." would name another object.
func (g *groupLedger) dropInvalid() {
	g.Claims = slices.DeleteFunc(g.Claims, func(id string) bool { return !archive.IsID(id) })
	g.Deleted = slices.DeleteFunc(g.Deleted, func(d deletion) bool { return !archive.IsID(d.ID) })
	if !archive.IsID(g.Group) {
		g.Group = ""
	}
}

// ClaimsOf returns the claims of the group whose store is in dir, for the tools that read its archive.
// It returns nil if they are not known.
func ClaimsOf(fsys vfs.FS, dir string) archive.Claims {
	if l, _ := loadLedger(fsys, dir); len(l.content.Claims) > 0 {
		return l
	}
	return nil
}

// Has implements archive.Claims.
func (l *ledger) Has(claim string) (known bool) {
	l.use(func(c *ledgerContent) { known = slices.Contains(c.Claims, claim) })
	return known
}

// IDs implements archive.Claims.
func (l *ledger) IDs() (ids []string) {
	l.use(func(c *ledgerContent) { ids = slices.Clone(c.Claims) })
	return ids
}

// use lets f read and change the content. Changes are durable after the next save.
func (l *ledger) use(f func(*ledgerContent)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.content)
}

// change is use and save.
func (l *ledger) change(f func(*ledgerContent)) error {
	l.use(f)
	return l.save()
}

func (l *ledger) encode() (data []byte, shared *sharedLedger) {
	shared = new(sharedLedger)
	l.use(func(c *ledgerContent) {
		data, _ = json.Marshal(c) // it has only numbers and text
		shared.data, _ = json.Marshal(c.groupLedger)
	})
	sum := sha256.Sum256(shared.data)
	shared.digest = hex.EncodeToString(sum[:16])
	return append(data, '\n'), shared
}

// save writes the file if the content has changed.
func (l *ledger) save() error {
	l.saving.Lock()
	defer l.saving.Unlock()
	data, shared := l.encode()
	if bytes.Equal(data, l.saved) {
		return nil
	}
	if err := l.file.Save(data); err != nil {
		return err
	}
	l.saved = data
	l.shared.Store(shared)
	return nil
}

// Ledger returns the part of config/archive.json that the members of a group share, as it is saved, and its digest.
func (s *Store) Ledger() (data []byte, digest string) {
	shared := s.ledger.shared.Load()
	return shared.data, shared.digest
}

// TakeLedger replaces that part by another member's. data is nil if the other member has the same.
func (s *Store) TakeLedger(data []byte) error {
	var theirs groupLedger
	if data != nil {
		if err := json.Unmarshal(data, &theirs); err != nil {
			return fmt.Errorf("the %s of another replica: %w", statefile.Archive.Rel(), err)
		}
		theirs.dropInvalid()
	}
	inUse := s.InUse()
	return s.ledger.change(func(c *ledgerContent) {
		if data != nil {
			for _, id := range c.Claims {
				if !slices.Contains(theirs.Claims, id) {
					c.noteObsolete(id)
				}
			}
			if theirs.Notifications != c.Notifications || !slices.Equal(theirs.Claims, c.Claims) { // other notes count now
				s.viewEpoch.Add(1)
			}
			c.groupLedger = theirs
			c.Member.noteMaster(theirs.Writer)
		}
		c.Member.Followed, c.Member.Uncompared = inUse || c.Group != "", nil
	})
}

func (c *ledgerContent) noteObsolete(claim string) {
	if c.Member.Obsolete == nil {
		c.Member.Obsolete = make(map[string]string)
	}
	c.Member.Obsolete[claim] = c.registerName()
}
