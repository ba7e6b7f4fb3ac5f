package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// restoreUnderProducer purges or deletes a topic without an archive, once or twice, while its producer
// continues. The master may crash before, during and after the restore. The ledger is not told of the
// slips, so it excuses nothing: every member must then serve every message, except those that were erased.
func (n *nemesis) restoreUnderProducer(master *host) {
	n.count(master)
	_, release := n.holdRetention()
	defer release()
	name := fmt.Sprint("Restored-", n.name, "-", n.lastID.Add(1))
	ask := func(code int32, h remoting.Header) {
		n.eventually(tools, func() error { return n.operator.ask(n.operator.master(), code, h, "", nil) })
	}
	mayCrash := func() {
		if n.chance(3) {
			n.crashAndHeal(Write{AnyWrite, 1 + n.random.IntN(3)})
		}
	}
	if n.sendUnread(name, 1); n.chance(2) {
		erased := n.ledger.Purging(name, model.All)
		ask(remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: name, Before: math.MaxInt64, Erase: true})
		erased()
		n.sendUnread(name, 1)
	}
	exists := true
	for range 1 + n.random.IntN(2) {
		if exists && n.chance(3) {
			n.note("the operator purges", name)
			ask(remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: name, Before: math.MaxInt64})
		} else {
			n.note("the operator deletes", name)
			ask(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: name})
			exists = false
		}
		if mayCrash(); n.chance(2) {
			n.sendUnread(name, 1)
			exists = true
		}
	}
	if n.chance(2) {
		var first sync.WaitGroup
		first.Go(func() {
			time.Sleep(time.Millisecond) // for the trap
			err := n.askRestore(name)
			n.note("a first restore ends with", err)
			base.ReachedIf(err != nil, "restore-of-topic-interrupted")
		})
		n.dieAtWrite(n.master, Write{AnyWrite, 1 + n.random.IntN(40)}, n.powerIfHarmless(n.master))
		first.Wait()
		n.pause(4 * time.Second)
		n.awaitHealth()
	}
	n.eventually(tools, func() error {
		if err := n.askRestore(name); call.Code(err) != remoting.CodeTopicNotExist { // an earlier attempt may have done it all
			return err
		}
		return nil
	})
	mayCrash()
	n.sendUnread(name, 1)
	n.checkTopics(map[string]int{name: queues})
	n.deleteEverywhere(reader{Topic: name, Group: name})
}

func (n *nemesis) askRestore(topic string) error {
	return n.operator.ask(n.operator.master(), remoting.ReqRestoreTopic, &remoting.ArchiveRequest{Topic: topic}, "", new(archivewire.Restored))
}

// An undoRecord has what an administrator's changes put into a topic's record in undo.json.
type undoRecord struct {
	ErasedTo, Removal, RestoredTo position
	Deletion                      struct{ Time int64 }
}

// undoRecords returns the records that concern the log from a position on.
func undoRecords(data json.RawMessage, from position) (map[string]undoRecord, error) {
	var file struct{ Topics map[string]undoRecord }
	err := json.Unmarshal(data, &file)
	maps.DeleteFunc(file.Topics, func(_ string, r undoRecord) bool { return max(r.ErasedTo, r.Removal, r.RestoredTo) <= from })
	return file.Topics, err
}
