package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
)

// epochsForLostSite is how many epochs a master keeps beyond its log after a promotion. They tell a site
// that returns late where its own messages begin. Without them it must set its whole log aside.
const epochsForLostSite = 256

// SetLayout tells the node where the members of its group are. A master treats those outside the home
// as learners, whatever their handshakes say. So a switch begins and ends on the same connections.
func (n *Node) SetLayout(l sitewire.Layout) {
	n.layout.Store(&l)
	if rs := n.state.Load(); rs.Master {
		rs.quorum.setLayout(l)
	}
}

// Layout returns the last one that the controller has named. The caller must not change it.
func (n *Node) Layout() sitewire.Layout {
	if l := n.layout.Load(); l != nil {
		return *l
	}
	return sitewire.Layout{}
}

// IsStandby reports whether a member is outside the home.
func (n *Node) IsStandby(id int64) bool { return n.Layout().IsStandby(id) }

func (q *Quorum) setLayout(l sitewire.Layout) {
	q.update(func() {
		q.set.layout = l
		for _, s := range q.slaves {
			q.placeLocked(s)
		}
	})
}

// placeLocked applies the layout to a connection. Sends continue waiting for a member of the in-sync set
// until the controller has stored a set without it.
func (q *Quorum) placeLocked(s *slave) {
	isKeptOut := q.set != nil && q.set.layout.IsLearner(s.id)
	s.isKeptOut.Store(isKeptOut)
	s.keepsUp = s.keepsUp && !isKeptOut
}

// StandbyLags returns what each member outside the home lacks, if this node is the master.
func (n *Node) StandbyLags() ([]sitewire.Lag, error) {
	rs := n.state.Load()
	if !rs.Master || n.protocol != controlled {
		return nil, nil
	}
	first, end := n.env.Log.Range()
	lags := rs.quorum.standbyLags(first, end)
	for i, l := range lags {
		if l.Bytes == 0 {
			continue
		}
		stored, err := storeTime(recordFrom(n.env.Log, end-offset(l.Bytes)))
		if err != nil {
			return nil, fmt.Errorf("read the first record that broker %d is missing: %w", l.ID, err)
		}
		if stored > 0 {
			lags[i].Millis = max(time.Now().UnixMilli()-stored, 0)
		}
	}
	return lags, nil
}

func (q *Quorum) standbyLags(first, end offset) (lags []sitewire.Lag) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, id := range q.set.layout.Standbys() {
		acked, isKnown := q.set.acked[id]
		lags = append(lags, sitewire.Lag{
			ID: id, Site: q.set.layout.Sites[id], IsKnown: isKnown, Bytes: int64(max(end-max(acked, first), 0)),
			IsConnected: slices.ContainsFunc(q.slaves, func(s *slave) bool { return s.id == id }),
		})
	}
	return lags
}

// hasMetStandbys reports whether each member outside the home has connected to this master.
func (q *Quorum) hasMetStandbys() bool {
	return q.set == nil || !slices.ContainsFunc(q.standbyLags(q.log.Range()), func(l sitewire.Lag) bool { return !l.IsKnown })
}

// storeTime returns 0 if there is no record.
func storeTime(r record, err error) (int64, error) {
	if err != nil || r.bytes == nil {
		return 0, err
	}
	m, err := message.Decode(r.bytes)
	if err != nil {
		return 0, err
	}
	return m.StoreTimestamp, nil
}

// SiteReport returns what "gantry site" needs to know of this broker.
func (n *Node) SiteReport() (r sitewire.Report, err error) {
	cfg := n.env.Config()
	r = sitewire.Report{Replicas: cfg.Replicas, AllAck: settings.AllAckInSyncStateSet.Of(cfg.Settings), AsyncLearner: settings.AsyncLearner.Of(cfg.Settings)}
	r.Epoch, r.End, _ = n.Position()
	if r.IsMaster = n.Role().Master; r.IsMaster {
		r.HasOpenFork = n.hasOpenFork()
		r.Lags, err = n.StandbyLags()
		return r, err
	}
	r.LastContact, _ = n.upstream.received.read()
	r.LastStored, err = storeTime(n.recordBefore(endOf(n.env.Log)))
	return r, err
}
