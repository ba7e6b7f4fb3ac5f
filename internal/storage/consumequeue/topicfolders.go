package consumequeue

import (
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
)

// TopicFolders says which folder holds the queues of each topic of a store. As in
// RocketMQ, that is the folder with the topic's name.
//
// Where names ignore case, Orders and orders would share one. Claim rejects the second,
// but the log can still have both: from a master, from a copied store, or from before that check.
// The second then gets a folder with an escaped name, which it keeps on any file system.
type TopicFolders struct {
	ignoresCase bool // set while the first table is opened

	mu      sync.RWMutex
	owners  map[string]string // by FoldCase, the topic that has the folder; only if ignoresCase
	escaped map[string]bool
}

// NewTopicFolders returns a value for the tables of one store. The simple one is opened first.
func NewTopicFolders() *TopicFolders {
	return &TopicFolders{owners: make(map[string]string), escaped: make(map[string]bool)}
}

// FoldCase returns the same text for all names that differ only in case.
func FoldCase(name string) string { return strings.ToLower(strings.ToUpper(name)) }

// IgnoresCase reports whether the file system takes names that differ in case for the same.
func (f *TopicFolders) IgnoresCase() bool { return f.ignoresCase }

// Claim reserves the folder with the name of a topic. It fails with ErrName if that
// belongs to another topic, unless the topic has an escaped folder already.
func (f *TopicFolders) Claim(topic string) error {
	f.mu.RLock()
	known := f.hasLocked(topic)
	f.mu.RUnlock()
	if known {
		return nil
	}
	return f.add(topic, false)
}

// Release forgets a topic whose folders were removed.
func (f *TopicFolders) Release(topic string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.escaped, topic)
	if key := FoldCase(topic); f.owners[key] == topic {
		delete(f.owners, key)
	}
}

func (f *TopicFolders) hasLocked(topic string) bool {
	return f.escaped[topic] || (f.ignoresCase && f.owners[FoldCase(topic)] == topic)
}

// rivalLocked returns the other topic whose folder has the name of this one, or "".
func (f *TopicFolders) rivalLocked(topic string) string {
	if !f.ignoresCase {
		return ""
	}
	if owner := f.owners[FoldCase(topic)]; owner != topic {
		return owner
	}
	return ""
}

// add gives a topic its folder. A rival is an error unless evade is set.
func (f *TopicFolders) add(topic string, evade bool) error {
	if err := CheckTopic(topic); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch rival := f.rivalLocked(topic); {
	case f.hasLocked(topic):
	case rival != "" && !evade:
		return fmt.Errorf("%q is %w: the file system ignores case, and %q exists; choose another name", topic, ErrName, rival)
	case rival != "" || f.unwritable(topic):
		if len(escapeTopic(topic)) > MaxTopicBytes {
			return fmt.Errorf("%q is %w on this file system, and too long to be escaped", topic, ErrName)
		}
		f.escaped[strings.Clone(topic)] = true
	case f.ignoresCase:
		topic = strings.Clone(topic)
		f.owners[FoldCase(topic)] = topic
	}
	return nil
}

// unwritable reports whether a topic cannot be the name of its folder even without a
// rival. Outside macOS, a file system that ignores case is likely to be one of Windows.
func (f *TopicFolders) unwritable(topic string) bool {
	looksEscaped := TopicOf(topic) != topic
	if looksEscaped {
		return true
	}
	mayBeWindows := f.ignoresCase && runtime.GOOS != "darwin"
	return mayBeWindows && (strings.ContainsAny(topic, `"*:<>?|`) || strings.TrimRight(topic, ". ") != topic)
}

// nameOf returns the name of a topic's folder, which is never that of a rival.
func (f *TopicFolders) nameOf(topic string) string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.escaped[topic] || f.rivalLocked(topic) != "" {
		return escapeTopic(topic)
	}
	return topic
}

// found notes the folders that a table has, also those without queues.
func (f *TopicFolders) found(names []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range names {
		if topic := TopicOf(name); topic != name {
			f.escaped[topic] = true
		} else if f.ignoresCase && f.rivalLocked(name) == "" {
			f.owners[FoldCase(name)] = name
		}
	}
}

// ignoresCase finds out, without writing, whether names in dir ignore case. names are
// its folders. If none of them tells, the directories above are asked.
func ignoresCase(fsys vfs.FS, dir string, names []string) bool {
	for {
		for _, name := range names {
			other := strings.ToUpper(name)
			if other == name {
				other = strings.ToLower(name)
			}
			if other != name && base.IsPlainName(name) {
				_, err := fsys.Stat(filepath.Join(dir, other))
				return err == nil && !slices.Contains(names, other)
			}
		}
		if dir == filepath.Dir(dir) {
			return false
		}
		dir, names = filepath.Dir(dir), nil
		entries, _ := fsys.List(dir) // one that cannot be listed tells nothing
		for _, e := range entries {
			names = append(names, e.Name)
		}
	}
}
