package store

// assumedMemory is used on systems that do not report their memory. It only
// affects how many messages a wire client gets at once.
const assumedMemory = 8 << 30

// Memory returns the machine's memory in bytes, most of which serves as page
// cache: what was written last is read without the disk.
func (s *Store) Memory() int64 { return s.memory }
