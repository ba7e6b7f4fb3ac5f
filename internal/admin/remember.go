package admin

import "sync"

// Remembering returns an Admin that reads the settings, the statistics and the table of groups of each server only
// once. Weighing the change of one topic needs those, so a plan for many topics would otherwise take quadratic time.
// It is for one plan, during which nothing is changed. Its callers share the results, and must not change them.
func (a *Admin) Remembering() *Admin {
	once := *a
	once.known = new(sync.Map)
	return &once
}

// answers has the result of each question. It is a sync.Map, whose generic code every package that names an Admin
// would compile again if the field had that type.
type answers interface {
	LoadOrStore(key, value any) (actual any, loaded bool)
}

// A question names what an Admin may remember: the result of a request, or something that follows from one.
type question struct {
	addr    string
	code    int32
	derived string
}

// remembered returns the result of read. For an Admin of Remembering, that is the first result for the question.
func remembered[T any](a *Admin, q question, read func() (T, error)) (T, error) {
	if a.known == nil {
		return read()
	}
	first, _ := a.known.LoadOrStore(q, sync.OnceValues(read))
	return first.(func() (T, error))()
}
