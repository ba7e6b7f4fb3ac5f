package cli

import (
	"context"
	"syscall"
	"testing"
)

// A closedPipe calls its func at each write, and fails.
type closedPipe func()

func (p closedPipe) Write([]byte) (int, error) {
	p()
	return 0, syscall.EPIPE
}

// In "gantry serve 2>&1 | head -1" the reader has gone before the ready line.
func TestReadyLineNeedsNoReader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		stderr := new(lockedBuffer)
		a := newBench(t).app(closedPipe(stop), stderr)
		if code := a.main(ctx, []string{"namesrv", "--data", "/data", "--listen", "127.0.0.1:0"}); code != exitOK {
			t.Errorf("exit code %d\n%s", code, stderr)
		}
	})
}
