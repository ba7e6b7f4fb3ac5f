package main

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/internal/testkit/sim/seeded"
)

// mutationVariable names the mutation that a run has. One binary has them all, because a build
// costs more than finding most of them.
const mutationVariable = "GANTRY_MUTATION"

// A mutation puts a fixed fault back, or plants a defect that the simulator has once missed. In its edits, ON is true when it is chosen, and OFF otherwise.
type mutation struct {
	name, commit string // the commit has fixed the fault; it is "" for a planted defect
	edits        []seeded.Edit
}

func edit(file, old, new string) seeded.Edit {
	return seeded.Edit{File: "internal/" + file, Old: old, New: new}
}

// skip leaves out a call that returns an error.
func skip(file, call string) seeded.Edit {
	return edit(file, call, "func() error { if ON { return nil }; return "+call+" }()")
}

// never makes a condition false.
func never(file, condition string) seeded.Edit {
	return edit(file, condition, "(OFF && "+condition+")")
}

// unless leaves out a statement.
func unless(file, statement string) seeded.Edit {
	return edit(file, statement, "if OFF { "+statement+" }")
}

var mutations = []mutation{
	// A member whose log has no record of a queue does not learn its end, and gives its offsets again.
	{"queue-ends-not-copied", "3b13bebc", []seeded.Edit{
		skip("cluster/replica/queues.go", `n.env.Broker.CopyQueueEnds(ctx, QueueSource{from.Peer, from.first, from.java}, first)`),
	}},
	// The same, after the member's deletion of the topic was undone.
	{"undone-deletion-loses-queue-end", "4dd7dc3f", []seeded.Edit{
		edit("cluster/replica/queues.go", `first = max(first, from.first); `, `first = map[bool]offset{true: first, false: max(first, from.first)}[ON]; `),
	}},
	// After a crash, a queue whose last messages have expired since the checkpoint ends too early.
	{"no-checkpoint-before-retention", "a1e42c04", []seeded.Edit{edit("storage/retention/cleaner.go", `saved := false`, `saved := ON`)}},
	// Under SYNC_FLUSH, the copy of a half message looks expired until it is flushed.
	{"unflushed-half-message-is-lost", "e573e9ad", []seeded.Edit{
		edit("messaging/lookup/position.go", "namedRecord(at message.PhysicalOffset) ([]byte, error) {\n\tif err := f.MakeReadable(at);",
			"namedRecord(at message.PhysicalOffset) ([]byte, error) {\n\tif err := func() error { if ON { return nil }; return f.MakeReadable(at) }();"),
		skip("messaging/transaction/check.go", `t.env.MakeReadable(at)`),
	}},
	// A log that the master's retention has passed stays in diverged/ for ever.
	{"expired-log-set-aside", "f9fcee0f", []seeded.Edit{skip("cluster/replica/slave.go", `n.dropExpired(ctx, master, theirs, theirEpochs)`)}},
	// A stopping master cannot shrink its in-sync set, so its last sends wait for a stopped slave.
	{"no-rounds-during-hand-over", "b98f966f", []seeded.Edit{
		edit("cluster/failover/yield.go", `func (a *Agent) Yield(ctx context.Context) error {`, `func (a *Agent) Yield(ctx context.Context) error {
			if ON {
				return a.inLoop(ctx, func() error {
					epoch, err := a.ownEpoch(ctx)
					if err != nil || epoch == 0 {
						return err
					}
					ready, err := a.opts.Replica.Pause(ctx, epoch, 0)
					if err != nil {
						return err
					}
					return a.electOneOf(ctx, epoch, ready)
				})
			}`),
	}},
	// A stop waits for the check of a transaction, which waits for slaves that are away. A commit has a context without an end, and is left alone.
	{"check-blocks-change-of-role", "11a33bfc", []seeded.Edit{
		edit("messaging/transaction/late.go", `waitDispatched(ctx context.Context) error {`,
			"waitDispatched(ctx context.Context) error {\nif ON && ctx.Done() != nil { return t.env.Store.WaitDispatched(context.Background()) }"),
	}},
	// A failed write or a repair loses the saved confirm offset, so an unconfirmed log counts as confirmed.
	{"saved-confirm-offset-lost", "ad981159", []seeded.Edit{
		edit("cluster/replica/readlimit.go", ` && !f.failed:`, ` && (ON || !f.failed):`),
		edit("tools/repair/copy.go", ` checkpoint.ReadLimitName,`, ` map[bool]string{true: "none", false: checkpoint.ReadLimitName}[ON],`),
	}},
	// A master with older users replaces those of its slaves. The later lineage of the tables would hide that.
	{"older-users-replace-newer", "49535f5c", []seeded.Edit{
		never("access/group.go", `own.Changed < theirs.Changed`),
		never("access/group.go", `own.Changed > theirs.Changed`),
		never("access/group.go", `len(c.rules.Load().users) == 0`),
		edit("cluster/replica/version_copy.go", `if err := n.env.Broker.TakeTables(ctx,`,
			`ctx := context.WithValue(ctx, "own users", ON && (theirs.Version <= own.Version || unknown || slave.end < endOf(n.env.Log)))
			if err := n.env.Broker.TakeTables(ctx,`),
		edit("messaging/roles/kinds.go", `return x.copyUsers(`, `if ctx.Value("own users") == true { x.c.Users = nil }; return x.copyUsers(`),
	}},
	// A SYNC_MASTER without its slave shows every message.
	{"lone-sync-master-shows-all", "6ba8b919", []seeded.Edit{
		edit("cluster/replica/quorum.go", `q.limitReadsLocked(cfg)`, `if OFF { q.limitReadsLocked(cfg) } else {
			limit := unlimited
			for _, s := range q.slaves {
				if cfg.Replicas > 1 && s.near(endOf(q.log)) {
					limit = min(limit, s.acked)
				}
			}
			if limit != q.readLimit {
				q.readLimit = limit
				q.log.Confirm(limit)
			}
		}`),
		edit("cluster/replica/readlimit.go", `min(n.limitFile.get(), endOf(n.env.Log))`, `map[bool]offset{true: unlimited, false: min(n.limitFile.get(), endOf(n.env.Log))}[ON]`),
		unless("cluster/replica/readlimit.go", `n.limitFile.set(rs.quorum.currentReadLimit)`),
	}},
	// The archive is deleted or purged for a change that no slave has.
	{"archive-deleted-ahead-of-slaves", "ddc8f77a", []seeded.Edit{
		never("messaging/archived/delete.go", `!s.env.ChangesReplicated(ctx)`),
		never("messaging/changes/purge.go", `!dryRun && e.env.IsMaster() && e.env.Archive.Covers(topic)`),
	}},
	// Compaction and deletions do not wait for electable members that sends do not wait for.
	{"archive-ahead-of-async-set", "2e446cdf", []seeded.Edit{
		unless("cluster/replica/replicated.go", `lowest = min(lowest, q.set.acked[id])`),
		edit("cluster/replica/replicated.go", `!slices.ContainsFunc(q.set.electable(), func(id int64) bool { return !q.hasVersionLocked(id, version) })`,
			`(ON && q.lackingInSetLocked(n.env.Config(), version) == nil || !slices.ContainsFunc(q.set.electable(), func(id int64) bool { return !q.hasVersionLocked(id, version) }))`),
		edit("cluster/replica/replicated.go", `(n.protocol == controlled || n.knownSlaves(`, `(ON || n.protocol == controlled || n.knownSlaves(`),
	}},
	// A backup of a stopped member has messages that the group has never confirmed.
	{"backup-takes-unconfirmed", "2022b42f", []seeded.Edit{
		never("tools/backup/take.go", `err == nil && confirmed < m.LogEnd`),
		unless("cluster/replica/readlimit.go", `n.limitFile.set(n.lastConfirmed)`),
	}},
	// A change succeeds before the slaves have polled it. The later switchover still wakes them.
	// The commit has also begun to copy users; that stays, or every run with users would fail at its start.
	{"change-done-before-slaves-have-it", "958afee4", []seeded.Edit{
		skip("cluster/replica/changes.go", `c.quorum.awaitTables(ctx, c.version, c.node.version.isShared())`),
		edit("cluster/replica/changes.go", `return !s.acksTables || isUpToDate`, `return ON || !s.acksTables || isUpToDate`),
		edit("cluster/replica/changes.go", "version) })\n\tq.tables.published.Wake()", "version) })\n\tif OFF { q.tables.published.Wake() }"),
		edit("cluster/replica/pause.go", `final.Publish()`, "final.Publish(); if ON { rs.quorum.tables.published.Wake() }"),
	}},
	// A promoted slave starts a group that only the old master knew at the end of its queue.
	{"lost-group-is-forgotten", "286bc853", []seeded.Edit{edit("cluster/replica/forks.go", `if isPromotion {`, `if OFF && isPromotion {`)}},
	// The other controllers accept both holders of a seat that moves, so each holder can be part of a majority.
	{"old-holder-not-rejected", "880f2962", []seeded.Edit{
		edit("cluster/consensus/tenure.go", `; here != there {`, `; OFF && here != there {`),
		never("cluster/consensus/join.go", `!own.knowsSameMoves(im.Owner)`),
	}},
	// A master that is back before it is missed continues its epoch, although its slaves may have records that it has lost.
	{"restarted-master-keeps-epoch", "60520226", []seeded.Edit{
		edit("cluster/controller/group.go", `if req.Restarted {`, "req.Restarted = req.Restarted && OFF\nif req.Restarted {"),
	}},
	// The confirm offset follows the slaves' acks alone, so they serve messages that the master has not synced.
	{"confirmed-before-masters-sync", "66cb4983", []seeded.Edit{
		edit("cluster/replica/syncset.go", `own := q.log.Readable()`, "own := q.log.Readable()\nif ON { own = endOf(q.log) }"),
	}},
	// Two dead letters that are resent together also mark those between them as resent.
	{"resend-hides-other-dead-letters", "", []seeded.Edit{
		edit("messaging/deadletter/tally.go", `l.closed[i-1].To == run.From &&`, `(ON || l.closed[i-1].To == run.From) &&`),
	}},
	// A message that a group sends back becomes a dead letter one attempt early.
	{"pull-retries-end-early", "", []seeded.Edit{
		edit("messaging/ops/retry.go", `if times >= int64(retryLimit(g, req.MaxRetries))`, `if times+map[bool]int64{true: 1}[ON] >= int64(retryLimit(g, req.MaxRetries))`),
	}},
	// A seek in one topic also ends the retries of the group's other topics.
	{"seek-ends-other-retries", "", []seeded.Edit{edit("messaging/retries/endings.go", `return f.Topic == e.Topic &&`, `return (ON || f.Topic == e.Topic) &&`)}},
	// A broker that starts forgets that it keeps an ordered pop for its worker, and so gives a long job to a second worker.
	{"ordered-job-lost-at-restart", "", []seeded.Edit{
		edit("messaging/pop/restore.go", `g.setOrder(q, o)`, "if ON { o.Keep = 0 }\ng.setOrder(q, o)"),
	}},
}

func mutationNames() (names []string) {
	for _, m := range mutations {
		names = append(names, m.name)
	}
	return names
}

// mutate adds the edits of all mutations to an overlay. Each package that they touch gets a file
// that reads mutationVariable.
func mutate(files map[string]string, root string) error {
	for _, m := range mutations {
		switches := strings.NewReplacer("ON", fmt.Sprintf("(chosenMutation == %q)", m.name), "OFF", fmt.Sprintf("(chosenMutation != %q)", m.name))
		for _, e := range m.edits {
			e.New = switches.Replace(e.New)
			if err := seeded.Apply(files, root, []seeded.Edit{e}); err != nil {
				return fmt.Errorf("adapt the mutation %s, which undoes %s: %w", m.name, cmp.Or(m.commit, "no commit"), err)
			}
			dir := path.Dir(e.File)
			files[filepath.Join(root, dir, "chosen_mutation.go")] = fmt.Sprintf("package %s\n\nimport \"os\"\n\nvar chosenMutation = os.Getenv(%q)\n", path.Base(dir), mutationVariable)
		}
	}
	return nil
}
