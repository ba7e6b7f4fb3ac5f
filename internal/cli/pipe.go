package cli

import (
	"errors"
	"syscall"
)

// outliveReaders makes a write to a closed pipe an error, until restore is called. On the
// standard output and error it would otherwise kill the process, which suits only commands
// whose output is their work.
func (a *app) outliveReaders() (restore func()) {
	_, restore = a.catch(syscall.SIGPIPE)
	return restore
}

// forgiveClosedPipe returns err, unless it says that the standard output has no reader. Then the
// command does not fail for it, neither now nor at its end.
func (c *console) forgiveClosedPipe(err error) error {
	if !errors.Is(err, syscall.EPIPE) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = nil
	return nil
}
