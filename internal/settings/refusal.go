package settings

// A Refusal is an error of a change at run time that the request has caused, as
// opposed to a failure of the server.
type Refusal struct{ Err error }

func (r Refusal) Error() string { return r.Err.Error() }
func (r Refusal) Unwrap() error { return r.Err }
