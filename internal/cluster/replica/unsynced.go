package replica

import "context"

// Under SYNC_FLUSH a send waits for the master's sync and for those of its slaves. If the slaves get
// the record before the master has synced it, these run at the same time. But after a power loss of
// the master, a slave may then have records that the master has lost. Three rules make that safe:
//
//   - A master that has restarted begins a new epoch. Otherwise it would write other records at the
//     same offsets of the same epoch, and a Java slave, which compares only epochs, would keep the
//     lost ones. Gantry's controller takes the role from every master that has restarted. A Java
//     controller may not notice a quick restart, and without a controller there are no epochs. In
//     both cases slaves get only what is synced.
//   - The confirm offset never passes the master's sync, so no slave shows such a record to a
//     consumer; see Quorum.confirmed.
//   - A send is acknowledged only after the master's sync, whatever the slaves have acknowledged.
//
// A slave that is ahead of its master is then the same as after any failover: the new master fetches
// the rest of its log, or the slave cuts it off.

// SetRestartBeginsEpoch says whether the controller lets a master that has restarted continue only in
// a new epoch. It applies to the connections that are accepted from now on.
func (n *Node) SetRestartBeginsEpoch(begins bool) { n.restartBeginsEpoch.Store(begins) }

// logToSend returns the log as the sender of a new connection reads it.
func (n *Node) logToSend(rs *roleState) Log {
	if !rs.Master || !n.restartBeginsEpoch.Load() {
		return n.env.Log
	}
	return unsyncedLog{n.env.Log}
}

// An unsyncedLog can be read up to its end, whether or not that is synced.
type unsyncedLog struct{ Log }

func (l unsyncedLog) Wait(ctx context.Context, beyond offset) error {
	return l.WaitWritten(ctx, beyond)
}

func (l unsyncedLog) Read(at offset, buf []byte) ([]byte, error) { return l.ReadWritten(at, buf) }
