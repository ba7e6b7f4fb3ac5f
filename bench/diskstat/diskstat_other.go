//go:build !linux

package diskstat

// Open returns a disk whose counts are 0.
func Open(string) *Disk { return new(Disk) }

// Counts returns the present counts.
func (*Disk) Counts() Counts { return Counts{} }

// Close does nothing.
func (*Disk) Close() {}
