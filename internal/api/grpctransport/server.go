package grpctransport

import (
	"cmp"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// A Method serves the calls of one path. Each call has to be finished, by its handler or later.
type Method struct {
	// Serve runs on a worker. The request is complete, unless the method is Duplex.
	Serve func(*Call)
	// ServeRun, if set, gets the small requests in place of Serve. It runs on the goroutine that reads
	// the connection, and must not wait for anything. It must not keep the slice, nor a request
	// without Call.Keep. Serve is needed too.
	ServeRun func([]*Call)
	// Duplex says that the client sends any number of messages, which Serve reads with Call.Recv.
	Duplex bool
}

// Options are what a Server is made of.
type Options struct {
	Methods map[string]*Method // by path
	// Refuse finishes a call that no method gets, and must not wait. The error is base.ErrNoMemory or
	// an Error. If Refuse is nil, the call is finished with that error.
	Refuse func(*Call, error)
	// Stranger, if set, gets a connection that does not begin with HTTP/2, and all its bytes in r.
	// The connection is closed when Stranger returns, or when the time for a handshake is over.
	Stranger func(nc net.Conn, r io.Reader)
	Memory   *base.Budget // nil: large messages are counted with the small ones
	Logger   *slog.Logger // nil: discard
}

// A Server serves connections. Its methods may be called concurrently.
type Server struct {
	opts    Options
	log     *slog.Logger
	memory  memory
	workers workers
	faults  base.RefusalLog

	stop    chan struct{}
	running sync.WaitGroup // the sweeper, the shedder and the readers

	over     chan struct{} // wakes the shedder
	shedding sync.Mutex    // is held while connections are closed, so it comes before all other locks

	mu       sync.Mutex
	conns    map[uint64]*Conn // by id
	lastID   uint64
	draining bool
	drained  chan struct{} // closed when the server is draining and has no connection left
	closed   bool
}

// NewServer returns a server without connections. The caller has to call Close.
func NewServer(opts Options) *Server {
	if opts.Refuse == nil {
		opts.Refuse = func(c *Call, err error) { c.Finish(Piece{}, err) }
	}
	s := &Server{opts: opts, log: base.LoggerOrDiscard(opts.Logger), conns: make(map[uint64]*Conn)}
	s.stop, s.drained, s.over = make(chan struct{}), make(chan struct{}), make(chan struct{}, 1)
	s.memory.setBudget(opts.Memory)
	s.running.Go(s.shedOnRequest)
	s.workers.start()
	s.running.Go(func() { base.Every(s.stop, sweepInterval, s.sweep) })
	return s
}

// ServeConn serves a connection until it is closed. value is for Conn.Value.
func (s *Server) ServeConn(nc net.Conn, value any) {
	c := newConn(s, nc, value)
	if !s.add(c) {
		c.closeSocket()
		return
	}
	defer s.remove(c)
	c.serve()
}

func (s *Server) add(c *Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return false
	}
	if most := s.memory.maxConnections(); len(s.conns) >= most {
		s.faults.Note(s.log, slog.LevelWarn, "", "gRPC connection rejected: the server has as many as its memory allows", "connections", most)
		return false
	}
	if s.memory.connections.Check(usedConnCost) != nil { // the quota has logged it
		return false
	}
	s.memory.connections.Add(usedConnCost)
	s.lastID++
	c.id = s.lastID
	s.conns[c.id] = c
	s.running.Add(1)
	return true
}

func (s *Server) remove(c *Conn) {
	defer s.running.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c.id)
	s.memory.connections.Add(-usedConnCost)
	if s.draining && len(s.conns) == 0 {
		close(s.drained)
	}
}

func (s *Server) all() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.conns))
}

func (s *Server) sweep() {
	s.workers.dismiss()
	now := time.Now()
	for _, c := range s.all() {
		c.checkTime(now)
	}
}

// Go runs f on a worker, whose stack has grown already. It is for calls that continue after a wait.
// Those cannot be rejected any more, so too many of them end the runs from which further ones would come.
func (s *Server) Go(f func()) {
	s.memory.resumed.Add(workerCost)
	s.workers.do(func() {
		defer s.memory.resumed.Add(-workerCost)
		f()
	})
}

// Drain refuses new connections and tells the peers to begin no more calls. The result is closed when
// all connections are, each after its last response.
func (s *Server) Drain() <-chan struct{} {
	if s.refuseConnections() {
		for _, c := range s.all() {
			c.drain()
		}
	}
	return s.drained
}

// refuseConnections reports whether this is its first call.
func (s *Server) refuseConnections() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return false
	}
	s.draining = true
	if len(s.conns) == 0 {
		close(s.drained)
	}
	return true
}

// Close closes all connections, which aborts their calls, and waits for the handlers that run.
func (s *Server) Close() {
	s.refuseConnections()
	s.mu.Lock()
	again := s.closed
	s.closed = true
	s.mu.Unlock()
	if again {
		return
	}
	close(s.stop)
	for _, c := range s.all() {
		c.Close()
	}
	s.running.Wait()
	s.workers.close()
}

// Stats are the counts of a Server at one moment.
type Stats struct {
	Connections int
	// Buffered and Running are bytes; see memory.go.
	Buffered, Running int64
}

// Stats returns the current counts.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Stats{len(s.conns), s.memory.buffered.Load() + s.memory.orphaned.Load(), s.memory.running.Load()}
}

// shedOnRequest sheds for the goroutines that send responses. They may hold locks that the callbacks
// of aborted calls need, so they close no connection themselves.
func (s *Server) shedOnRequest() {
	for {
		select {
		case <-s.over:
			s.shed()
		case <-s.stop:
			return
		}
	}
}

// shed closes the connection that holds most, as long as all hold more than they may. Readers wait
// here, and so add nothing meanwhile.
func (s *Server) shed() {
	if !s.memory.isOver() {
		return
	}
	s.shedding.Lock()
	defer s.shedding.Unlock()
	for s.memory.isOver() {
		var largest *Conn
		var most int64
		for _, c := range s.all() {
			if held := c.heldBytes(); held > most {
				largest, most = c, held
			}
		}
		if largest == nil || !s.memory.isOver() { // another goroutine may have closed one meanwhile
			return
		}
		s.warn(largest, "it holds the most of the memory for requests that are incomplete and responses that are not read")
		largest.Close()
	}
}

// warn says why the server closes a connection.
func (s *Server) warn(c *Conn, why string) {
	remote := c.nc.RemoteAddr().String()
	host, _, _ := net.SplitHostPort(remote) // without one, all peers share a line
	s.faults.Note(s.log, slog.LevelWarn, cmp.Or(host, "peer"), "gRPC connection closed", "remote", remote, "err", why)
}
