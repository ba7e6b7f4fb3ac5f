package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/gantrymq/gantry/internal/base"
)

// A silent leader is replaced after one to two seconds.
const (
	tick           = 100 * time.Millisecond
	heartbeatTicks = 2
	electionTicks  = 10

	retryPause = 250 * time.Millisecond // of joining and of saving
)

// run drives raft until ctx ends or the member cannot continue.
func (n *Node[V]) run(ctx context.Context) (err error) {
	defer func() {
		// raft panics when the log contradicts what this member told the leader.
		if p := recover(); p != nil {
			err = fmt.Errorf("%v; %s", p, rejoinAdvice)
		}
	}()
	if n.stored.Load() == nil {
		if err := n.join(ctx); err != nil {
			return err
		}
	}
	if err := n.startRaft(n.stored.Load()); err != nil {
		return err
	}
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for n.fatal == nil {
		for n.raft.HasReady() {
			if err := n.handle(ctx, n.raft.Ready()); err != nil {
				return err
			}
		}
		if !maps.Equal(n.stored.Load().Owner.Tenures, n.knownTenures()) {
			if err := n.saveStorage(ctx); err != nil {
				return err
			}
		}
		n.setLeader(n.raft.BasicStatus().Lead)
		select {
		case <-ticker.C:
			n.raft.Tick()
		case task := <-n.tasks:
			task()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return n.fatal
}

func (n *Node[V]) startRaft(im *image) error {
	n.storage = raft.NewMemoryStorage()
	err := errors.Join(n.applySnapshot(im.snapshot()), n.storage.Append(im.entries()), n.storage.SetHardState(im.hardState()))
	if err != nil {
		return err
	}
	n.raft, err = raft.NewRawNode(&raft.Config{
		ID: n.id(n.opts.Self), Storage: n.storage, Applied: n.applied,
		ElectionTick: electionTicks, HeartbeatTick: heartbeatTicks,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: outboxSize / 2,
		PreVote: true, CheckQuorum: true, DisableProposalForwarding: true,
		Logger: &raft.DefaultLogger{Logger: slog.NewLogLogger(n.opts.Log.Handler(), slog.LevelDebug)},
	})
	if err == nil && len(n.opts.Members) == 1 {
		err = n.raft.Campaign()
	}
	return err
}

// handle does what raft asks for. No message leaves before the file is synced.
func (n *Node[V]) handle(ctx context.Context, rd raft.Ready) error {
	if err := n.persist(ctx, rd); err != nil {
		return err
	}
	for _, e := range rd.CommittedEntries {
		if err := n.apply(e); err != nil {
			return err
		}
	}
	// Raft does not ask for a save when only the commit index moves. Without one, the
	// member would not know its founding after a restart.
	if n.stored.Load().Owner.Founding != n.Local().founding {
		if err := n.saveStorage(ctx); err != nil {
			return err
		}
	}
	n.finishReads(rd.ReadStates)
	n.raft.Advance(rd)
	for _, m := range rd.Messages {
		n.post(m)
	}
	return errors.Join(n.compact(), n.proposeFounding())
}

func (n *Node[V]) persist(ctx context.Context, rd raft.Ready) error {
	hasSnapshot := !raft.IsEmptySnap(rd.Snapshot)
	if hasSnapshot {
		if err := n.applySnapshot(rd.Snapshot); err != nil {
			return err
		}
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		if err := n.storage.SetHardState(rd.HardState); err != nil {
			return err
		}
	}
	if err := n.storage.Append(rd.Entries); err != nil {
		return err
	}
	if !rd.MustSync && !hasSnapshot {
		return nil
	}
	return n.saveStorage(ctx)
}

func (n *Node[V]) saveStorage(ctx context.Context) error {
	im, err := imageOf(n.identity(), n.storage)
	if err != nil {
		return err
	}
	return n.saveOrWait(ctx, im)
}

// saveOrWait saves until it succeeds. Meanwhile the member is silent, so the others
// continue without it. Trying again is safe because each try writes a new file.
func (n *Node[V]) saveOrWait(ctx context.Context, im *image) error {
	err := n.save(im)
	if err == nil {
		return nil
	}
	n.opts.Log.Error("cannot write the raft log; this member pauses until it can", "err", err)
	n.setLeader(raft.None)
	for base.Sleep(ctx, retryPause) {
		if n.save(im) == nil {
			n.opts.Log.Info("the raft log is written again")
			return nil
		}
	}
	return ctx.Err()
}

func (n *Node[V]) setLeader(id uint64) {
	if n.leader.Swap(id) == id {
		return
	}
	n.opts.Log.Info("leader changed", "self", n.opts.nameOf(n.opts.Self), "leader", n.opts.nameOf(n.Leader()))
	for id := range n.waiting {
		n.finish(id, errDeposed)
	}
}
