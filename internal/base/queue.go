package base

// A Queue names one queue of a topic at a broker.
type Queue struct {
	Topic string
	ID    int32
}

// A Range is the offsets from From up to, but without, To. They are those of a queue, of the
// commit log, or of a file. Files and requests have its JSON form.
type Range[T ~int64] struct {
	From T `json:"from"`
	To   T `json:"to"`
}
