package vfs

import (
	"sync/atomic"
	"time"
)

const (
	// quickRead is more than a local SSD needs for a page, and less than a network disk.
	quickRead = 250 * time.Microsecond
	// A busy machine makes most reads of a quick disk look slow, but nothing makes many reads of a slow
	// disk look quick. So one quick read outweighs quickWeight slow ones.
	quickWeight = 8
	maxScore    = 128
	// slowScore is how many slow reads make an unknown disk a slow one. The first reads of a file are slow on any.
	slowScore = -16
	// maxCompany is how many reads of the process may be waiting when one of a slow disk counts. In a crowd all
	// reads are slow, and since a slow disk gets more reads at once, the crowd would never end.
	maxCompany = 4
)

// A pace judges a disk by the reads that have waited for it.
type pace struct{ score atomic.Int32 }

// note may lose one of two concurrent calls.
func (p *pace) note(took time.Duration, bytes int) {
	change := int32(-1)
	if took < quickRead+time.Duration(bytes)*time.Nanosecond {
		change = quickWeight
	}
	p.score.Store(min(max(p.score.Load()+change, -maxScore), maxScore))
}

func (p *pace) isQuick() bool { return p.score.Load() > slowScore }
