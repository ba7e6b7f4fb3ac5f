package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// A member keeps its vote, a snapshot and the entries behind it in one file:
//
//	gantry-raft 2 <CRC-32 of the rest, 8 hex digits>\n
//	<an image as JSON>
//
// A file that begins with "gantry-raft 1" is the same without tenures. It is read, but not written.
//
// The state is small and changes rarely, so each change replaces the file
// atomically. A crash leaves the old file or the new one; anything else is corruption.
const (
	fileName    = "raft.state"
	maxFileSize = 256 << 20

	rejoinAdvice = "if the other members of the group run, move this file away and start again: the member copies their state"
)

// identity says which member a file or a request is from.
type identity struct {
	Group   string   `json:"group"`
	Members []string `json:"members"`
	Self    string   `json:"self"`
	// Founding is the id of the group's founding, once the member has applied it.
	Founding string  `json:"founding,omitempty"`
	Tenures  Tenures `json:"tenures,omitempty"`
}

func (n *Node[V]) identity() identity {
	return identity{n.opts.Group, n.opts.Members, n.opts.Self, n.Local().founding, n.knownTenures()}
}

func (id identity) sameGroup(other identity) bool {
	return id.Group == other.Group && slices.Equal(id.Members, other.Members)
}

func (id identity) describe() string {
	return fmt.Sprintf("member %q of group %q with members %q", id.Self, id.Group, id.Members)
}

// An image is everything that raft needs after a restart.
type image struct {
	Owner    identity `json:"owner"`
	Term     uint64   `json:"term"`
	Vote     uint64   `json:"vote"`
	Commit   uint64   `json:"commit"`
	Snapshot entry    `json:"snapshot"`
	Entries  []entry  `json:"entries"`
	// Bootstrap is the sender's Options.Bootstrap in a response. A file does not have it.
	Bootstrap bool `json:"bootstrap,omitempty"`
}

type entry struct {
	Index uint64          `json:"index"`
	Term  uint64          `json:"term"`
	Data  json.RawMessage `json:"data,omitempty"`
}

// firstTerm is the term of a group that has never held an election.
const firstTerm = 1

// firstImage is what every member of a new group begins with.
func firstImage(owner identity) *image {
	return &image{Owner: owner, Term: firstTerm, Commit: 1, Snapshot: entry{1, firstTerm, []byte("{}")}}
}

func imageOf(owner identity, s *raft.MemoryStorage) (*image, error) {
	hard, _, hardErr := s.InitialState()
	snap, snapErr := s.Snapshot()
	last, lastErr := s.LastIndex()
	if err := errors.Join(hardErr, snapErr, lastErr); err != nil {
		return nil, err
	}
	im := &image{
		Owner: owner, Term: hard.GetTerm(), Vote: hard.GetVote(), Commit: hard.GetCommit(),
		Snapshot: entry{snap.GetMetadata().GetIndex(), snap.GetMetadata().GetTerm(), snap.Data},
	}
	if last == im.Snapshot.Index {
		return im, nil
	}
	entries, err := s.Entries(im.Snapshot.Index+1, last+1, math.MaxUint64)
	for _, e := range entries {
		im.Entries = append(im.Entries, entry{e.GetIndex(), e.GetTerm(), e.Data})
	}
	return im, err
}

func (im *image) hardState() *pb.HardState {
	return &pb.HardState{Term: new(im.Term), Vote: new(im.Vote), Commit: new(im.Commit)}
}

func (im *image) snapshot() *pb.Snapshot {
	conf := new(pb.ConfState)
	for i := range im.Owner.Members {
		conf.Voters = append(conf.Voters, uint64(i+1))
	}
	s := im.Snapshot
	return &pb.Snapshot{Data: s.Data, Metadata: &pb.SnapshotMetadata{Index: &s.Index, Term: &s.Term, ConfState: conf}}
}

func (im *image) entries() []*pb.Entry {
	var all []*pb.Entry
	for _, e := range im.Entries {
		all = append(all, &pb.Entry{Index: &e.Index, Term: &e.Term, Data: e.Data})
	}
	return all
}

func (im *image) last() entry {
	if len(im.Entries) == 0 {
		return im.Snapshot
	}
	return im.Entries[len(im.Entries)-1]
}

func headerOf(version int, body []byte) string {
	return fmt.Sprintf("gantry-raft %d %08x", version, crc32.ChecksumIEEE(body))
}

func (im *image) encode() ([]byte, error) {
	body, err := json.Marshal(im)
	return append([]byte(headerOf(2, body)+"\n"), body...), err
}

func decodeImage(data []byte) (*image, error) {
	header, body, _ := bytes.Cut(data, []byte("\n"))
	if want := headerOf(2, body); string(header) != want && string(header) != headerOf(1, body) {
		return nil, fmt.Errorf("the first line is %.40q, the content needs %q", header, want)
	}
	im := new(image)
	return im, json.Unmarshal(body, im)
}

// GroupIn returns the name of the group whose member has used dir, or "" if none has.
func GroupIn(fsys vfs.FS, dir string) (string, error) {
	group, _, err := OwnerOf(fsys, dir)
	return group, err
}

// OwnerOf is GroupIn, but also returns the id of the group's founding, if the member has stored one.
func OwnerOf(fsys vfs.FS, dir string) (group, founding string, err error) {
	path := filepath.Join(dir, fileName)
	data, err := vfs.ReadFile(fsys, path, maxFileSize)
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	im, err := decodeImage(data)
	if err != nil {
		return "", "", base.Corruptf(path, 0, "%v; %s", err, rejoinAdvice)
	}
	return im.Owner.Group, im.Owner.Founding, nil
}

func (n *Node[V]) path() string { return filepath.Join(n.opts.Dir, fileName) }

// load reads the file. Without one, a member that is alone creates it, and any other
// has to join.
func (n *Node[V]) load() error {
	data, err := vfs.ReadFile(n.opts.FS, n.path(), maxFileSize)
	switch {
	case errors.Is(err, fs.ErrNotExist) && len(n.opts.Members) == 1:
		return n.save(firstImage(n.identity()))
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	im, err := decodeImage(data)
	if err != nil {
		return base.Corruptf(n.path(), 0, "%v; %s", err, rejoinAdvice)
	}
	own := n.identity()
	tenure, storedTenure := own.Tenures[own.Self], im.Owner.Tenures[own.Self]
	if own.sameGroup(im.Owner) && storedTenure < tenure {
		return nil // the member has moved here since the file was written, so joining replaces it
	}
	if storedTenure > tenure {
		return fmt.Errorf("%s was written after member %s had moved, which this machine does not know; start it while the others run", n.path(), own.Self)
	}
	if !own.sameGroup(im.Owner) || own.Self != im.Owner.Self {
		return fmt.Errorf("%s belongs to %s, not to %s: only addresses may change; correct the settings or take another directory",
			n.path(), im.Owner.describe(), own.describe())
	}
	n.SetTenures(im.Owner.Tenures)
	n.stored.Store(im)
	// A killed process may have renamed the file without syncing the directory.
	return n.opts.FS.SyncDir(n.opts.Dir)
}

func (n *Node[V]) save(im *image) error {
	n.saving.Store(new(time.Now()))
	defer n.saving.Store(nil)
	data, err := im.encode()
	if err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(n.opts.FS, n.path(), data); err != nil {
		return err
	}
	n.stored.Store(im)
	return nil
}
