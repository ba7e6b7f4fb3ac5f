package check

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/migrate"
	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// config is what the rest of the check needs of the configuration files.
type config struct {
	topics     map[string]topicConfig
	haveTopics bool            // topics.json could be read
	groups     map[string]bool // nil if subscriptionGroup.json could not be read
	removed    removals.Table
	ends       []queueends.End // sorted
}

// topicConfig is what is needed of one topic.
type topicConfig struct {
	read, write int32
	batch       bool
	unreadable  bool // by its permissions
}

// Files that the check compares with the store.
var (
	topicsFile       = statefile.Topics.Rel()
	groupsFile       = statefile.Groups.Rel()
	offsetsFile      = statefile.Offsets.Rel()
	lightOffsetsFile = statefile.LightOffsets.Rel()
	delayFile        = statefile.DelayOffsets.Rel()
)

// maxTopics bounds the memory for the names of topics and of groups.
const maxTopics = 1_000_000

var errNoFile = errors.New("missing")

// wellFormed returns the content of a file if a broker can parse it.
func (c *checker) wellFormed(s *sink, rel string) ([]byte, error) {
	data, ok := c.slurp(s, c.path(rel), javajson.MaxSize, ruleConfigJSON)
	if !ok {
		return nil, errNoFile
	}
	if data = javajson.Text(data); len(bytes.TrimSpace(data)) == 0 {
		return nil, errors.New("empty")
	}
	if _, _, err := javajson.Verify(data); err != nil {
		return nil, err
	}
	return data, jsonscan.Walk(data, func(path []string, v jsonscan.Node) error {
		if slices.Contains(path, "$ref") {
			return jsonscan.Errorf(v.Offset, "a reference ($ref), which is not supported")
		}
		return nil
	})
}

// loadJSON reports whether file rel or its .bak can be read, and passes the values
// of that one to visit, which may be nil.
func (c *checker) loadJSON(s *sink, rel string, visit func([]string, jsonscan.Node)) bool {
	data, err := c.wellFormed(s, rel)
	if why := err; why != nil {
		off := int64(0)
		if e, ok := errors.AsType[*jsonscan.Error](why); ok {
			off = int64(e.Offset)
		}
		switch data, err = c.wellFormed(s, rel+".bak"); {
		case err == nil && errors.Is(why, javajson.ErrChecksum):
			f := Finding{Severity: Error, File: rel, Count: 1, Repair: "start the broker, which takes the .bak, or make a new store with gantry store repair",
				Meaning: "the file is corrupt; after a crash its .bak may be missing the last change"}
			s.put(ruleConfigJSON, f, "%v; its .bak can be read and is used", why)
		case err == nil:
			s.addAs(ruleConfigJSON, Warning, rel, off, "%v; its .bak can be read and is used", why)
		case err != errNoFile:
			s.add(ruleConfigJSON, rel, off, "%v, and the .bak is no better: %v", why, err)
		case why != errNoFile:
			s.add(ruleConfigJSON, rel, off, "%v, and there is no .bak", why)
		}
	}
	if err == nil && visit != nil {
		err = jsonscan.Walk(data, func(path []string, v jsonscan.Node) error {
			visit(path, v)
			return nil
		})
	}
	return err == nil
}

// readConfig reads the topics, which decide about the kinds of queues, and the
// removals, which decide which records have a queue.
func (c *checker) readConfig() error {
	s := c.movingSink()
	defer s.flush()
	c.config.topics = map[string]topicConfig{}
	c.config.haveTopics = c.loadJSON(s, topicsFile, c.config.topicValue)
	c.config.ends, _ = queueends.Load(statefile.QueueEnds.In(c.fs, c.dir)) // checkConfig reports a corrupt file
	slices.SortFunc(c.config.ends, queueends.Compare)
	removed, _ := removals.Load(c.fs, c.dir, c.commitLogDirs()) // checkConfig reports a corrupt file
	c.config.removed = removed.Table
	purged, _ := removals.LoadPurged(c.fs, c.dir, c.commitLogDirs())
	report := func(file string, foreign []string) {
		for _, name := range foreign {
			s.add(ruleConfigTopics, file, 0, "the entry of topic %s does not belong to this log and is ignored", quoteShort(name))
		}
	}
	report(statefile.Removals.Rel(), removed.Foreign)
	report(statefile.Purges.Rel(), purged.Foreign)
	return nil
}

// topicValue takes in one value of topics.json.
func (c *config) topicValue(path []string, v jsonscan.Node) {
	if len(path) < 2 || path[0] != "topicConfigTable" || len(c.topics) >= maxTopics {
		return
	}
	const permRead = 4
	t := c.topics[path[1]]
	n, isNumber := jsonscan.ParseInt(v.Text, 32)
	switch strings.Join(path[2:], "/") {
	case "readQueueNums":
		t.read = int32(n)
	case "writeQueueNums":
		t.write = int32(n)
	case "perm":
		t.unreadable = isNumber && n&permRead == 0
	case "attributes/queue.type":
		t.batch = v.Text == "BatchCQ"
	}
	c.topics[path[1]] = t
}

// isSystemTopic reports whether brokers know a topic without configuration.
func isSystemTopic(name string) bool {
	switch name {
	case message.ScheduleTopic, message.HalfTopic, message.OpHalfTopic, "TRANS_CHECK_MAX_TIME_TOPIC", "RMQ_SYS_TRACE_TOPIC",
		"TBW102", "BenchmarkTest", "SELF_TEST_TOPIC", "OFFSET_MOVED_EVENT", "CHECKPOINT_TOPIC":
		return true
	}
	return strings.HasPrefix(name, message.SystemPrefix)
}

// checkConfig checks that the files can be read, and that topics, groups, offsets
// and queues fit each other.
func (c *checker) checkConfig() error {
	s := c.movingSink()
	defer s.flush()
	groups := map[string]bool{}
	if c.loadJSON(s, groupsFile, func(path []string, _ jsonscan.Node) {
		if len(path) == 2 && path[0] == "subscriptionGroupTable" && len(groups) < maxTopics {
			groups[path[1]] = true
		}
	}) {
		c.config.groups = groups
	}
	present := map[string]bool{}
	for _, e := range c.list(s, c.path("config")) {
		name := strings.TrimSuffix(e.Name, ".bak")
		rel := "config/" + name
		switch {
		case e.IsDir():
			s.add(ruleForeign, "config/"+e.Name, 0, "a folder in config: settings in RocksDB")
		case present[rel], rel == topicsFile, rel == groupsFile: // read already
		case rel == offsetsFile, rel == lightOffsetsFile:
			c.loadJSON(s, rel, func(path []string, v jsonscan.Node) { c.consumerOffset(s, rel, path, v) })
		case rel == delayFile:
			c.loadJSON(s, rel, func(path []string, v jsonscan.Node) { c.delayOffset(s, rel, path, v) })
		case !statefile.Of(name).Opaque:
			c.loadJSON(s, rel, nil)
		case statefile.Of(name).Name == "" && !migrate.Removes(name) && name != "broker.properties" && name != "plain_acl.yml":
			s.leftover("config/" + e.Name)
		}
		present[rel] = true
		if c.ctx.Err() != nil {
			return c.ctx.Err()
		}
	}
	// A store that no broker has served has none of a broker's files.
	hasLostTopicsFile := !present[topicsFile] && (present[groupsFile] || present[offsetsFile])
	if c.config.haveTopics || hasLostTopicsFile {
		c.checkTopics(s)
	}
	for _, name := range slices.Sorted(maps.Keys(c.config.topics)) {
		group, isRetry := strings.CutPrefix(name, message.RetryPrefix)
		if isRetry && !present[offsetsFile] && !present[lightOffsetsFile] {
			s.addAs(ruleConfigOffsets, Info, offsetsFile, 0, "missing, although group %s has a retry topic", quoteShort(group))
		}
		if isRetry && !present[groupsFile] {
			s.addAs(ruleConfigTopics, Info, groupsFile, 0, "missing, although group %s has a retry topic", quoteShort(group))
		}
	}
	return nil
}

// checkTopics reports queues that consumers cannot reach. checkTypes reports those
// that are beyond the write queues too.
func (c *checker) checkTopics(s *sink) {
	for _, name := range slices.Sorted(maps.Keys(c.queues.topics)) {
		t, known := c.config.topics[name]
		writeOnly := func(q *queue) bool { return q.ID >= t.read && (q.ID < t.write || t.read < 0) }
		switch dir := consumequeue.SimpleDir + "/" + name; {
		case message.IsLight(name), isSystemTopic(name):
		case !known:
			s.add(ruleConfigTopics, dir, 0, "the topic has queues but is not in topics.json")
		case slices.ContainsFunc(c.queues.topics[name].queues, writeOnly):
			s.add(ruleConfigTopics, dir, 0, "the topic has more queues than its readQueueNums in topics.json, %d", t.read)
		case t.unreadable && !strings.HasPrefix(name, message.DLQPrefix):
			s.addAs(ruleConfigTopics, Info, dir, 0, "the topic's perm in topics.json does not allow reading")
		}
	}
}

// consumerOffset looks at one value of the consumer offsets: rules 42 and 43.
func (c *checker) consumerOffset(s *sink, rel string, path []string, v jsonscan.Node) {
	if len(path) < 2 || v.First == 'n' {
		return
	}
	var topicName string
	id := int32(0)
	switch {
	case path[0] == "offsetTable":
		name, group, ok := base.SplitOffsetKey(path[1])
		if len(path) == 2 {
			groupIsValid := group != "" && (!strings.Contains(group, "@") || message.IsLight(group))
			if !ok || name == "" || !groupIsValid {
				s.add(ruleConfigTopics, rel, int64(v.Offset), "key %s is not topic@group", quoteShort(path[1]))
			} else if !c.topicExists(name) {
				s.add(ruleConfigTopics, rel, int64(v.Offset), "topic %s of key %s does not exist", quoteShort(name), quoteShort(path[1]))
			} else if c.config.groups != nil && !c.config.groups[group] && !isSystemTopic(name) {
				s.addAs(ruleConfigTopics, Info, rel, int64(v.Offset), "group %s has offsets but is not in subscriptionGroup.json", quoteShort(group))
			}
			return
		}
		n, err := strconv.ParseInt(path[2], 10, 32)
		if len(path) != 3 || !ok {
			return
		}
		if err != nil || n < 0 {
			s.add(ruleConfigOffsets, rel, int64(v.Offset), "%s: %s is no queue id", quoteShort(path[1]), quoteShort(path[2]))
			return
		}
		topicName, id = name, int32(n)
	case path[0] == "lmqOffsetTable" && len(path) == 2:
		name, _, ok := base.SplitOffsetKey(path[1])
		if !ok {
			s.add(ruleConfigTopics, rel, int64(v.Offset), "key %s is not topic@group", quoteShort(path[1]))
			return
		}
		topicName = name
	default:
		return
	}
	off, ok := v.Int()
	if !ok {
		s.add(ruleConfigOffsets, rel, int64(v.Offset), "%s queue %d: %s is no offset", quoteShort(path[1]), id, quoteShort(v.Text))
		return
	}
	end := c.queueEnd(topicName, id)
	if t, known := c.config.topics[topicName]; known && off > 0 && id >= max(t.read, t.write) && c.queues.topics[topicName] == nil {
		s.add(ruleConfigOffsets, rel, int64(v.Offset), "%s: the topic has no queue %d", quoteShort(path[1]), id)
		return
	}
	isBeyondEnd := off > end && c.queueEndsAreFinal()
	if off < 0 || isBeyondEnd {
		s.add(ruleConfigOffsets, rel, int64(v.Offset), "%s queue %d: offset %d, but the queue ends at %d", quoteShort(path[1]), id, off, end)
	} else if off > end && c.abort && !c.live {
		s.addAs(ruleConfigOffsets, Info, rel, int64(v.Offset), "%s queue %d: offset %d, but the queue ends at %d before recovery", quoteShort(path[1]), id, off, end)
	}
}

// queueEndsAreFinal reports whether an offset beyond the end of its queue is a fault. After a crash and in a
// running store the queues may lack their last units, and the ends of queues in RocksDB are not read.
func (c *checker) queueEndsAreFinal() bool { return !c.abort && !c.live && !c.rocksQueues }

// queueEnd is the offset after a queue's last unit. For a queue without units it is
// the end that a replica has saved, or 0.
func (c *checker) queueEnd(name string, id int32) (end int64) {
	if t := c.queues.topics[name]; t != nil {
		if q := c.queueFor(t, id); q != nil && q.firstPhy >= 0 {
			return q.max
		} else if q != nil {
			end = q.max
		}
	}
	if i, ok := slices.BinarySearchFunc(c.config.ends, queueends.End{Topic: name, QueueID: id}, queueends.Compare); ok {
		return int64(c.config.ends[i].Offset)
	}
	return end
}

// topicExists reports whether offsets of a topic belong to something.
func (c *checker) topicExists(name string) bool {
	if !c.config.haveTopics || c.queues.topics[name] != nil || isSystemTopic(name) {
		return true
	}
	if _, ok := c.config.topics[name]; ok {
		return true
	}
	return strings.HasPrefix(name, message.RetryPrefix) || strings.HasPrefix(name, message.LightPrefix)
}

// delayOffset looks at one value of delayOffset.json: rule 44.
func (c *checker) delayOffset(s *sink, rel string, path []string, v jsonscan.Node) {
	if len(path) != 2 || path[0] != "offsetTable" {
		return
	}
	level, err := strconv.ParseInt(path[1], 10, 32)
	isAboveLastLevel := c.o.DelayLevels != "" && int(level) > c.delays.Max()
	if err != nil || level < 1 || isAboveLastLevel {
		s.add(ruleConfigDelay, rel, int64(v.Offset), "%s is no delay level", quoteShort(path[1]))
		return
	}
	off, ok := v.Int()
	if !ok || off < 0 {
		s.add(ruleConfigDelay, rel, int64(v.Offset), "level %d: %s is no offset", level, quoteShort(v.Text))
		return
	}
	end := c.queueEnd(message.ScheduleTopic, int32(level-1))
	if off > end && !c.rocksQueues && !c.live {
		sev := Warning
		if c.abort {
			sev = Info
		}
		s.addAs(ruleConfigDelay, sev, rel, int64(v.Offset), "level %d: offset %d, but queue %d of %s ends at %d", level, off, level-1, message.ScheduleTopic, end)
	}
}

func itoa(n int64) string { return fmt.Sprint(n) }
