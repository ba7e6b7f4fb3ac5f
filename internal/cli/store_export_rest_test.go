package cli

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/erasure"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// withStore calls fill with the store /s, which has small files and delivers nothing.
func (b *archiveBench) withStore(fill func(s *store.Store, put func(topic, body string, props ...string) store.PutResult)) {
	s, err := store.Open(b.t.Context(), "/s", &store.Options{FS: b.fs, Timers: true, NoDelivery: true, CleanInterval: -1})
	b.check(err)
	fill(s, func(topic, body string, props ...string) store.PutResult {
		res, err := s.Put(b.t.Context(), &message.Message{Topic: topic, Body: []byte(body), Properties: message.NewProperties(props...)})
		b.check(err)
		b.check(s.WaitDispatched(b.t.Context()))
		return res
	})
	b.check(s.Close())
}

// wantExport checks the exit code and the bodies of an export, and that its notes have some texts.
func (b *archiveBench) wantExport(flags string, code int, bodies string, notes ...string) {
	b.t.Helper()
	got := b.run(append([]string{"store", "export", "/s"}, strings.Fields(flags)...)...)
	var exported []string
	for _, m := range jsonLines[exportedLine](b.t, got.stdout) {
		exported = append(exported, m.Body)
	}
	if got.code != code || strings.Join(exported, " ") != bodies {
		b.t.Errorf("export %s: exit code %d and %q, want %d and %q\n%s", flags, got.code, exported, code, bodies, got.stderr)
	}
	for _, note := range notes {
		if !strings.Contains(got.stderr, note) {
			b.t.Errorf("export %s does not say %q:\n%s", flags, note, got.stderr)
		}
	}
}

func TestExportNamesWhatStillWaits(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	b.withStore(func(_ *store.Store, put func(string, string, ...string) store.PutResult) {
		put("Other", "other")
		put("Orders", "timer", message.PropTimerDelaySec, "3600", message.PropTags, "a")
		put("Orders", "level", message.PropDelay, "18")
		put(message.HalfTopic, "ended", message.PropRealTopic, "Orders", message.PropUniqKey, "U1")
		put(message.HalfTopic, "open", message.PropRealTopic, "Orders", message.PropUniqKey, "U2")
		put(message.OpHalfTopic, "0,")
	})
	b.wantExport("--topic Orders", exitFound, "x", "2 messages that topic Orders gets after a delay", "1 message that topic Orders gets if a transaction")
	b.wantExport("--topic Orders --tag a", exitFound, "", "1 message that topic Orders gets after a delay")
	b.wantExport("--topic Orders --tag b", exitOK, "")
	b.wantExport("--topic Other", exitOK, "other")
	b.wantExport("", exitOK, "x other timer level ended open 0,")
}

func TestExportNamesWhatOnlyTheArchiveHas(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	b.check(statefile.Topics.In(b.fs, "/s").Save(fmt.Appendf(nil, `{"topicConfigTable":{"Orders":{"attributes":{"archive.id":%q}}}}`, oldGeneration)))
	b.wantExport("--topic Orders", exitOK, "x") // the log has all that was ever stored
	b.withStore(func(_ *store.Store, put func(string, string, ...string) store.PutResult) {
		put("Filler", strings.Repeat("f", 40_000))
		put("Filler", strings.Repeat("f", 40_000))
		put("Orders", "newest")
		put("Other", "other")
	})
	b.check(b.fs.Remove("/s/commitlog/00000000000000000000"))
	b.wantExport("--topic Orders", exitFound, "newest", "which only its archive has; gantry archive export /s --topic Orders")
	b.wantExport("--tag none", exitFound, "", "topic Orders")
	b.wantExport("--topic Other", exitOK, "other")
	b.wantExport("--topic Orders --from-physical 65536", exitOK, "newest")
	b.wantExport("--topic Orders --tag none --from "+time.UnixMilli(archiveBegun+60_000).UTC().Format(time.RFC3339), exitOK, "")
	b.check(b.fs.Rename("/s/archive", "/elsewhere"))
	b.wantExport("--topic Orders", exitFound, "newest", "whose archive cannot be read")
}

func TestExportLeavesOutWhatWasErased(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	var erasedTo message.PhysicalOffset
	b.withStore(func(s *store.Store, put func(string, string, ...string) store.PutResult) {
		put("Orders", "timer", message.PropTimerDelaySec, "3600")
		put("%DLQ%G", "letter", "RETRY_TOPIC", "Orders")
		put("%DLQ%G", "other", "RETRY_TOPIC", "Other")
		put(erasure.Topic, string(erasure.Mark{Topic: "Orders", StoredBefore: math.MaxInt64}.Message().Body))
		erasedTo = put("Orders", "purged").PhysicalOffset
		_, err := s.Purge(t.Context(), store.Purge{Topic: "Orders", Before: math.MaxInt64})
		b.check(err)
		put("Orders", "new")
	})
	undo := statefile.Undo.In(b.fs, "/s")
	b.check(undo.Save(fmt.Appendf(nil, `{"topics":{"Orders":{"erasedTo":%d}}}`, erasedTo)))
	b.wantExport("", exitOK, "other purged new")
	b.wantExport("--topic Orders", exitOK, "purged new")
	for range 2 { // also the .bak
		b.check(undo.Save([]byte("{")))
	}
	if got := b.run("store", "export", "/s"); got.code == exitOK || got.stdout != "" || !strings.Contains(got.stderr, "undo.json") {
		t.Errorf("without the record of what was erased: %+v", got)
	}
}
