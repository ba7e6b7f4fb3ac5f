package doctor

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// DiskFills is a disk that reaches its limit before retention frees enough of it.
const DiskFills Cause = "disk-fills"

// foresight is how many times longer than it was observed a rate is expected to last. A load test
// of a minute says nothing about tomorrow.
const foresight = 100

// A growth is the rate at which a commit log has grown over some time.
type growth struct {
	perSecond float64
	observed  time.Duration
}

// A disk is what a broker tells of its disk. Sizes are in bytes, and limits in percent.
type disk struct {
	total, used, log float64
	// Above deletes the broker deletes messages before they expire, and above rejects it rejects sends.
	deletes, refuses float64
	// limit is the first of those that does harm, and room is how much the log can grow until then.
	limit, room float64
}

// keepsWhatIsNeeded reports whether a broker rejects sends rather than delete what a group in use needs.
func (s *server) keepsWhatIsNeeded() bool {
	return s.runtime[1][ownfield.DiskRoom] != "" && !strings.EqualFold(s.config["cleanFileForciblyEnable"], "true")
}

// keepsUnexpired reports whether a broker deletes no message before it expires, not even a consumed one.
func (s *server) keepsUnexpired() bool {
	return strings.EqualFold(s.config["cleanFileForciblyEnable"], "false")
}

func (s *server) disk() (d disk, isKnown bool) {
	r := s.runtime[1]
	d = disk{
		total: diskBytes(r), used: 100 * r.Number("commitLogDiskRatio"), log: r.Number("commitLogMaxOffset") - r.Number("commitLogMinOffset"),
		deletes: s.number("diskSpaceCleanForciblyRatio", 85), refuses: s.number("diskSpaceWarningLevelRatio", 90),
	}
	if !s.isGantry() { // Java's brokers keep both within bounds
		d.deletes, d.refuses = min(max(d.deletes, 30), 85), min(max(d.refuses, 35), 90)
	}
	d.limit = min(d.deletes, d.refuses)
	if s.keepsWhatIsNeeded() || s.keepsUnexpired() {
		d.limit = d.refuses
	}
	d.room = (d.limit - d.used) / 100 * d.total
	if s.keepsWhatIsNeeded() {
		d.room = r.Number(ownfield.DiskRoom)
		if d.used > d.refuses { // that room includes files whose dead letters or timers a full disk cannot copy
			d.room = min(d.room, 0)
		}
	}
	return d, r["commitLogDiskRatio"] != "" && d.used >= 0 && d.total > 0
}

func diskFills(e *exam, s *server) {
	d, isKnown := s.disk()
	if !isKnown {
		e.cannotTell(s.Name, textf("The broker at %s does not tell the size of its disk.", s.Addr), DiskFills)
		return
	}
	f := Finding{
		Severity: Critical, Broker: s.Name,
		Evidence: []Text{textf("The disk of %s has %s, and %.0f %% are used. Messages are kept for %s.", s.Addr, size(d.total), d.used, span(s.retention()))},
		Harm:     textf("Above %.0f %% the broker rejects sends.", d.refuses),
		Remedy:   textf("Enlarge the disk, free it of other files, or keep messages for a shorter time. That deletes the older ones, consumed or not, so look at the lag first."),
		Commands: []string{e.line("lag")},
	}
	if d.limit < d.refuses {
		f.Harm = textf("Above %.0f %% the broker deletes messages before they expire, consumed or not. Above %.0f %% it rejects sends.", d.deletes, d.refuses)
	}
	// Where consumed messages make room, the disk fills only while something keeps the log.
	makesRoom := s.keepsWhatIsNeeded() && !s.keepsUnexpired()
	keeper, isKept := e.keeperOf(s)
	fastest, left := e.forecast(s, d)
	switch {
	case d.room <= 0:
		f.isRoot = d.used > d.refuses && e.survey.HostOf(s.Addr) != ""
		f.Summary = textf("The disk of broker %s is above its limit of %.0f %%.", s.Name, d.limit)
	case makesRoom && d.room < (d.refuses-d.deletes)/100*d.total:
		f.Summary = textf("The disk of broker %s is above its limit of %.0f %%.", s.Name, d.deletes)
	case left > 0 && (isKept || !makesRoom):
		f.Summary = textf("The disk of broker %s will reach its limit of %.0f %% in about %s.", s.Name, d.limit, span(left))
		f.Due = e.now().Add(left).UnixMilli()
		if left > 24*time.Hour {
			f.Severity = Warning
		}
	default:
		return
	}
	if fastest > 0 {
		f.Evidence = append(f.Evidence, textf("The commit log has %s and grows by %s an hour.", size(d.log), size(3600*fastest)))
	} else {
		f.Evidence = append(f.Evidence, textf("The commit log has %s.", size(d.log)))
	}
	if s.keepsWhatIsNeeded() {
		f.Remedy = textf("Enlarge the disk, free it of other files, or let the groups that lag consume their messages.")
	}
	if own, isShort := s.runtime[1].Fullness(); isShort && s.keepsWhatIsNeeded() {
		e.explainFullDisk(&f, s, own)
		e.add(f)
		return
	}
	if isKept {
		f.Evidence = append(f.Evidence, textf("Of that, %s are kept for %v.", size(float64(keeper.Bytes)), keeper.Name), keeper.WayOut)
	}
	// A shorter retention does not lift the other holds.
	if !isKept || keeper.Kind == lifetime.Unexpired {
		e.offerFittingRetention(&f, s, d, fastest)
	}
	e.add(f)
}

// explainFullDisk says what the error of a rejected send says. It offers no shorter retention, which frees
// nothing that a group needs, and no young message.
func (e *exam) explainFullDisk(f *Finding, s *server, own lifetime.Fullness) {
	if own.OtherBytes > 0 {
		f.Evidence = append(f.Evidence, textf("Files outside the data directory take %s.", size(float64(own.OtherBytes))))
	}
	if own.KeepsUnexpired {
		f.Evidence = append(f.Evidence, textf("With cleanFileForciblyEnable=false, even consumed messages stay until they expire."))
		e.offerSetting(f, s, "cleanFileForciblyEnable", "")
	}
	// A slave keeps what its master keeps.
	ofMaster, isTold := e.leader(s.Name).runtime[1].Fullness()
	if !isTold {
		ofMaster = own
	}
	for _, holder := range ofMaster.Holders {
		h := admin.DescribeHold(holder.Hold)
		f.Evidence = append(f.Evidence, textf("The oldest file of the commit log is kept for %v.", h.Name))
		if holder.GiveUp == "" {
			f.Evidence = append(f.Evidence, h.WayOut)
			continue
		}
		f.Commands = append(f.Commands, e.line(strings.TrimPrefix(holder.GiveUp, "gantry ")))
		f.Remedy = textf("Free the disk of other files, enlarge it, or let these messages be consumed; that loses nothing. A seek or a purge gives messages up, and the file is freed only when nothing keeps it any more.")
	}
	if ofMaster.MoreHolders > 0 {
		f.Evidence = append(f.Evidence, textf("Further groups and topics that keep it: %d.", ofMaster.MoreHolders))
	}
}

// keeperOf returns the oldest hold that can fill the disk and has not moved on for some time. Delayed
// messages stand still too, but only until they are due.
func (e *exam) keeperOf(s *server) (admin.Hold, bool) {
	before, _ := s.runtime[0].Holds()
	holds, _ := s.runtime[1].Holds() // logHeld reports the error
	for _, h := range holds {
		stands := slices.ContainsFunc(before, func(b admin.Hold) bool { return b.Kind == h.Kind && b.From == h.From })
		if h.FillsDisk() && h.Kind != lifetime.Delayed && stands && e.since(h.Since) >= e.Patience && !e.waitsForCopy(s, h) {
			return h, true
		}
	}
	return admin.Hold{}, false
}

// offerFittingRetention adds the command for a retention that fits the disk at a rate in bytes a second.
func (e *exam) offerFittingRetention(f *Finding, s *server, d disk, perSecond float64) {
	hours, forLog := s.retention().Hours()/2, d.log+(min(d.limit, d.deletes)-d.used)/100*d.total
	if forLog <= 0 { // other files fill the disk
		hours = 0
	} else if perSecond > 0 { // a fifth is left for consume queues and the index
		hours = min(0.8*forLog/perSecond/3600, 0.8*s.retention().Hours())
	}
	// A time that does not fit either, or that a group is behind, would only delete messages.
	if whole := time.Duration(hours) * time.Hour; whole > e.oldestUnconsumed(s.Name) {
		e.offerSetting(f, s, "fileReservedTime", int64(hours))
	}
}

// oldestUnconsumed returns the age of the oldest message that a group still has to consume at a broker.
func (e *exam) oldestUnconsumed(broker string) (age time.Duration) {
	for _, g := range e.groups {
		for _, q := range g.queues {
			if q.BrokerName == broker {
				age = max(age, q.Age)
			}
		}
	}
	return age
}

// forecast returns the time in which the log takes up the room, and the rate that leads there. The
// time is 0 if the log stops growing first, because it has the messages of the whole retention time.
func (e *exam) forecast(s *server, d disk) (perSecond float64, left time.Duration) {
	capacity := d.log + (d.limit-d.used)/100*d.total
	for _, g := range e.growths(s, d.log) {
		t := after(d.room / g.perSecond)
		if g.perSecond > perSecond && g.perSecond*s.retention().Seconds() > capacity && t/foresight <= g.observed {
			perSecond, left = g.perSecond, t
		}
	}
	return perSecond, left
}

// growths returns the average over the whole log, and the rate of the last ten minutes if the broker tells it.
func (e *exam) growths(s *server, logBytes float64) (all []growth) {
	r := s.runtime[1]
	var lately float64
	if rates := strings.Fields(r["putTps"]); len(rates) == 3 && e.since(int64(r.Number("bootTimestamp"))) >= recent {
		perSecond, _ := strconv.ParseFloat(rates[2], 64) // 0 if it is no number
		lately = perSecond * r.Number("putMessageAverageSize")
	}
	if lately > 0 {
		all = append(all, growth{lately, recent})
	}
	first := int64(r.Number("earliestMessageTimeStamp"))
	if age := e.since(first); first > 0 && age >= e.Patience && logBytes > 0 && (lately > 0 || e.isBeingWritten(s)) {
		all = append(all, growth{logBytes / age.Seconds(), age})
	}
	return all
}

// isBeingWritten reports whether the log of s has grown between the looks, or within a Window before them.
func (e *exam) isBeingWritten(s *server) bool {
	for _, queues := range s.queues {
		if slices.ContainsFunc(queues, func(q admin.Queue) bool { return e.since(q.LastTimestamp) < e.Window }) {
			return true
		}
	}
	return s.logEnd(1) > s.logEnd(0)
}

// diskBytes returns the size of which commitLogDiskRatio is the used share, or 0. Java's brokers
// write "Total : 98.3 GiB, Free : 20.1 GiB.", where Free includes what is reserved for root.
func diskBytes(r admin.Runtime) float64 {
	if n := r.Number(ownfield.DiskBytes); n > 0 {
		return n
	}
	text, _, _ := strings.Cut(strings.TrimPrefix(r["commitLogDirCapacity"], "Total : "), ", ")
	n, _ := humanize.ParseBytes(strings.ReplaceAll(text, ",", ".")) // 0 if it is no size; some locales have a decimal comma
	return float64(n)
}
