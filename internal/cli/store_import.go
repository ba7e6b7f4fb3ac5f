package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/erasure"
	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// importJSON is the result for machines.
type importJSON struct {
	Stored  int64 `json:"stored"`
	Refused int64 `json:"refused"`
	// Skipped counts the brokers' own records, which are not sent to servers.
	Skipped int64 `json:"skipped,omitempty"`
	// Postponed counts the messages whose store time had to be made later.
	Postponed int64 `json:"postponed"`
}

func (a *app) storeImport() *cobra.Command {
	var cf clientFlags
	cmd := &cobra.Command{
		Use:   "import {DIR | --namesrv ADDR}",
		Short: "Append exported messages",
		Long: `Appends one message for each line of JSON, in the form that export writes and
the other commands print with --json, for each object of a JSON array, or for
each row of CSV, creating the store if it is missing. Every field is kept but
the offsets and ids, which are given anew; the end of a transaction then refers
to the new place of its half message. A message of a delay level is stored as it
is, in the schedule topic. Topics with inner batches need their
config/topics.json beforehand. JSON needs only the fields topic and body, and may
have tag, keys and messageGroup, as in the HTTP API.

CSV needs a header with the columns topic and body; tags, keys and those that
export writes are optional. Commas, semicolons, tabs or | separate the cells. A
title above the header, empty rows and other columns are skipped.

With --keep-times each message keeps its store time, except that a log's times
do not go backwards: a message older than the one before it gets that one's
time, and the end says how many did.

With --namesrv and without DIR the messages are sent to the brokers of a
cluster, each queue's in the order of the lines. Queues are chosen as by gantry send, but
a line without a message group or a compaction key keeps the queue that it names. They get
the current time. A broker's own records are skipped and counted: POP checkpoints,
traces, the records of transactions that have ended, and retries of a group that has
no retry topic there. The message of a transaction that is still open is rejected,
and so are delayed messages. --delayed sends the delayed ones too, even if they have
been delivered or recalled: a timer keeps its time, and a message of a delay level
waits anew.

Lines that cannot be stored are rejected with their number and the reason, the
others are stored; the exit code is then 1. Everything is on stable storage when
the command ends. One that was interrupted says how to continue.`,
		Example: "  gantry store export ./old --raw | gantry store import ./new --keep-times\n" +
			"  gantry store import ./data --in orders.csv\n" +
			"  gantry store import ./data --in messages.ndjson --from-line 120001\n" +
			"  gantry store export ./dead --topic Orders --from -2h | gantry store import --namesrv 10.0.0.1:9876",
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("namesrv") && cf.context == "" {
			if len(args) == 0 {
				return usagef("DIR is missing; to send the messages to servers, give --namesrv ADDR or --context NAME")
			}
			return wantArguments("DIR")(cmd, args)
		}
		if len(args) > 0 {
			return usagef("messages go into DIR or, by --namesrv or --context, to servers")
		}
		return nil
	}
	cf.add(cmd)
	in := cmd.Flags().String("in", "", "`FILE` to read; default: the standard input")
	format := cmd.Flags().String("format", "", "`FORMAT`: ndjson or csv; default: by the name and the beginning of the input")
	keepTimes := cmd.Flags().Bool("keep-times", false, "keep the store times")
	anyTopic := cmd.Flags().Bool("any-topic", false, "also store topics and queues that no broker serves, for a program that embeds the store")
	delayed := cmd.Flags().Bool("delayed", false, "also send timers and messages of delay levels to servers")
	first := cmd.Flags().Int("from-line", 1, "begin at this `LINE`; in a JSON array, at this object")
	return runs(cmd, func(ctx context.Context, args []string) error {
		if *format != "" && *format != msgtext.FormatJSON && *format != msgtext.FormatCSV {
			return usagef("--format %s is neither %s nor %s", *format, msgtext.FormatJSON, msgtext.FormatCSV)
		}
		if *first < 1 {
			return usagef("--from-line %d is no line", *first)
		}
		if *keepTimes && len(args) == 0 {
			return usagef("--keep-times is for DIR: servers give messages the current time")
		}
		if *anyTopic && len(args) == 0 {
			return usagef("--any-topic is for DIR: servers reject such topics")
		}
		if *delayed && len(args) > 0 {
			return usagef("--delayed is for servers: DIR always takes delayed messages")
		}
		i := importer{a: a, keepTimes: *keepTimes, anyTopic: *anyTopic, meter: a.meter(), next: *first, halves: make(map[message.PhysicalOffset]message.PhysicalOffset)}
		open := func() io.ReadCloser { return a.input(ctx, "messages") }
		if *in != "" && *in != "-" {
			f, err := os.Open(*in)
			if err != nil {
				return err
			}
			defer f.Close()
			if fi, err := f.Stat(); err == nil && fi.Mode().IsRegular() {
				i.total = fi.Size()
			}
			open = func() io.ReadCloser { return interruptible(ctx, f) }
		}
		o := store.Options{NoDelay: true, LongTopics: true}
		if len(args) == 0 {
			r, err := a.replay(&cf)
			if err != nil {
				return err
			}
			defer r.close() // every send has had its answer by then
			i.put, i.replayer, r.sendsDelayed = r.put, r, *delayed
			i.retries = make(map[skippedRetry]int64)
		} else if err := a.options(&o, args[0]); err != nil {
			return err
		}
		if *format == "" && isCSVName(*in) {
			*format = msgtext.FormatCSV
		}
		src := open()
		defer src.Close()
		// The header is read first: a file that is rejected creates no store.
		recs, err := msgtext.NewRecords(src, *format, lineLimit(o.MaxMessageSize))
		if err != nil {
			return fmt.Errorf("%s: %w", cmp.Or(*in, "standard input"), err)
		}
		for _, note := range recs.Notes {
			a.note("%s", note)
		}
		i.unit, recs.Wanted = recs.Unit, *first
		if len(args) == 0 {
			recs.DefaultQueue = -1
		}
		done := func() error { return nil }
		if len(args) > 0 {
			if *keepTimes {
				o.Now = i.now
			}
			s, err := a.openToWrite(ctx, args[0], &o)
			if err != nil {
				return err
			}
			done = s.Close
			i.put = func(ctx context.Context, list []*record) int {
				list[0].err, list[0].wasPut = i.store(ctx, s, &list[0].m), true
				return 1
			}
		}
		err = records{recs}.each(ctx, src, *first, func(list []*record) error { return i.records(ctx, list) })
		if errors.Is(err, msgtext.ErrEndless) { // to continue means to skip it
			i.sum.Refused, i.next = i.sum.Refused+1, recs.Number()+1
		}
		i.storeTime.Store(0) // closing writes the present
		i.noteRepeats()
		if names := recs.UnknownFields(); len(names) > 0 {
			a.note("fields that are not imported: %q", names)
		}
		if err := errors.Join(err, done()); err != nil {
			a.note("%s stored, %d rejected before this; --from-line %d continues", plural(i.sum.Stored, "message"), i.sum.Refused, i.next)
			return unanswered(err)
		}
		i.rejectOpenTransactions()
		i.reportRetries()
		err = a.report(i.sum, "%s stored, %d rejected%s%s\n", plural(i.sum.Stored, "message"), i.sum.Refused, i.skipped(), i.postponed())
		return conclude(err, i.sum.Refused > 0)
	})
}

// lineLimit bounds one line, in bytes: a body and properties that need six
// bytes in JSON for each of theirs, and the other fields.
func lineLimit(maxBody int) int {
	maxBody = cmp.Or(maxBody, message.DefaultMaxMessageSize)
	return int(min(6*(int64(maxBody)+message.MaxPropertiesSize)+64<<10, math.MaxInt32))
}

// importer is one run of import.
type importer struct {
	a         *app
	keepTimes bool
	anyTopic  bool
	replayer  *replayer              // nil unless the import is to servers
	open      openTransactions       // only of an import to servers
	retries   map[skippedRetry]int64 // counts those that an import to servers has skipped
	total     int64                  // bytes of the input; 0: unknown
	meter     *meter
	sum       importJSON
	unit      string // what the numbers of records count
	next      int    // line to continue with
	// put tries to store the first of some records, which waits, and perhaps others that do. It marks those that
	// have their outcome, and returns the index after the last of them.
	put func(context.Context, []*record) (reach int)
	// halves are the new places of half messages by their old ones, of the last
	// maxHalves; order are the old places, oldest first.
	halves map[message.PhysicalOffset]message.PhysicalOffset
	order  []message.PhysicalOffset
	// seen says what was stored: messages of delay levels, ends of transactions, notes
	// of POP, and half messages and messages for consumers that got another queue offset.
	seen struct{ delayed, ends, pops, movedHalves, moved bool }
	// storeTime is what the store takes for the present; 0 is the present.
	// The store's goroutines read it as well.
	storeTime atomic.Int64
}

func (i *importer) now() int64 {
	if t := i.storeTime.Load(); t != 0 {
		return t
	}
	return i.a.now().UnixMilli()
}

// records stores the messages of some lines. The error is one that is not a message's own.
func (i *importer) records(ctx context.Context, list []*record) error {
	for _, r := range list {
		r.err = i.check(ctx, r)
	}
	reach := 0
	for at, r := range list {
		var err error
		for r.waits() && err == nil {
			switch {
			case ctx.Err() == nil:
				reach = max(reach, at+i.put(ctx, list[at:]))
			case at < reach: // an interrupt leaves no gap, so that --from-line repeats no message
				i.put(context.WithoutCancel(ctx), list[at:reach])
			default:
				err = ctx.Err()
			}
		}
		if err == nil {
			err = i.count(r)
		}
		if err != nil {
			var later laterLines
			for _, r := range list[at+1:] {
				later.add(r.line, r.wasPut && r.err == nil, r.isDoubtful)
			}
			later.tell(i.a, i.unit)
			return err
		}
	}
	return nil
}

// errOfOtherLog leaves out a record that speaks of positions in the log from which it was exported.
var errOfOtherLog = errors.New("it is of another log")

// check returns why a record is not to be stored, if that is known beforehand.
func (i *importer) check(ctx context.Context, r *record) error {
	err := r.err
	if err == nil && (r.m.Topic == storetime.Topic || r.m.Topic == erasure.Topic) {
		return errOfOtherLog
	}
	if err == nil && i.replayer != nil {
		err = i.skipOwn(r)
	}
	if err == nil && !i.anyTopic && consumequeue.CheckTopic(r.m.Topic) == nil { // no flag helps any other
		err = checkServable(&r.m)
	}
	if err == nil && i.replayer != nil {
		err = i.replayer.prepare(ctx, &r.m)
	}
	return err
}

// count accounts for a record that has its outcome, or returns an error that is not the message's own.
func (i *importer) count(r *record) error {
	switch err := r.err; {
	case err == errOfOtherLog:
	case err == nil:
		i.sum.Stored++
	case errors.Is(err, errSkipped):
		i.sum.Skipped++
		if retry, ok := errors.AsType[skippedRetry](err); ok {
			i.retries[retry]++
		}
	case isRefusal(err):
		i.sum.Refused++
		i.a.note("%s %d rejected: %v", i.unit, r.line, err)
	default:
		return fmt.Errorf("%s %d: %w", i.unit, r.line, err)
	}
	i.next = r.line + 1
	if i.total > 0 {
		i.meter.show("importing", r.bytes, i.total, "bytes")
	} else {
		i.meter.show("importing", i.sum.Stored+i.sum.Refused, 0, "messages")
	}
	return nil
}

// skipOwn returns errSkipped for a record that only the broker which wrote it can use.
func (i *importer) skipOwn(r *record) error {
	i.open.end(&r.m)
	if isHalf(&r.m) {
		i.open.begin(r.line, &r.m)
		return errSkipped
	}
	if isBookkeeping(&r.m) {
		return errSkipped
	}
	return nil
}

// rejectOpenTransactions reports the skipped half messages whose transactions did not end in the input.
func (i *importer) rejectOpenTransactions() {
	for _, line := range i.open.remaining() {
		i.sum.Skipped, i.sum.Refused = i.sum.Skipped-1, i.sum.Refused+1
		i.a.note("%s %d rejected: its transaction was neither committed nor rolled back; if the producer's own transaction succeeded, send the message again", i.unit, line)
	}
}

func (i *importer) skipped() string {
	if i.sum.Skipped == 0 {
		return ""
	}
	return fmt.Sprintf("; skipped %s of the broker's own, such as POP checkpoints and retries", plural(i.sum.Skipped, "record"))
}

func validStoredTopic(name string) error {
	if metadata.ValidStoredTopic(name) == nil {
		return nil
	}
	return catalog.TopicKind.Valid(name)
}

// checkServable rejects a message that no consumer could get from a broker, now or when
// its delay or its transaction is over.
func checkServable(m *message.Ext) error {
	err := validStoredTopic(m.Topic)
	if m.StoreTimestamp > 0 && base.IsPlainName(m.Topic) {
		err = nil // an export may have a topic that is too long to be created, and is served from topics.json
	}
	waits := m.Topic == message.ScheduleTopic || m.Topic == message.TimerTopic || m.Topic == message.HalfTopic
	if topic, ok := m.Properties.Get(message.PropRealTopic); ok && waits {
		err = validStoredTopic(topic)
	}
	if err == nil && m.QueueID >= metadata.MaxQueueNums {
		err = fmt.Errorf("queueId %d is not below %d", m.QueueID, metadata.MaxQueueNums)
	}
	if err != nil {
		return lineError{fmt.Errorf("no broker can serve it, and only an import into DIR with --any-topic stores it: %w", err)}
	}
	return nil
}

func isRefusal(err error) bool {
	var bad lineError
	return errors.As(err, &bad) || errors.Is(err, msgtext.ErrLineTooLong) ||
		errors.Is(err, store.ErrMessageIllegal) || errors.Is(err, store.ErrPropertiesSizeExceeded)
}

// maxAhead is how far a store time may lie in the future: all that is stored
// later gets at least that time.
const maxAhead = 24 * time.Hour

func (i *importer) store(ctx context.Context, s *store.Store, m *message.Ext) error {
	t := m.StoreTimestamp
	if i.keepTimes {
		switch present := i.a.now(); {
		case t <= 0:
			return lineError{fmt.Errorf("storeTimestamp %d is no time to keep", t)}
		case t > present.Add(maxAhead).UnixMilli():
			return lineError{fmt.Errorf("storeTimestamp %d is more than a day in the future", t)}
		}
		i.storeTime.Store(t)
	}
	// 0 is the place of the first message, but mostly says that there is none.
	if ends := m.SysFlag.Transaction() == message.TxCommit; ends || m.PreparedTransactionOffset != 0 {
		if half, ok := i.halves[m.PreparedTransactionOffset]; ok {
			m.PreparedTransactionOffset = half
		}
	}
	res, err := s.Put(ctx, &m.Message)
	if errors.Is(err, store.ErrPropertiesSizeExceeded) { // it may have been stored without the CRC of its record, and have no room for one
		res, err = s.PutAgain(ctx, &m.Message)
	}
	if err != nil {
		return err
	}
	if m.Topic == message.HalfTopic || m.SysFlag.Transaction() == message.TxPrepared {
		i.half(m.PhysicalOffset, res.PhysicalOffset)
	}
	if i.keepTimes && res.StoreTimestamp != t {
		i.sum.Postponed++
	}
	switch moved := res.QueueOffset != m.QueueOffset; {
	case m.Topic == message.ScheduleTopic:
		i.seen.delayed = true
	case m.Topic == message.OpHalfTopic:
		i.seen.ends = true
	case strings.HasPrefix(m.Topic, metadata.RevivePrefix):
		i.seen.pops = true
	case moved && m.Topic == message.HalfTopic:
		i.seen.movedHalves = true
	case moved && m.SysFlag.Queued():
		i.seen.moved = true
	}
	return nil
}

// noteRepeats says what a broker will get wrong because store times or queue offsets have changed.
func (i *importer) noteRepeats() {
	if i.seen.delayed && !i.keepTimes {
		i.a.note("messages of delay levels wait anew, and a broker delivers those again that it had delivered; --keep-times prevents that")
	}
	if i.seen.ends && i.seen.movedHalves {
		i.a.note("half messages got other queue offsets, and %s names the old ones: "+
			"a broker may check transactions that have ended, and never check open ones", message.OpHalfTopic)
	}
	if i.seen.pops && i.seen.moved {
		i.a.note("messages got other queue offsets, and the notes of POP name the old ones: a broker may retry the wrong messages")
	}
}

// maxHalves bounds the memory for half messages: some 50 MB.
const maxHalves = 1 << 20

// half notes the new place of a half message.
func (i *importer) half(old, place message.PhysicalOffset) {
	if len(i.order) >= maxHalves {
		delete(i.halves, i.order[0])
		i.order = i.order[1:]
	}
	i.halves[old] = place
	i.order = append(i.order, old)
}

func (i *importer) postponed() string {
	if i.sum.Postponed == 0 {
		return ""
	}
	return fmt.Sprintf("; %d got a later store time than theirs", i.sum.Postponed)
}
