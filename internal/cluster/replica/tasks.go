package replica

import (
	"context"
	"sync"
)

// tasks are goroutines that are stopped together.
type tasks struct {
	mu      sync.Mutex // orders run and stop
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newTasks() *tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, cancel: cancel}
}

// run starts f. It reports false after stop.
func (t *tasks) run(f func(context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(func() { f(t.ctx) })
	return true
}

// stop cancels the tasks and waits for them.
func (t *tasks) stop() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.running.Wait()
}

// untilFirst runs loops concurrently until the first one returns, and returns that loop's
// error. It stops the others by cancelling their context and calling interrupt, which
// must unblock their I/O, and waits for them.
func untilFirst(ctx context.Context, interrupt func(), loops ...func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan error, len(loops))
	for _, loop := range loops {
		go func() { results <- loop(ctx) }()
	}
	err := <-results
	cancel()
	interrupt()
	for range len(loops) - 1 {
		<-results
	}
	return err
}
