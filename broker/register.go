package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// zoneEnv is the environment variable that gives the default of Options.Zone.
const zoneEnv = "ROCKETMQ_ZONE"

// retryRegister is the pause between registrations with a name server that does
// not answer.
const retryRegister = 2 * time.Second

// registerPatience is how long a request that made a topic waits for the name
// servers. Clients give up a send or a heartbeat after 3 s and then close the
// connection.
const registerPatience = time.Second

// registrar keeps the name servers up to date about the topics of this broker:
// all topics, every RegisterPeriod and whenever one changes; of a large table, new
// topics alone (upstream: BrokerOuterAPI, BrokerController.registerBrokerAll).
type registrar struct {
	b       *Broker
	client  *remoting.Client
	servers []*nameServer
	ctx     context.Context // ends when the broker stops registering
	wg      sync.WaitGroup  // rounds that run
	lost    chan struct{}   // of capacity 1: a connection has closed
	failed  chan struct{}   // of capacity 1: a registration has failed
	// patience is registerPatience, except in tests.
	patience time.Duration
	// permissions counts the changes of the broker's permission and role, which are part
	// of what is registered but no change of a topic.
	permissions atomic.Uint64

	mu      sync.Mutex // guards the rounds of all servers; not held while one runs
	closed  bool
	encoded struct {
		sync.Mutex
		version    remoting.DataVersion
		perm       int32
		body       []byte
		compressed bool
	}
}

// nameServer is one name server, and the registration with it that runs.
type nameServer struct {
	addr string
	// failing says that the last registration failed, late that a request has
	// waited in vain for the one that runs. No request waits for such a name
	// server: one that hangs or is down must not slow down clients.
	failing, late atomic.Bool
	// known is one more than the changes that the name server knows of; 0: it
	// does not know the broker. knownTopics is the same for changes of topics.
	known, knownTopics atomic.Uint64
	// needsAll makes the next round register the broker and all its topics.
	needsAll atomic.Bool

	// These belong to the running round.
	wipe        wipeState
	takesSingle bool // see takesSingleTopics
	claim       claimState

	running *round
	next    *round // waits until the running one is over
}

// round is one registration with one name server.
type round struct {
	server *nameServer
	done   chan struct{} // closed when err is set
	err    error
}

// errRegistrarClosed ends the rounds that begin during the shutdown.
var errRegistrarClosed = errors.New("the broker shuts down")

func newRegistrar(ctx context.Context, b *Broker, addrs []string) *registrar {
	r := &registrar{b: b, ctx: ctx, lost: make(chan struct{}, 1), failed: make(chan struct{}, 1), patience: registerPatience}
	for i, a := range addrs {
		if !slices.Contains(addrs[:i], a) {
			r.servers = append(r.servers, &nameServer{addr: a})
		}
	}
	opts := b.clientOptions()
	// A name server forgets a broker when its connection closes.
	opts.OnClose = func(*remoting.Conn, error) {
		for _, s := range r.servers {
			s.needsAll.Store(true)
		}
		base.Signal(r.lost)
	}
	r.client = remoting.NewClient(remoting.ClientOptions{Options: opts, Dial: b.opts.dialNames})
	return r
}

// changes counts the changes of what is registered.
func (r *registrar) changes() uint64 { return r.b.topics.Changes() + r.permissions.Load() }

// update registers all changes made before the call; see registerAndWait.
func (r *registrar) update(ctx context.Context) {
	want := r.changes()
	r.registerAndWait(ctx, func(s *nameServer) bool { return s.known.Load() <= want })
}

// awaitTopic is update for the topics up to one change. It returns at once if the
// name servers know that change.
func (r *registrar) awaitTopic(ctx context.Context, change uint64) {
	r.registerAndWait(ctx, func(s *nameServer) bool { return s.knownTopics.Load() <= change })
}

// registerTopics is awaitTopic for operations. Their background work begins before the
// broker has a registrar; Start registers what they change until then.
func (b *Broker) registerTopics(ctx context.Context, change uint64) {
	if b.registers.Load() {
		b.registrar.awaitTopic(ctx, change)
	}
}

// registerAndWait registers with the name servers for which lacks is true and waits
// at most r.patience. It does not wait for late ones, and leaves failing ones to
// loop.
func (r *registrar) registerAndWait(ctx context.Context, lacks func(*nameServer) bool) {
	var rounds []*round
	for _, s := range r.servers {
		if !lacks(s) || s.failing.Load() {
			continue
		}
		if rd := r.begin(s); !s.late.Load() {
			rounds = append(rounds, rd)
		}
	}
	if len(rounds) == 0 {
		return
	}
	limit := time.NewTimer(r.patience)
	defer limit.Stop()
	for i, rd := range rounds {
		select {
		case <-rd.done:
		case <-limit.C:
			r.markLate(rounds[i:])
			return
		case <-ctx.Done():
			return
		}
	}
}

// markLate marks the name servers whose rounds have not ended.
func (r *registrar) markLate(rounds []*round) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rd := range rounds {
		select {
		case <-rd.done:
		default:
			if !rd.server.late.Swap(true) {
				r.b.log.Warn("name server answers late, requests no longer wait for it", "addr", rd.server.addr)
			}
		}
	}
}

// registerAll registers with all name servers and waits for them. The error
// joins theirs.
func (r *registrar) registerAll(ctx context.Context) error {
	var rounds []*round
	for _, s := range r.servers {
		rounds = append(rounds, r.beginAll(s))
	}
	var errs []error
	for _, rd := range rounds {
		select {
		case <-rd.done:
			errs = append(errs, rd.err)
		case <-ctx.Done():
			return errors.Join(append(errs, ctx.Err())...)
		}
	}
	return errors.Join(errs...)
}

// beginAll is begin for a round that registers all topics. Only such a round keeps the
// broker from expiring at the name server.
func (r *registrar) beginAll(s *nameServer) *round {
	s.needsAll.Store(true)
	return r.begin(s)
}

// begin returns a round that starts now or after the one that runs. Everything
// that changed before the call is part of it.
func (r *registrar) begin(s *nameServer) *round {
	r.mu.Lock()
	defer r.mu.Unlock()
	rd := &round{server: s, done: make(chan struct{})}
	switch {
	case r.closed:
		rd.err = errRegistrarClosed
		close(rd.done)
	case s.running == nil:
		s.running = rd
		r.wg.Add(1)
		go r.run(s, rd)
	case s.next == nil:
		s.next = rd
	default:
		rd = s.next
	}
	return rd
}

func (r *registrar) run(s *nameServer, rd *round) {
	defer r.wg.Done()
	for rd != nil {
		rd.err = r.registerWith(s)
		if was := s.failing.Swap(rd.err != nil); rd.err != nil && !was && r.ctx.Err() == nil {
			r.b.log.Warn("cannot register with name server", "addr", s.addr, "err", rd.err)
		} else if rd.err == nil && was {
			r.b.log.Info("registered with name server again", "addr", s.addr)
		}
		r.mu.Lock()
		close(rd.done)
		if rd.err == nil {
			s.late.Store(false)
		} else {
			base.Signal(r.failed)
		}
		s.running, s.next = s.next, nil
		rd = s.running
		r.mu.Unlock()
	}
}

func (r *registrar) registerWith(s *nameServer) error {
	if r.ctx.Err() != nil {
		return errRegistrarClosed
	}
	ctx, cancel := context.WithTimeout(r.ctx, r.b.config().RegisterTimeout)
	defer cancel()
	roleChanges := r.permissions.Load()
	role := r.b.replica.Role()
	if routeID(role) < 0 {
		return nil
	}
	if err := r.claimName(ctx, s, role); err != nil {
		return fmt.Errorf("register with %s: %w", s.addr, err)
	}
	if err := r.lookForWipe(ctx, s); err != nil {
		return fmt.Errorf("register with %s: %w", s.addr, err)
	}
	// A name server takes topics only when their version differs, so changes of
	// the permission count into it.
	permChanges, perm := r.permissions.Load(), r.b.config().BrokerPermission
	if s.wipe.wiped {
		perm &^= remoting.PermWrite
	}
	if all := s.needsAll.Swap(false) || s.failing.Load(); !all && role.Master && r.registerAdded(ctx, s, perm, permChanges, role.Epoch) {
		return nil
	}
	topics := r.b.topics.Changes()
	probe, ok := r.b.topics.Get(wipeProbe)
	writable := ok && probe.Perm&perm&remoting.PermWrite != 0
	s.wipe.detectable = s.wipe.detectable && writable // a request that fails may still have arrived
	body, compressed, err := r.body(perm, permChanges, role.Epoch)
	if err != nil {
		return fmt.Errorf("encode the topics: %w", err)
	}
	req := remoting.NewRequest(remoting.ReqRegisterBroker, &remoting.RegisterBrokerRequest{
		BrokerIdentity: r.b.identity(role),
		HAServerAddr:   r.b.haAddr(),
		BodyCRC32:      remoting.BodyCRC(body),
		Compressed:     compressed,
	})
	req.Body = body
	if zone := strings.TrimSpace(cmp.Or(r.b.opts.Zone, os.Getenv(zoneEnv))); zone != "" {
		req.Ext.Set(remoting.FieldZoneName, zone)
	}
	resp, err := call.Via(r.client)(ctx, s.addr, req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return fmt.Errorf("register with %s: %w", s.addr, err)
	}
	s.wipe.detectable = writable && resp.Language != remoting.LanguageGo
	s.takesSingle = takesSingleTopics(resp)
	s.known.Store(topics + roleChanges + 1)
	s.knownTopics.Store(topics + 1)
	if len(resp.Body) == 0 {
		return nil
	}
	var kv remoting.KVTable
	if err := remoting.DecodeBody(resp.Body, &kv); err != nil {
		return fmt.Errorf("answer of %s: %w", s.addr, err)
	}
	if kv.Table != nil {
		r.b.topics.SetOrder(kv.Table)
	}
	return nil
}

// wipeState tracks whether an administrator drains this broker at one name server
// (205 WIPE_WRITE_PERM_OF_BROKER). A Java name server forgets that when a new
// version of the topics is registered, so the broker registers them read-only
// there until 327 ADD_WRITE_PERM_OF_BROKER. Gantry's name server needs no help.
//
// A 103 with only the changed topic, as Java brokers send it, would delete all others
// at a name server with deleteTopicWithBrokerRegistration.
type wipeState struct {
	detectable bool // wipeProbe was last registered as writable, with a Java name server
	wiped      bool
}

// wipeProbe is a topic that every broker has and no request changes.
const wipeProbe = metadata.SelfTestTopic

// lookForWipe updates s.wipe from the route that s gives for wipeProbe.
func (r *registrar) lookForWipe(ctx context.Context, s *nameServer) error {
	if !s.wipe.detectable && !s.wipe.wiped {
		return nil
	}
	resp, err := r.client.Invoke(ctx, s.addr, remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: wipeProbe}))
	if err != nil {
		return err
	}
	var route remoting.TopicRouteData
	switch {
	case resp.Code == remoting.CodeTopicNotExist: // the name server has forgotten the broker
		s.wipe.wiped = false
	case resp.Err() == nil && remoting.DecodeBody(resp.Body, &route) == nil:
		s.wipe.wiped = slices.ContainsFunc(route.QueueDatas, func(q remoting.QueueData) bool {
			return q.BrokerName == r.b.config().BrokerName && q.Perm&remoting.PermWrite == 0
		})
	}
	return nil
}

// maxPlainBody is where registrations begin to be compressed: as JSON, some
// 80 000 topics fill a frame. The compressed form is a twentieth of that, and
// lacks what producers and consumers do without: order, system flags, attributes.
const maxPlainBody = 4 << 20

// body encodes the topics, or returns what it encoded last when none changed.
func (r *registrar) body(perm int32, permChanges uint64, epoch int32) (body []byte, compressed bool, err error) {
	r.encoded.Lock()
	defer r.encoded.Unlock()
	versionOf := func(v remoting.DataVersion) remoting.DataVersion {
		v.Counter += int64(permChanges)
		if epoch > 0 { // keeps a deposed master out of the routes
			v.StateVersion = int64(epoch)
		}
		return v
	}
	if r.encoded.body != nil && r.encoded.version == versionOf(r.b.topics.Version()) && r.encoded.perm == perm {
		return r.encoded.body, r.encoded.compressed, nil
	}
	table := r.b.topics.Table()
	r.b.static.AddInfos(&table)
	table.DataVersion = versionOf(table.DataVersion)
	for name, t := range table.Topics {
		t.Perm = routePerm(t.Perm, perm)
		table.Topics[name] = t
	}
	if body, compressed, err = encodeTopics(table); err != nil {
		return nil, false, err
	}
	e := &r.encoded
	e.version, e.perm, e.body, e.compressed = table.DataVersion, perm, body, compressed
	return body, compressed, nil
}

// routePerm is the permission of a topic without what the broker's permission forbids.
func routePerm(topic, broker int32) int32 {
	return topic & (broker | ^(remoting.PermRead | remoting.PermWrite))
}

// encodeTopics makes the body of a registration. The table is changed. A name
// server has no use for attributes, and one of 4.9 takes no compressed body with a
// topic that has any.
func encodeTopics(table remoting.TopicConfigTable) (body []byte, compressed bool, err error) {
	all := remoting.RegisterBroker{FilterServers: []string{}, Topics: table}
	if body = remoting.EncodeBody(&all); len(body) <= maxPlainBody {
		return body, false, nil
	}
	for name, t := range table.Topics {
		t.Attributes = nil
		table.Topics[name] = t
	}
	body, err = all.EncodeCompressed()
	return body, true, err
}

// loop registers every RegisterPeriod until ctx ends, and sooner with name
// servers that are failing or have closed their connection. It waits for none of
// them: one that hangs keeps no other from learning of the broker.
func (r *registrar) loop(ctx context.Context) {
	next, lost := time.Now().Add(r.period()), time.Time{}
	for {
		pause := time.Until(next)
		for _, s := range r.servers {
			if s.failing.Load() {
				pause = min(pause, retryRegister)
			}
		}
		select {
		case <-time.After(pause):
			due := !time.Now().Before(next)
			if due {
				next = time.Now().Add(r.period())
			}
			for _, s := range r.servers {
				if due || s.failing.Load() && !r.isRunning(s) {
					r.beginAll(s)
				}
			}
		case <-r.failed: // recompute the pause
		case <-r.lost:
			// Register at once, but at most once per retryRegister.
			if now := time.Now(); now.Sub(lost) < retryRegister {
				if soon := now.Add(retryRegister); soon.Before(next) {
					next = soon
				}
			} else {
				lost = now
				for _, s := range r.servers {
					r.beginAll(s)
				}
			}
		case <-ctx.Done():
			return
		}
	}
}

func (r *registrar) isRunning(s *nameServer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return s.running != nil
}

// period is the time between registrations; upstream too keeps it between 10 s
// and 1 min.
func (r *registrar) period() time.Duration {
	return min(max(r.b.config().RegisterPeriod, 10*time.Second), time.Minute)
}

// close waits for the running rounds and prevents new ones.
func (r *registrar) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.wg.Wait()
}

// unregister removes this broker from the name servers, after close. It waits only
// briefly, because the shutdown needs its time for clients.
func (r *registrar) unregister(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.patience)
	defer cancel()
	var wg sync.WaitGroup
	errs := make([]error, len(r.servers))
	for i, s := range r.servers {
		if s.known.Load() == 0 || s.failing.Load() || s.late.Load() {
			continue
		}
		wg.Go(func() {
			id := r.b.identity(r.b.replica.Role())
			resp, err := r.client.Invoke(ctx, s.addr, remoting.NewRequest(remoting.ReqUnregisterBroker, &id))
			if err == nil {
				err = resp.Err()
			}
			if err != nil {
				errs[i] = fmt.Errorf("unregister from %s: %w", s.addr, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// identity names this broker in requests to name servers.
func (b *Broker) identity(role replica.Role) remoting.BrokerIdentity {
	cfg := b.config()
	return remoting.BrokerIdentity{BrokerName: cfg.BrokerName, BrokerAddr: b.addr, ClusterName: cfg.ClusterName, BrokerID: routeID(role)}
}
