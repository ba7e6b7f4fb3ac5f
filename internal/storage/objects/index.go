package objects

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
)

// An Index is a small folder whose objects every process finds at once, however late the listings are.
//
// Before a writer creates an object in a bucket, it adds the name to a table in the same folder. An object cannot be
// replaced, so each version of the table is a new object with the next number: of two writers one fails, and a reader
// finds the later versions by name from any one. A version is deleted only after a higher one was listed.
//
// A deletion needs no version, because a reader asks for each name. An object that was created without the Index
// is found once it is listed. A directory has no table.
type Index struct {
	Store  Store
	Folder string // with its final "/"
}

const (
	// tablePrefix sorts before digits and letters, where no sweep deletes anything.
	tablePrefix = "-index-"
	// A name stays in so many versions although its object is absent, because its writer may be about to create that.
	pendingVersions = 3
	// So many versions stay before the highest listed one, for a server that lists less than another did.
	spareVersions = 2
	// Shrink writes a version only if that drops so many names.
	namesWorthDropping = 8
	// So many names are asked for side by side. A table may have thousands whose objects are deleted.
	namesAtOnce   = 32
	tableAttempts = 3
	maxHints      = 1 << 16
)

// A table is one version of an Index.
type table struct {
	number int64
	// Names has, for each name, the number of the version that has added it.
	Names map[string]int64 `json:"names"`
	CRC   uint32           `json:"crc"`
}

func (t table) checksum() uint32 {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(t.Names)) {
		text = fmt.Appendf(text, "%s %d\n", name, t.Names[name])
	}
	return crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli))
}

// isPending reports whether the next version has to keep a name although its object is absent.
func (t table) isPending(name string) bool {
	added := t.Names[name]
	return added > 0 && t.number+1 < added+pendingVersions
}

func (x Index) tableName(number int64) string {
	return fmt.Sprintf("%s%s%019d", x.Folder, tablePrefix, number)
}

func parseTableName(name string) (number int64, ok bool) {
	digits, ok := strings.CutPrefix(name, tablePrefix)
	number, err := strconv.ParseInt(digits, 10, 64)
	return number, ok && err == nil && number > 0
}

// A folderState is the newest table of an Index, and a listing.
type folderState struct {
	table
	listed   map[string]bool
	versions []int64 // the listed ones, ascending
}

// List returns the names of the folder's objects in their order. It asks for each by name, except for a listed one for
// which mayBeAbsent is true. That may just have been deleted. mayBeAbsent may be nil.
func (x Index) List(ctx context.Context, mayBeAbsent func(name string) bool) ([]string, error) {
	if !MayListLate(x.Store) {
		s, err := x.listing(ctx)
		return slices.Sorted(maps.Keys(s.listed)), err
	}
	for {
		s, err := x.read(ctx)
		if err != nil {
			return nil, err
		}
		all := maps.Clone(s.listed)
		for name := range s.Names {
			all[name] = true
		}
		absent, err := x.absent(ctx, s.table, slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
			return s.listed[name] && mayBeAbsent != nil && mayBeAbsent(name)
		}))
		if err != nil {
			return nil, err
		}
		for _, name := range absent {
			delete(all, name)
		}
		if len(absent) > 0 { // the replacement may be in a later version
			if now, _, err := x.lastFrom(ctx, s.number); err != nil {
				return nil, err
			} else if now.number != s.number || len(now.Names) != len(s.Names) {
				continue
			}
		}
		return slices.Sorted(maps.Keys(all)), nil
	}
}

// absent returns the names that have no object.
//
// A writer replaces an object by creating the new one and then deleting the old one. If the new one were asked for
// first, both could be missed. So the pending names come last, in the order in which they were added. The writer of
// any other name adds a version after it has created the object.
func (x Index) absent(ctx context.Context, t table, names []string) (absent []string, _ error) {
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(t.Names[a], t.Names[b]) })
	settled := len(names)
	if i := slices.IndexFunc(names, t.isPending); i >= 0 {
		settled = i
	}
	exists := make([]bool, len(names))
	ask := func(_, i int) (err error) {
		exists[i], err = Exists(ctx, x.Store, x.Folder+names[i])
		return err
	}
	err := base.Parallel(ctx, namesAtOnce, settled, ask)
	for i := settled; i < len(names) && err == nil; i++ {
		err = ask(0, i)
	}
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		if !exists[i] {
			absent = append(absent, name)
		}
	}
	return absent, nil
}

// Create is that of Store for a name within the folder.
func (x Index) Create(ctx context.Context, name string, data []byte) error {
	if !MayListLate(x.Store) {
		return x.Store.Create(ctx, x.Folder+name, data)
	}
	for isCreated := false; ; {
		s, err := x.read(ctx)
		if err != nil {
			return err
		}
		// A writer that has slept may have taken the number of a deleted version. Or another writer may have found the
		// object absent, and be about to drop its name. In both cases the name is added again.
		if isCreated && s.isPending(name) {
			x.deleteOldVersions(ctx, s.versions)
			return nil
		}
		err = x.add(ctx, s, name)
		if errors.Is(err, ErrExists) {
			continue
		}
		if err == nil && !isCreated {
			isCreated, err = true, x.Store.Create(ctx, x.Folder+name, data)
		}
		if err != nil {
			return err
		}
	}
}

// Shrink drops the names of deleted objects, if there are many. Until the next Create, each would otherwise cost every
// reader a request.
func (x Index) Shrink(ctx context.Context) error {
	if !MayListLate(x.Store) {
		return nil
	}
	s, err := x.read(ctx)
	if err != nil {
		return err
	}
	next, err := x.successor(ctx, s)
	if err != nil || len(s.Names)-len(next.Names) < namesWorthDropping || len(next.Names) == 0 {
		return err
	}
	if err := x.write(ctx, next); !errors.Is(err, ErrExists) { // another writer has dropped them
		return err
	}
	return nil
}

// add writes the version after s, with one more name.
func (x Index) add(ctx context.Context, s folderState, name string) error {
	next, err := x.successor(ctx, s)
	if err != nil {
		return err
	}
	next.Names[name] = next.number
	return x.write(ctx, next)
}

// successor returns the version after s, without the names of objects that are gone.
func (x Index) successor(ctx context.Context, s folderState) (table, error) {
	next := table{number: s.number + 1, Names: map[string]int64{}}
	maps.Copy(next.Names, s.Names)
	gone, err := x.absent(ctx, s.table, slices.DeleteFunc(slices.Sorted(maps.Keys(s.Names)), func(name string) bool {
		return s.listed[name] || s.isPending(name)
	}))
	for _, name := range gone {
		delete(next.Names, name)
	}
	return next, err
}

// write creates a version. One without names would count as corrupt.
func (x Index) write(ctx context.Context, next table) error {
	next.CRC = next.checksum()
	data, _ := json.Marshal(next) // it has only numbers and text
	return x.Store.Create(ctx, x.tableName(next.number), append(data, '\n'))
}

// deleteOldVersions leaves to the next writer what it cannot delete.
func (x Index) deleteOldVersions(ctx context.Context, listed []int64) {
	for _, number := range listed {
		if number >= listed[len(listed)-1]-spareVersions || x.Store.Delete(ctx, x.tableName(number)) != nil {
			return
		}
	}
}

// read returns the newest table. A version may lack its successor because that is deleted, but a listing afterwards
// then shows a higher one.
func (x Index) read(ctx context.Context) (s folderState, err error) {
	hints := LatenessOf(x.Store).hints
	hint := hints.get(x.Folder)
	t, found, err := x.lastFrom(ctx, hint)
	if err == nil && !found && hint > 0 {
		t, _, err = x.lastFrom(ctx, 0)
	}
	for err == nil {
		if s, err = x.listing(ctx); err != nil {
			break
		}
		if n := len(s.versions); n > 0 && s.versions[n-1] > t.number {
			t, _, err = x.lastFrom(ctx, s.versions[n-1])
			continue
		}
		s.table = t
		hints.put(x.Folder, t.number)
		return s, nil
	}
	return folderState{}, err
}

// listing returns a folderState without a table.
func (x Index) listing(ctx context.Context) (folderState, error) {
	s := folderState{listed: make(map[string]bool)}
	for info, err := range uncorrected(x.Store).List(ctx, x.Folder, "") {
		if err != nil {
			return folderState{}, err
		}
		if number, ok := parseTableName(info.Name); ok {
			s.versions = append(s.versions, number)
		} else if !strings.HasSuffix(info.Name, "/") {
			s.listed[info.Name] = true
		}
	}
	slices.Sort(s.versions)
	return s, nil
}

// lastFrom follows the versions by name from a number on, and reads the last. If that is not found, the table has
// only its number.
func (x Index) lastFrom(ctx context.Context, number int64) (_ table, found bool, _ error) {
	for exists := true; exists; {
		var err error
		if exists, err = Exists(ctx, x.Store, x.tableName(number+1)); err != nil {
			return table{}, false, err
		}
		if exists {
			number++
		}
	}
	if number == 0 {
		return table{}, false, nil
	}
	for range tableAttempts { // the bytes may be corrupted on their way
		t := table{number: number}
		data, err := x.Store.Read(ctx, x.tableName(number), 0, -1)
		if errors.Is(err, ErrNotFound) {
			return t, false, nil
		}
		if err != nil {
			return t, false, err
		}
		isIntact := json.Unmarshal(data, &t) == nil && len(t.Names) > 0 && t.CRC == t.checksum()
		if isIntact {
			return t, true, nil
		}
	}
	return table{}, false, base.Corruptf(x.Store.String()+"/"+x.tableName(number), 0, "the index is corrupt; delete it once the bucket lists the last changes of its folder")
}

// A hintTable has the newest version that this process has seen of each Index, which saves a listing. Any number is
// a valid hint, and a nil table has none.
type hintTable struct {
	mu      sync.Mutex
	numbers map[string]int64 // by folder
}

func (h *hintTable) get(folder string) int64 {
	if h == nil {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.numbers[folder]
}

func (h *hintTable) put(folder string, number int64) {
	if h == nil || number == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.numbers == nil || len(h.numbers) >= maxHints {
		h.numbers = make(map[string]int64)
	}
	h.numbers[folder] = number
}
