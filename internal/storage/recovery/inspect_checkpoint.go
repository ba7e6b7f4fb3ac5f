package recovery

import (
	"errors"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/message"
)

// CheckBack is how far before the checkpoint's position the log is checked
// again, in bytes. That is quick, and finds recent corruption while opening can
// still reject. Older corruption is reported when it is read.
const CheckBack = 64 << 20

// A checkpointState says what Inspect has found after RocketMQ's times in the checkpoint file, where
// Gantry keeps its positions (checkpoint.Ext).
type checkpointState int

const (
	// checkpointAbsent: there are no positions. The store is new, a Java broker has written the file last, or it is corrupt.
	checkpointAbsent checkpointState = iota
	// checkpointMisfits: the positions are of another or a longer log. Only the flushed position is used, to notice a loss.
	checkpointMisfits
	// checkpointFits: the positions are of this log, and the plan rests on them.
	checkpointFits
)

// hasTrustedCheckpoint reports whether p.trusted may be used.
func (p *Plan) hasTrustedCheckpoint() bool { return p.checkpoint == checkpointFits }

// inspectCheckpoint decides from where the log is checked and replayed: from the checkpoint's position if
// this store wrote it last and it still fits the log, and otherwise from the log's start.
func (p *Plan) inspectCheckpoint() error {
	times, ext := p.env.Checkpoint.Load()
	p.checkpoint, p.flushedTo = checkpointAbsent, -1
	if ext != nil {
		p.checkpoint, p.flushedTo = checkpointMisfits, ext.FlushedTo
		last, _ := p.env.Log.ReadHeader(ext.LastRecord) // fitsLog meets the error again
		p.env.Log.Protect(ext.Protected(last))
		fits, err := p.fitsLog(ext)
		if err != nil {
			return err
		}
		if fits {
			p.checkpoint, p.trusted = checkpointFits, ext
			p.checkFrom = p.checkStart(ext)
			p.replayFrom, p.discardFrom = ext.DispatchedTo, ext.DispatchedTo
			return nil
		}
	}

	// No checkpoint says how far the queues are complete. Their units are kept as far as
	// they fit the log, and each is compared with it.
	p.checkFrom, p.replayFrom = p.env.Log.Min(), p.env.Log.Min()
	p.discardFrom = math.MaxInt64
	if len(p.env.Log.Files()) == 0 {
		return nil
	}
	p.env.Report.ForeignWriter = true
	if p.env.ReadOnly {
		return p.beginAsRocketMQ(times)
	}
	return nil
}

// beginAsRocketMQ keeps a read-only opening from reading the whole log of a large store. It begins
// where a Java broker would.
func (p *Plan) beginAsRocketMQ(times checkpoint.Values) error {
	start, found, err := p.env.Log.StartFileByTime(p.startTimeOfRocketMQ(times), p.env.Check)
	if err != nil || !found {
		return err
	}
	p.checkFrom, p.replayFrom = start, start
	return nil
}

// checkStart returns where checking the log begins: at the start of the file
// with the checkpoint's last record when that is near, else at its position.
func (p *Plan) checkStart(ext *checkpoint.Ext) message.PhysicalOffset {
	for _, f := range p.env.Log.Files() {
		hasLastRecord := f.Start <= ext.LastRecord && ext.LastRecord < f.End
		if hasLastRecord && ext.DispatchedTo-f.Start <= CheckBack {
			return f.Start
		}
	}
	return ext.DispatchedTo
}

// fitsLog reports whether the checkpoint's position is the end of the record that it names, within the
// log. A checkpoint of another or a longer log would make replay skip records.
func (p *Plan) fitsLog(ext *checkpoint.Ext) (bool, error) {
	log, at := p.env.Log, ext.DispatchedTo
	switch {
	case at < log.Min() || at > log.End():
		return false, nil
	case ext.LastRecord < 0:
		return at == log.Min(), nil // nothing has been dispatched yet
	}
	v, _, err := log.ReadRecord(ext.LastRecord, nil, p.env.Check)
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrNotFound) {
		allDispatchedHaveExpired := ext.LastRecord < log.Min() && at == log.Min()
		return allDispatchedHaveExpired, nil
	}
	if err != nil {
		return false, err
	}
	props := v.PropsBytes()
	mayBeTorn := len(props) > 0 && props[len(props)-1] == 0 // properties never end in a zero byte
	if mayBeTorn {
		return false, nil
	}
	end := ext.LastRecord + message.PhysicalOffset(v.Size)
	if end == at {
		return true, nil
	}
	h, err := log.ReadHeader(end)
	onlyBlankIsBetween := err == nil && h.Kind == message.KindBlank && end+message.PhysicalOffset(h.Size) == at
	return onlyBlankIsBetween, nil
}
