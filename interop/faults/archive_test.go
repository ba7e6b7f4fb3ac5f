//go:build interop && linux

package faults

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// keyed reads a compaction topic, whose message number n has the key n modulo keys.
var keyed = reader{"Keyed", "TOOLS_CONSUMER", 0}

const (
	keys    = 50
	forEver = "+reserve.time=9999999999"
)

// archiveSettings gives the brokers of a mode with an archive one directory for it.
func (c *cluster) archiveSettings() string {
	if !c.mode.archived {
		return ""
	}
	return "compactionScheduleInternal=1000 archiveLocation=" + c.t.TempDir()
}

// attributesOf returns the attributes of one of the load's topics.
func (c *cluster) attributesOf(name string) string {
	switch {
	case !c.mode.archived || name == ballast || name == idle.topic:
		return ""
	case name == keyed.topic:
		return "+cleanup.policy=COMPACTION"
	}
	return forEver
}

// mayLackBefore returns the position before which a broker may lack messages of Faults.
func (l *load) mayLackBefore() position {
	if l.mode.archived {
		return 0
	}
	return l.mayExpireBefore()
}

// produceKeyed leaves more and more keys alone, so that their newest messages leave the log.
func (l *load) produceKeyed(ctx context.Context, rpc *remoting.Client) {
	for n := 0; l.mode.archived && base.Sleep(ctx, 2*pace); n++ {
		if key := n % keys; key >= min(n/keys, keys/2) {
			l.delivering.RLock()
			_, err := send(rpc, l.route(rpc, false), keyed.topic, keyed.queue, property("KEYS", key), fmt.Sprint(n, strings.Repeat(" ", 200)))
			l.delivering.RUnlock()
			if err == nil {
				l.mu.Lock()
				l.history.newest[key] = n
				l.mu.Unlock()
			}
		}
	}
}

// checkKeyed returns nil if every broker has the last acknowledged message of each key, or a later
// one, and has dropped some. The producer must have stopped.
func (l *load) checkKeyed() error {
	for _, b := range l.brokers {
		if !l.mode.archived {
			break
		}
		ids, err := readQueue(l.client, b.addr, keyed)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", b.name, keyed.topic, err)
		}
		newest, kept := make(map[int]int), 0
		for _, id := range ids {
			if n, err := strconv.Atoi(id); err == nil {
				newest[n%keys], kept = max(newest[n%keys], n), kept+1
			}
		}
		for key, n := range l.history.newest {
			if got, ok := newest[key]; !ok || got < n {
				return fmt.Errorf("%s has lost message %d, the newest of key %d", b.name, n, key)
			}
		}
		if kept > len(newest) {
			return fmt.Errorf("%s has %d messages for %d keys", b.name, kept, len(newest))
		}
	}
	return nil
}
