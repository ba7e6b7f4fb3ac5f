package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// impair makes the share of archive and backup fail for one member, or for all.
func impair(how Impairment) func(*nemesis, *host) {
	return func(n *nemesis, _ *host) {
		hosts := pick(n.random, n.brokers, n.brokers, []*host{n.master}, []*host{pick(n.random, n.brokers...)})
		n.count(nil, "for", describeAll(hosts, func(h *host) string { return h.name }))
		for _, h := range hosts {
			n.impair(h, share, func() func() {
				mend := h.virtual().ImpairShare(how)
				return func() {
					if mend(); how == ShareFull {
						n.archiveFullUntil = time.Now()
					}
				}
			})
		}
	}
}

// usualListingLag is how late a bucket lists at most without an outage. Episodes meet only that.
const usualListingLag = 8 * time.Second

// hasBucket reports whether archive and backup are in buckets, which they are for a whole run.
func (p *Plan) hasBucket() bool {
	return slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Fault == "listings-late" })
}

// delayListings makes the buckets list much later than they have so far.
func (n *nemesis) delayListings(*host) {
	w, most := n.world.(VirtualWorld), pick(n.random, 30*time.Second, 10*time.Minute)
	n.impair(n.master, listings, func() func() {
		n.count(nil, "by up to", most)
		w.SetListingLag(most)
		g, master := n.group, n.lastElected.Load()
		return func() {
			base.ReachedIf(g.lastElected.Load() != master, "master-changes-while-listings-are-late")
			w.SetListingLag(usualListingLag)
		}
	})
}

func archiveOfBroker(g *group) []string {
	return []string{filepath.Join(g.shared("archive"), objects.Escape(g.name))}
}

// archiveFiles returns the objects of the group's archive.
func (g *group) archiveFiles() []string {
	fsys, _ := g.world.Share()
	return filesBelow(fsys, archiveOfBroker(g)[0])
}

// segments returns those of the workloads' topics.
func (g *group) segments() []string {
	return slices.DeleteFunc(g.archiveFiles(), func(path string) bool {
		topic := topicOfSegment(path)
		return !strings.HasSuffix(path, ".seg") || strings.HasPrefix(topic, topicKind.name) || strings.HasPrefix(topic, message.RetryPrefix)
	})
}

// topicOfSegment takes the name out of BROKER/TOPIC/ID/QUEUE/START.seg.
func topicOfSegment(path string) string {
	name, _ := objects.Unescape(filepath.Base(filepath.Dir(filepath.Dir(filepath.Dir(path))))) // a broker has escaped it
	return name
}

func directoriesOfQueues(g *group) (dirs []string) {
	return slices.Compact(namesOf(g.segments(), filepath.Dir))
}

// oldGenerations returns the directories of generations that the master only reads.
func oldGenerations(g *group) (dirs []string) {
	var table remoting.TopicConfigTable
	_ = g.operator.ask(g.master.Addr, remoting.ReqGetAllTopicConfig, nil, "", &table) // then there is none
	for _, dir := range slices.Compact(namesOf(directoriesOfQueues(g), filepath.Dir)) {
		for _, t := range table.Topics {
			if strings.Contains(t.Attributes["archive.id"], ":"+filepath.Base(dir)) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// checkGenerations returns an error if the archive of one of the master's topics has been deleted.
// A broker that has once found it does not look again, and takes it for empty.
func (g *group) checkGenerations() error {
	var table remoting.TopicConfigTable
	err := g.operator.ask(g.master.Addr, remoting.ReqGetAllTopicConfig, nil, "", &table)
	fsys, _ := g.world.Share()
	for _, name := range slices.Sorted(maps.Keys(table.Topics)) {
		if id, _, _ := strings.Cut(table.Topics[name].Attributes["archive.id"], ":"); id != "" && err == nil {
			if _, err = fsys.Stat(filepath.Join(archiveOfBroker(g)[0], objects.Escape(name), id, "topic.json")); err != nil {
				err = fmt.Errorf("%s exists, and its archive does not: %w", name, err)
			}
		}
	}
	return err
}

// hide moves an object or a directory away. putBack returns the objects that have not been
// created anew meanwhile, as a copy that arrives late does.
func (n *nemesis) hide(path string) (putBack func()) {
	fsys, _ := n.world.Share()
	hidden := n.shared(fmt.Sprint("hidden-", n.name, n.lastID.Add(1)))
	if fsys.Rename(path, hidden) != nil { // it has been deleted since it was listed
		return func() {}
	}
	return func() {
		files := filesBelow(fsys, hidden)
		if e, err := fsys.Stat(hidden); err == nil && !e.IsDir() {
			files = []string{hidden}
		}
		for _, file := range files {
			to := path + strings.TrimPrefix(file, hidden)
			n.must(tools, fsys.MkdirAll(filepath.Dir(to)))
			if err := fsys.RenameNew(file, to); !errors.Is(err, fs.ErrExist) {
				n.must(tools, err)
			}
		}
		n.must(tools, vfs.RemoveAll(fsys, hidden))
	}
}

// loseObject takes a segment out of the archive. Its readers must get errors until the operator
// puts it back, or gives its messages up.
func (n *nemesis) loseObject(*host) {
	segments := n.segments()
	if len(segments) == 0 {
		return
	}
	g, path, forGood := n.group, pick(n.random, segments...), n.chance(3)
	n.impair(n.master, share, func() func() {
		n.count(nil, path, map[bool]string{true: "for good"}[forGood])
		putBack := n.hide(path)
		if !forGood {
			return putBack
		}
		return func() {
			n.remedies = append(n.remedies, func() { g.giveUpSegment(path) })
		}
	})
}

// giveUpSegment excuses the messages from a lost segment's start to that of the next one. A compacted
// segment overlaps others, so it may have had any message of its queue.
func (g *group) giveUpSegment(path string) {
	topic, dir := topicOfSegment(path), filepath.Dir(path)
	queue, err := strconv.Atoi(filepath.Base(dir))
	g.must(tools, err)
	from, to := startOfSegment(path), int64(math.MaxInt64)
	for _, other := range g.segments() {
		if start := startOfSegment(other); filepath.Dir(other) == dir && start > from {
			to = min(to, start)
		}
	}
	g.ledger.ArchiveMayLack(topic, func(m *model.Message) bool {
		return m.Indirect || m.Queue == queue && (topic == keyedTopic.name || from <= m.Offset && m.Offset < to)
	})
	g.giveUp(topic)
}

// startOfSegment returns the first offset. A segment's name begins with the nines' complement of that.
func startOfSegment(path string) int64 {
	const nines = "9999999999999999999"
	complement, _ := strconv.ParseUint(filepath.Base(path)[:len(nines)], 10, 64) // a broker has named it
	all, _ := strconv.ParseUint(nines, 10, 64)
	return int64(all - complement)
}

// lateDirectory moves the archive while the group is stopped. One of some directories, or all
// of them, arrive only after the start.
func lateDirectory(candidates func(*group) []string) func(*nemesis, *host) {
	return func(n *nemesis, _ *host) {
		dirs := candidates(n.group)
		if len(dirs) == 0 {
			return
		}
		if n.chance(2) {
			dirs = []string{pick(n.random, dirs...)}
		}
		n.count(nil, strings.Join(dirs, ", "))
		for _, h := range append(n.slavesOf(n.master), n.master) {
			h.stop()
		}
		for _, dir := range dirs {
			defer n.hide(dir)()
		}
		n.startInAnyOrder(n.brokers)
		n.pause(10 * time.Second)
		n.note("the directories arrive")
	}
}
