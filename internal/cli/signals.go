package cli

import (
	"os"
	"os/signal"
)

// notifyOfProcess is app.notify for the signals of this process.
func notifyOfProcess(c chan<- os.Signal, s os.Signal) (stop func()) {
	signal.Notify(c, s)
	return func() { signal.Stop(c) }
}

// catch keeps a signal from ending the process, and delivers it instead, until stop is called.
func (a *app) catch(s os.Signal) (caught <-chan os.Signal, stop func()) {
	if a.notify == nil {
		return nil, func() {}
	}
	c := make(chan os.Signal, 1)
	return c, a.notify(c, s)
}
