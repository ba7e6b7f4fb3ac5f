package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/storage/erasure"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/tools/inspect"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// exportJSON is the result for machines, of an export into a file.
type exportJSON struct {
	Messages           int64 `json:"messages"`
	Bytes              int64 `json:"bytes"`
	DamagedRanges      int64 `json:"damagedRanges"`
	NextPhysicalOffset int64 `json:"nextPhysicalOffset"`
	// Missing describes the messages that consumers can get and the export lacks.
	Missing []string `json:"missing,omitempty"`
}

// exportFlags say how and where an export is written.
type exportFlags struct {
	raw         *bool
	format, out string
}

func newExportFlags(cmd *cobra.Command) *exportFlags {
	f := &exportFlags{raw: rawFlag(cmd)}
	cmd.Flags().StringVar(&f.format, "format", msgtext.FormatJSON, "`FORMAT`: ndjson or csv")
	cmd.Flags().StringVar(&f.out, "out", "", "`FILE` to write; default: the standard output")
	return f
}

// check rejects an unknown format, and makes out empty for the standard output.
func (f *exportFlags) check() error {
	if f.out == "-" {
		f.out = ""
	}
	if f.format != msgtext.FormatJSON && !f.isCSV() {
		return usagef("--format %s is neither %s nor %s", f.format, msgtext.FormatJSON, msgtext.FormatCSV)
	}
	return nil
}

func (f *exportFlags) isCSV() bool { return f.format == msgtext.FormatCSV }

func (a *app) storeExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export DIR",
		Short: "Write messages with every field, for import",
		Long: `Writes all messages, or those that fit the flags, in the order in which they
were stored: as lines of JSON like the other commands print with --json, or as
CSV. Import reads both. Bodies that are compressed are opened, unless --raw is
given: then the imported records hold the same bytes.

A FILE is called FILE.part until it is whole. --resume FILE continues with an
export that was interrupted, or adds what was stored since one was finished:
behind the last whole line. --from-physical does so for an export elsewhere; the
position is printed at the end. What is corrupt in the log is skipped and reported;
the exit code is then 1.

Erased messages are left out. The exit code is also 1 if consumers can get
messages that are not exported, and the end names them: those that only the
archive has, and with --topic its delayed messages and open transactions.`,
		Example: "  gantry store export ./data --out messages.ndjson\n" +
			"  gantry store export ./data --topic Orders --from -2h --format csv > orders.csv\n" +
			"  gantry store export ./old --raw | gantry store import ./new --keep-times",
	}
	f, output := a.filterFlags(cmd), newExportFlags(cmd)
	resume := cmd.Flags().String("resume", "", "continue `FILE` after its last whole line")
	from := cmd.Flags().Int64("from-physical", 0, "begin at this `OFFSET` in the commit log")
	return runs(cmd, func(ctx context.Context, args []string) error {
		if err := output.check(); err != nil {
			return err
		}
		if *from < 0 {
			return usagef("--from-physical %d is negative", *from)
		}
		if *resume != "" && (output.out != "" || cmd.Flags().Changed("from-physical")) {
			return usagef("--resume excludes --out and --from-physical: it continues where the file ends")
		}
		filter, err := f.filter()
		if err != nil {
			return err
		}
		s, err := a.openToInspect(args[0], *f.live)
		if err != nil {
			return err
		}
		e := exporter{a: a, out: cmp.Or(output.out, *resume), raw: *output.raw, csv: output.isCSV(), w: a.console, next: *from, whole: *from == 0, removed: s.Removed(), archived: a.archiveIDs(args[0])}
		if filter.Omit, err = a.erasedIn(ctx, args[0], s, e.removed); err != nil {
			return failed(err)
		}
		switch {
		case output.out != "":
			e.file, err = createOut(output.out)
		case *resume != "":
			var old msgtext.Exported
			e.file, old, err = resumeOut(*resume, e.csv)
			e.next, e.whole = old.Next, old.Size == 0
		}
		if err != nil {
			return failed(err)
		}
		if e.file != nil {
			e.w = e.file
		}
		return e.run(ctx, s, exportScope{dir: args[0], live: *f.live, filter: filter, from: e.next}, f.scan)
	})
}

// erasedIn returns a func that reports whether a record of a store was erased. removed has the store's purges and deletions.
func (a *app) erasedIn(ctx context.Context, dir string, s *inspect.Store, removed removals.Table) (func(*message.View) bool, error) {
	inTopics, err := undo.LoadErased(a.fs, dir)
	if err != nil && len(removed) > 0 {
		return nil, fmt.Errorf("%w; remove that file to export erased messages too", err)
	}
	copies, err := s.Erasures(ctx)
	if err != nil {
		return nil, err
	}
	return func(v *message.View) bool {
		isRemoved := v.PhysicalOffset < removed[string(v.TopicBytes())]
		if isRemoved && inTopics.Covers(v.Topic(), v.PhysicalOffset, v.StoreTimestamp) {
			return true
		}
		return string(v.TopicBytes()) == erasure.Topic || copies.CoversView(v) // a mark means nothing in another log
	}, nil
}

// exporter is one run of export.
type exporter struct {
	a        *app
	raw, csv bool
	w        io.Writer
	out      string   // the name of file
	file     *outFile // nil: the standard output
	whole    bool     // it begins with the first line
	next     int64    // where it continues
	bytes    int64
	removed  removals.Table
	archived map[string]string // the archive ids of topics
	deleted  sync.Map          // its keys are the topics of which removed messages were exported
}

func (e *exporter) run(ctx context.Context, s *inspect.Store, scope exportScope, logOnly bool) error {
	a := e.a
	meter := a.meter()
	var err error
	if e.csv && e.whole {
		_, err = io.WriteString(e.w, msgtext.CSVHeader())
	}
	var res inspect.ScanResult
	if err == nil {
		res, err = s.Scan(ctx, inspect.ScanOptions{
			Filter: scope.filter, From: e.next, LogOnly: logOnly, Format: e.format, Damage: a.damageNotes(),
			Take: func(found inspect.Found) error {
				n, err := e.w.Write(found.Data)
				e.bytes += int64(n)
				if err == nil {
					e.next = found.Next
				}
				return err
			},
			Progress: func(done, total int64) { meter.show("exporting", done, total, "bytes") },
		})
	}
	if e.file != nil {
		if err == nil {
			err = e.file.finish()
		} else {
			e.file.abandon()
			a.note("%s is not whole; --resume %s continues it", e.out+partSuffix, e.out)
		}
	}
	if err != nil {
		return failed(err)
	}
	a.scanNotes(res)
	e.noteDeleted()
	sum := exportJSON{res.Messages, e.bytes, res.Damaged, e.next, a.missingFromExport(ctx, s, scope)}
	for _, missing := range sum.Missing {
		a.note("not exported: %s", missing)
	}
	next := fmt.Sprintf("; a later export continues with --from-physical %d", e.next)
	return conclude(a.reportExport(sum, sum.Messages, sum.Bytes, e.out, next), res.Damaged > 0 || len(sum.Missing) > 0)
}

// reportExport prints the sum of an export into a file. An export to the standard output gets a
// note instead, which ends with more.
func (a *app) reportExport(sum any, messages, bytes int64, file, more string) error {
	amount := plural(messages, "message") + ", " + human.Size(bytes)
	if file == "" {
		a.note("%s%s", amount, more)
		return nil
	}
	return a.report(sum, "%s written to %s\n", amount, msgtext.Printable(file))
}

// noteDeleted names the topics whose exported messages a broker no longer serves from its log. An undo
// may have changed only the archive, so the store cannot tell whether those of an archived topic are back.
func (e *exporter) noteDeleted() {
	var topics, archived []string
	for key := range e.deleted.Range {
		if topic := key.(string); e.archived[topic] != "" {
			archived = append(archived, topic)
		} else {
			topics = append(topics, topic)
		}
	}
	if slices.Sort(archived); len(archived) > 0 {
		e.a.note("the export has messages from before a purge or deletion of the archived topics %q; if restoreTopic has undone that, "+
			"the broker serves them from the archive; otherwise an import brings them back", archived)
	}
	if slices.Sort(topics); len(topics) > 0 {
		e.a.note("the export has messages that were deleted with their topics %q, or purged from them; an import brings them back", topics)
	}
}

func (e *exporter) format(dst []byte, v *message.View) ([]byte, error) {
	m := v.Decode()
	if e.removed.Covers(m.Topic, m.PhysicalOffset) {
		e.deleted.Store(m.Topic, nil)
	}
	return appendExported(dst, &m, e.csv, e.raw), nil
}

func appendExported(dst []byte, m *message.Ext, csv, raw bool) []byte {
	if csv {
		return msgtext.AppendCSV(dst, m, raw)
	}
	return append(msgtext.AppendJSON(dst, m, raw), '\n')
}
