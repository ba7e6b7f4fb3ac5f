package cli

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// store is the parent of the commands that work on a store directory.
func (a *app) store() *cobra.Command {
	return group(&cobra.Command{
		Use:   "store",
		Short: "Look into a store directory, or write one",
		Long: `The store commands work on the directory of a store (commitlog, consumequeue,
index …) written by Gantry or by Java RocketMQ 4.x and 5.x. Sizes are read off
the files. Those that only read change nothing in it, and reject a directory
that a broker holds unless --live is given.`,
		Example: "  gantry store info ./data",
	}, a.storeInfo(), a.storeGet(), a.storeQuery(), a.storeOffset(), a.storeGrep(), a.storePut(), a.storeExport(), a.storeImport(), a.storeVerify(), a.storeDiff(), a.storeDump(), a.storeRecover(), a.storeRepair(), a.storeRebuild(), a.storeConvert(),
		a.storeBackup(), a.storeRestore(), a.storeMarkRestored(), a.storeBackups())
}

// options reads --config and --set into o, for the store in dir, and fills in
// what all commands set. Set o.ReadOnly before.
func (a *app) options(o *store.Options, dir string) error {
	src, err := a.settings()
	if err != nil {
		return err
	}
	return a.applySettings(src, o, dir)
}

// applySettings is options for settings that have been read. It accepts any value for the names in ignored.
func (a *app) applySettings(src *settings.Source, o *store.Options, dir string, ignored ...string) error {
	for _, name := range ignored {
		src.Take(name)
	}
	if err := src.Apply(settings.Target{Store: o}, dir, ignored...); err != nil {
		return usagef("%v", err)
	}
	if err := a.refuseUnusedSet(src, "a store has no such property"); err != nil {
		return err
	}
	level := slog.LevelWarn
	if o.ReadOnly {
		level = slog.LevelError + 1 // the command itself tells what it meets
	}
	o.FS, o.Logger = a.fs, a.logger(level)
	o.Now = func() int64 { return a.now().UnixMilli() }
	o.IndexLocation = a.now().Location()
	o.Progress = a.meter().follow
	if err := o.Validate(); err != nil {
		return usagef("%v", err)
	}
	// These options cost memory and disk and gain nothing in a short command.
	// They do not change the bytes that are written.
	o.TransientStorePool, o.WarmUpFiles, o.LockMemory = false, false, false
	return nil
}

// liveFlag adds --live.
func liveFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("live", false, "read beside the broker that holds the store: what is there now")
}

// rawFlag adds --raw.
func rawFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("raw", false, "leave compressed bodies as they are stored")
}

// newStoreFlag adds the --out of a command that makes a store.
func newStoreFlag(cmd *cobra.Command, out *string) {
	cmd.Flags().StringVar(out, "out", "", "the new store, a `directory` that does not exist or is empty")
	_ = cmd.MarkFlagDirname("out") // the flag exists
}

// refuseHeld fails when a process holds the store in dir.
func (a *app) refuseHeld(dir, hint string) error {
	holder, err := store.LockHolder(dir, a.fs)
	if err == nil && holder != "" {
		err = fmt.Errorf("%s is held by process %s: stop it%s: %w", dir, holder, hint, store.ErrLocked)
	}
	return failed(err)
}

// readOptions returns options for a store that is only looked at; with live
// also while another process holds it.
func (a *app) readOptions(dir string, live bool) (store.Options, error) {
	o := store.Options{ReadOnly: true, Live: live, NoDelay: true}
	if err := a.options(&o, dir); err != nil {
		return o, err
	}
	if live {
		return o, nil
	}
	return o, a.refuseHeld(dir, ", or read beside it with --live")
}

// openToRead opens a store without changing anything.
func (a *app) openToRead(ctx context.Context, dir string, live bool) (*store.Store, error) {
	o, err := a.readOptions(dir, live)
	if err != nil {
		return nil, err
	}
	s, err := store.Open(ctx, dir, &o)
	return s, failed(err)
}

// openToWrite opens or creates a store for a command that adds messages and
// does nothing else: it neither removes old files nor delivers delayed
// messages. Closing it puts everything on stable storage.
func (a *app) openToWrite(ctx context.Context, dir string, o *store.Options) (*store.Store, error) {
	if err := a.refuseHeld(dir, " first"); err != nil {
		return nil, err
	}
	o.Flush, o.CleanInterval, o.NoDelivery = store.FlushAsync, -1, true
	s, err := store.Open(ctx, dir, o)
	return s, failed(err)
}

// queueArg parses a queue id.
func queueArg(s string) (int32, error) {
	n, err := strconv.ParseInt(s, 10, 32)
	if err != nil || n < 0 {
		return 0, usagef("QUEUE %q is not a number from 0 on", s)
	}
	return int32(n), nil
}

// timeFlag is the value of a flag that takes a time, in ms.
type timeFlag struct {
	a    *app
	text string
	ms   int64
}

func (t *timeFlag) String() string { return t.text }
func (t *timeFlag) Type() string   { return "time" }

func (t *timeFlag) Set(s string) (err error) {
	t.text = s
	t.ms, err = msgtext.ParseTime(s, t.a.now())
	return err
}

// windowFlags adds --from and --to.
func (a *app) windowFlags(cmd *cobra.Command) (from, to *timeFlag) {
	from, to = &timeFlag{a: a}, &timeFlag{a: a}
	cmd.Flags().Var(from, "from", "only messages stored at or after this `time` (ms, RFC 3339, -2h …)")
	cmd.Flags().Var(to, "to", "only messages stored at or before this `time`")
	return from, to
}

// window returns the bounds that the flags set: 0 is none.
func window(from, to *timeFlag) (lo, hi int64, err error) {
	lo = from.ms
	if to.text != "" {
		hi = max(to.ms, 1) // before 1970 there is nothing, and 0 would be no bound
		if lo > hi {
			return 0, 0, usagef("--from %s is later than --to %s", from.text, to.text)
		}
	}
	return lo, hi, nil
}

// appendMessage appends a message for people or machines. It may be called concurrently.
func (a *app) appendMessage(dst []byte, m message.Ext, raw bool, loc *time.Location) []byte {
	if a.json {
		return append(msgtext.AppendJSON(dst, &m, raw), '\n')
	}
	return msgtext.AppendText(dst, &m, raw, loc)
}

func (a *app) printMessage(m message.Ext, raw bool) error {
	_, err := a.Write(a.appendMessage(nil, m, raw, a.now().Location()))
	return err
}

// clock writes a time for people, to the second.
func (a *app) clock(ms int64) string {
	if ms <= 0 {
		return "-"
	}
	return time.UnixMilli(ms).In(a.now().Location()).Format("2006-01-02 15:04:05")
}
