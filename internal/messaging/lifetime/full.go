package lifetime

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/retention"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// This file tells a producer and the doctor why a disk is full, and what an operator can do.

const (
	// explanationValidity is the least time for which a Fullness is reused. Producers retry at once.
	explanationValidity = time.Second
	// maxHolders bounds Fullness.Holders, and maxHoldersInError keeps the text of an error short.
	maxHolders, maxHoldersInError = 20, 4
)

// A Fullness says what fills a disk. Brokers send it to the doctor as JSON.
type Fullness struct {
	// OtherBytes is what files outside the store's directories take, or 0 if that is unknown.
	OtherBytes int64 `json:"otherBytes"`
	// KeepsUnexpired says that cleanFileForciblyEnable=false keeps the oldest file.
	KeepsUnexpired bool `json:"keepsUnexpired,omitempty"`
	// Holders keep the oldest file that is kept at all, so the disk gets no space until all have let go.
	// MoreHolders is the number of those that are left out.
	Holders     []Holder `json:"holders,omitempty"`
	MoreHolders int      `json:"moreHolders,omitempty"`

	disk vfs.Usage
}

// A Holder is a hold with the command that gives its messages up. If any holder of a file has no
// command, none has: the others would lose their messages for nothing.
type Holder struct {
	Hold
	GiveUp string `json:"giveUp,omitempty"`
}

type explanation struct {
	sync.Mutex // held while the components are asked
	fullness   Fullness
	validUntil time.Time
}

// IsShort reports whether this disk, or that of a slave in sync, needs the space of files that have not expired.
func (k *Keeper) IsShort() bool {
	return k.shortage().UnexpiredTo > 0 || k.env.Store.Stats().DiskFull
}

// Fullness says what fills the disk. The caller may hold no lock of the broker, and must not change the result.
func (k *Keeper) Fullness() Fullness {
	e := &k.explanation
	e.Lock()
	defer e.Unlock()
	if began := time.Now(); !began.Before(e.validUntil) {
		e.fullness = k.measureFullness()
		e.validUntil = time.Now().Add(max(explanationValidity, base.Rest(began, reportReuse)))
	}
	return e.fullness
}

func (k *Keeper) measureFullness() (f Fullness) {
	o := k.env.Store.Options()
	dirs := append([]string{k.env.Store.Dir()}, o.CommitLogDirs...)
	for _, dir := range dirs {
		if u, err := o.FS.DiskUsage(dir); err == nil && u.Ratio() > f.disk.Ratio() {
			f.disk = u
		}
	}
	// Where the store has several disks, its files on all of them count, so other files are never blamed wrongly.
	if own, err := vfs.AllocatedBelow(o.FS, dirs...); err == nil {
		f.OtherBytes = max(f.disk.Used-own, 0)
	}
	first, _ := k.env.Store.Range()
	_, expires := k.env.Store.TimesAt(first)
	f.KeepsUnexpired = k.env.Store.Tuning().KeepUnexpired && expires > k.env.Now()
	takesCopies := 100*f.disk.Ratio() <= retention.ReserveEnd(k.env.Store.Tuning().DiskWarningPercent)
	all := k.holdersOf(k.blockingHolds(takesCopies))
	f.Holders, f.MoreHolders = all[:min(len(all), maxHolders)], max(len(all)-maxHolders, 0)
	return f
}

// blockingHolds returns the holds that keep the files which a full disk has to lose, the oldest first.
// takesCopies says that the disk has room for records that are copied forward.
func (k *Keeper) blockingHolds(takesCopies bool) []Hold {
	first, end := k.env.Store.Range()
	fileSize := message.PhysicalOffset(k.env.Store.Replication().FileSize())
	to := min(max(k.shortage().UnexpiredTo, first+fileSize), end-end%fileSize) // the newest file always stays
	all, _ := k.storeHolds()
	all = slices.DeleteFunc(append(all, k.componentHolds()...), func(h Hold) bool {
		if h.From < to && h.Kind.Yield() == AtExpiry {
			_, expires := k.env.Store.TimesAt(h.From)
			return expires > 0 && expires <= k.env.Now()
		}
		return h.From >= to || h.Kind.Yield() == WhenShort
	})
	slices.SortFunc(all, byPosition)
	// A hold that is about to be copied forward is the cause only if there is no other.
	isMovable := func(h Hold) bool { return h.Kind.Yield() == WhenCopied }
	if firm := slices.DeleteFunc(slices.Clone(all), isMovable); len(firm) > 0 && takesCopies {
		return firm
	}
	return all
}

// holdersOf returns the holders of the oldest file that any of holds keeps, one for each command. holds are sorted by position.
func (k *Keeper) holdersOf(holds []Hold) (holders []Holder) {
	if len(holds) == 0 {
		return nil
	}
	first, _ := k.env.Store.Range()
	fileSize := message.PhysicalOffset(k.env.Store.Replication().FileSize())
	oldest := max(holds[0].From, first)
	fileEnd := oldest - oldest%fileSize + fileSize

	// One seek should free all that a group keeps, also in later files.
	topicsOf := make(map[string][]string)
	for _, h := range holds {
		topics := topicsOf[h.Group]
		if h.isLiftedBySeek() && len(topics) < maxSeekTopics && !slices.Contains(topics, h.queueTopic()) {
			topicsOf[h.Group] = append(topics, h.queueTopic())
		}
	}
	isNamed := make(map[string]bool)
	for _, h := range holds {
		if h.From >= fileEnd {
			break
		}
		topics := topicsOf[h.Group]
		if !slices.Contains(topics, h.queueTopic()) { // the group keeps more topics than one seek names
			topics = []string{h.queueTopic()}
		}
		command := h.command(topics)
		if command == "" {
			return []Holder{{Hold: h}}
		}
		if !isNamed[command] {
			isNamed[command] = true
			holders = append(holders, Holder{h, command + " --broker " + k.env.BrokerName})
		}
	}
	return holders
}

// WhyFull says what fills the disk, and which commands free it. The caller may hold no lock of the broker.
func (k *Keeper) WhyFull() string {
	f := k.Fullness()
	var causes []string
	isOwnDisk := 100*f.disk.Ratio() > k.env.Store.Tuning().DiskWarningPercent // otherwise it is a slave's
	if isOwnDisk && f.OtherBytes > f.disk.Used/2 {
		causes = append(causes, fmt.Sprintf("files outside the data directory take %d %% of the disk (%d MiB), so first remove those that you do not need",
			100*f.OtherBytes/(f.disk.Used+f.disk.Free), f.OtherBytes>>20))
	}
	if f.KeepsUnexpired {
		causes = append(causes, fmt.Sprintf(`cleanFileForciblyEnable=false keeps the commit log until it expires; enlarge the disk, or let consumed messages go sooner with "gantry settings set cleanFileForciblyEnable= --broker %s"`, k.env.BrokerName))
	}
	if len(f.Holders) > 0 {
		causes = append(causes, f.explainHolders())
	}
	if len(causes) == 0 {
		return "nothing keeps old commit log files, so the broker deletes them; if the disk stays full, remove other files from it, or enlarge it"
	}
	return strings.Join(causes, "; besides, ")
}

func (f Fullness) explainHolders() string {
	h, count := f.Holders[0], len(f.Holders)+f.MoreHolders
	if h.GiveUp == "" {
		return fmt.Sprintf(`the commit log is kept by the hold "%s"; "gantry doctor" says how to lift it`, strings.TrimSpace(string(h.Kind)+" "+h.Who))
	}
	if count == 1 {
		who, what, remedy := h.explain()
		return fmt.Sprintf(`%s keeps the commit log with %s; %s, or give them up with "%s"`, who, what, remedy, h.GiveUp)
	}
	var each []string
	for _, h := range f.Holders[:min(count, maxHoldersInError)] {
		who, what, _ := h.explain()
		each = append(each, fmt.Sprintf(`%s with %s ("%s")`, who, what, h.GiveUp))
	}
	if count > len(each) {
		each = append(each, fmt.Sprintf("and %d more, which the doctor lists", count-len(each)))
	}
	return fmt.Sprintf("%d holders keep the oldest commit log file, which is freed only when the messages of all are consumed or given up: %s", count, strings.Join(each, ", "))
}

// explain says who has a hold with a Command, what it keeps, and the fix that loses nothing.
func (h Hold) explain() (who, what, remedy string) {
	switch {
	case h.Kind == DeadLetters:
		return "group " + h.Group, "its dead letters", "resend them"
	case h.isOfDeadLetters(): // with a retention, which a resend does not shorten
		return "group " + h.Group, "its dead letters", "let a group consume them"
	case h.Group == "":
		return "topic " + h.Topic, "messages that no group has read", "consume them"
	}
	return "group " + h.Group, "its unread messages of " + h.Topic, "let it consume them"
}

// Command returns the command that lifts a hold by giving up its messages, or "" if there is none.
func (h Hold) Command() string { return h.command([]string{h.queueTopic()}) }

// maxSeekTopics keeps the text of an error short.
const maxSeekTopics = 10

// command is Command with the topics for a seek.
func (h Hold) command(topics []string) string {
	switch {
	case h.From == Unknown:
		return ""
	case h.isOfDeadLetters():
		return "gantry deadletter purge " + shellWord(h.Group) + " --force"
	case h.isLiftedBySeek():
		command := "gantry group seek " + shellWord(h.Group)
		for _, topic := range slices.Sorted(slices.Values(topics)) {
			command += " --topic " + shellWord(topic)
		}
		return command + " --to latest --force"
	case h.isOfConsumers() && h.Topic != "" && h.Topic != message.LightPrefix:
		return "gantry topic purge " + shellWord(h.Topic) + " --force"
	}
	return ""
}

// isOfDeadLetters reports whether a hold keeps the dead letters of its own group.
func (h Hold) isOfDeadLetters() bool {
	hasRetention := h.Kind == Unexpired && h.Topic == metadata.DLQTopic(h.Group)
	return h.Kind == DeadLetters || h.Kind == SpareDeadLetters || hasRetention
}

func (h Hold) isOfConsumers() bool {
	isOfMessages := h.Kind == Unread || h.Kind == Idle || h.Kind == Unexpired || h.Kind == InFlight
	return isOfMessages && !h.isOfDeadLetters()
}

// isLiftedBySeek is false for lite topics, of which a seek moves only one, and for a hold that says so.
func (h Hold) isLiftedBySeek() bool {
	topic := h.queueTopic()
	return h.isOfConsumers() && h.Group != "" && topic != "" && parentOf(topic) == topic && !h.rejectsSeek
}

// queueTopic returns the topic of the queue that a hold names. Topic may stand for many LMQs, and for the retries of pops.
func (h Hold) queueTopic() string {
	if i := strings.LastIndexByte(h.Who, '/'); i >= 0 {
		return h.Who[:i]
	}
	return h.Topic
}

// shellWord quotes a name that a shell would not pass on as it is.
func shellWord(name string) string {
	if base.IsPlainName(name) && !strings.Contains(name, "|") {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
