package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// writeArchive gives each archived topic a generation of its own, or says why it has none.
func (r *restore) writeArchive(ctx context.Context) error {
	cat, err := r.readCatalog(ctx)
	if err != nil {
		return err
	}
	topics, err := archivedTopics(r.fs, r.dir)
	if err != nil && len(cat.Topics) > 0 { // otherwise the verification judges the file
		return err
	}
	r.claims = cat.Claims
	location, broker := r.archiveOf(r.fs, r.dir), cmp.Or(r.brokerName, cat.Broker)
	progress := r.meter("restoring archived messages", 0, "bytes")
	ids, lostTopics := make(map[string]string), r.lostTables[statefile.Topics.Name]
	departed := make(map[string]map[int32][]archive.Departed)
	for _, h := range topics {
		t, listed := cat.Topics[h.Topic]
		if h.IDs == "" && t.hasExtents() { // an id is saved before any message is archived, so they are an earlier topic's
			t = catalogTopic{}
		}
		lacks := t.lacks(h.Topic)
		// topics.json may have been saved just before or after the topic got a generation.
		if h.IDs != "" && (!listed || !t.precedes(h.IDs) && !strings.HasSuffix(t.IDs, h.IDs)) {
			t, lacks = catalogTopic{}, []string{fmt.Sprintf("topic %s: the restore point is missing all that is older than its log", h.Topic)}
		}
		id := "" // the broker begins an archive with its log
		switch {
		case slices.Contains(r.newTopics, h.Topic):
			lacks = nil
		case r.shareArchive && !h.Compacts:
			id, lacks = r.share(h), nil
		case t.hasExtents():
			if id, err = r.writeGeneration(ctx, archive.Generation{Objects: location, Broker: broker, Topic: h.Topic}, t, progress); err != nil {
				return fmt.Errorf("restore the archive of topic %s: %w", h.Topic, err)
			}
			r.ArchiveDir = objects.Sub(r.archiveOf(r.fs, r.out), objects.Escape(broker)).String()
		case len(lacks) > 0 && h.IDs != "":
			id = r.share(h)
		}
		r.Lacks = append(r.Lacks, lacks...)
		departed[h.Topic] = t.departed(slices.Contains(r.Shared, h.Topic))
		if id != h.IDs {
			ids[h.Topic] = id
		}
	}
	for _, name := range slices.Sorted(maps.Keys(cat.Topics)) {
		isKnown := slices.ContainsFunc(topics, func(h archive.Holding) bool { return h.Topic == name && h.IDs != "" })
		if lostTopics && !isKnown && cat.Topics[name].hasExtents() {
			r.noteHole(fmt.Sprintf("topic %s: its archived messages are not restored, because its entry in %s is lost", name, statefile.Topics.Name))
		}
	}
	return cmp.Or(r.removeStaleGenerations(filepath.Join(r.dir, archive.DefaultDir), slices.Collect(maps.Values(ids)), 2), r.setArchiveIDs(ids), r.noteShared(cat),
		archived.NoteDeparted(r.fs, r.dir, departed))
}

// departed returns what had left the original's log, in the queues for which the restored broker has
// an archive. Any other queue begins with the log, and has no hole.
func (t catalogTopic) departed(isShared bool) map[int32][]archive.Departed {
	queues := make(map[int32][]archive.Departed)
	for id, q := range t.Queues {
		if isShared || len(q.archivedExtents()) > 0 {
			queues[id] = q.Departed
		}
	}
	return queues
}

// noteShared lets the broker tell what has ended in the original's archive since the moment.
func (r *restore) noteShared(cat catalog) error {
	firsts := make(map[string]map[int32]message.QueueOffset)
	for _, topic := range r.Shared {
		firsts[topic] = make(map[int32]message.QueueOffset)
		for id, q := range cat.Topics[topic].Queues {
			firsts[topic][id] = q.First
		}
	}
	return archived.NoteShared(r.fs, r.dir, firsts)
}

func (r *restore) readCatalog(ctx context.Context) (catalog, error) {
	t := r.Tables.table(catalogFile)
	if t == nil {
		return catalog{}, nil
	}
	content, found, err := r.readTable(ctx, r.Tables, *t)
	if !found {
		return catalog{}, err
	}
	return r.parseCatalog(*t, content)
}

// removeStaleGenerations removes what interrupted runs have written to the new store's own archive,
// and this run does not use. The generations are so many directories below dir.
func (r *restore) removeStaleGenerations(dir string, used []string, depth int) error {
	entries, err := r.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		switch name := filepath.Join(dir, e.Name); {
		case err != nil || !e.IsDir():
		case depth > 0:
			err = r.removeStaleGenerations(name, used, depth-1)
		case archive.IsID(e.Name) && !slices.Contains(used, e.Name):
			err = vfs.RemoveAll(r.fs, name)
		}
	}
	return err
}

func (t catalogTopic) hasExtents() bool {
	for _, q := range t.Queues {
		if len(q.Extents) > 0 {
			return true
		}
	}
	return false
}

// share returns the archive.id with which a topic reads the original's generations, and writes none of them.
func (r *restore) share(h archive.Holding) string {
	r.Shared = append(r.Shared, h.Topic)
	return metadata.ArchiveIDSeparator + strings.TrimPrefix(h.IDs, metadata.ArchiveIDSeparator)
}

// setArchiveIDs changes the attribute archive.id of topics, and nothing else. "" removes it.
func (r *restore) setArchiveIDs(ids map[string]string) error {
	if len(ids) == 0 {
		return nil
	}
	var file jsonObject
	if _, _, err := javajson.Load(r.fs, statefile.Topics.PathIn(r.dir), func(c jsonObject) { file = c }); err != nil {
		return err
	}
	err := file.edit(topicsMember, func(topics jsonObject) (err error) {
		for name, id := range ids {
			err = cmp.Or(err, topics.edit(name, func(topic jsonObject) error {
				return topic.edit("attributes", func(attributes jsonObject) (err error) {
					delete(attributes, metadata.AttrArchiveID)
					if id != "" {
						attributes[metadata.AttrArchiveID], err = json.Marshal(id)
					}
					return err
				})
			}))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", statefile.Topics.Name, err)
	}
	content, err := json.Marshal(file)
	if err != nil {
		return err
	}
	old := r.Tables.table(statefile.Topics.Name)
	return r.writeTable(statefile.Topics.Name, javajson.AddChecksum(content), old == nil || old.Private)
}

type jsonObject map[string]json.RawMessage

// edit changes a member that is an object itself.
func (o jsonObject) edit(name string, change func(jsonObject) error) (err error) {
	var member jsonObject
	if err := json.Unmarshal(o[name], &member); err != nil {
		return err
	}
	if err := change(member); err != nil {
		return err
	}
	o[name], err = json.Marshal(member)
	return err
}
