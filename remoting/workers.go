package remoting

// Workers are reused because a new goroutine has to grow its stack for each handler.
// One flush can end all running requests of a connection at once, so as many workers
// may be idle. They stay until the next sweep.
const maxIdleWorkers = defaultMaxInFlight

// A task is a request whose handler runs beside the reading goroutine.
type task struct {
	in     *inbound
	handle Handler
}

// do hands a task to an idle worker or a new one.
func (e *endpoint) do(t task) {
	e.wg.Add(1)
	select {
	case e.tasks <- t:
	default:
		e.workers.Add(1)
		go e.work(t)
	}
}

// work runs tasks until it gets an empty one or more than maxIdleWorkers workers are idle.
func (e *endpoint) work(t task) {
	defer e.workers.Done()
	for t.in != nil {
		t.in.conn.run(t.in, t.handle, true)
		e.wg.Done()
		t = task{}
		if e.idle.Add(1) > maxIdleWorkers {
			e.idle.Add(-1)
			return
		}
		select {
		case t = <-e.tasks:
			e.idle.Add(-1)
		case <-e.stop:
			return
		}
	}
}

// dismissWorkers ends the idle workers, so that a burst leaves none behind.
func (e *endpoint) dismissWorkers() {
	for range e.idle.Load() {
		select {
		case e.tasks <- task{}:
		default:
			return
		}
	}
}
