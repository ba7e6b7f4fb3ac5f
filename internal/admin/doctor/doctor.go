// Package doctor says why consumers lag and messages are lost. It asks a cluster only what
// package admin can ask, so it examines Java's brokers too.
//
// An examination looks at the cluster twice. The first look reads the tables and offsets of all
// brokers. The second returns only to the groups that the first has made suspect, so that a state
// which lasts can be told from a rebalance or a backlog that shrinks. The looks are Options.Window
// apart if anything is suspect, and otherwise a second. Each diagnosis then judges both looks, and
// may ask further questions of its own.
//
// A symptom is reported once, under its cause: a diagnosis marks the queues that it explains, and
// later ones skip them. A state that may well be meant is no finding without evidence of a mistake or
// of harm; it is in Report.Notes. What could not be judged is in Report.Unchecked.
//
// A cluster of "gantry serve --cluster" is first surveyed by package machines. A server that is silent then is
// not asked again, and what a machine's trouble causes is merged into one finding; see merge.go.
//
// Three diagnoses report the symptoms that are left without a cause: [ServerDown], [ClientsRefused]
// and [LagGrows]. The others may therefore be strict about their evidence.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/health"
	"github.com/gantrymq/gantry/internal/admin/machines"
	"github.com/gantrymq/gantry/internal/admin/sites"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// Defaults of Options.
const (
	// DefaultWindow is longer than the 5 s between a consumer's commits.
	DefaultWindow   = 6 * time.Second
	DefaultPatience = 30 * time.Second
)

const (
	// recent is the past in which retries, dead letters and the messages of a hot queue count.
	recent = 10 * time.Minute
	// parallel bounds the concurrent requests to a broker. It is half of the requests that Gantry
	// relays to clients at a time, so that two examinations do not reject each other.
	parallel = 8
	// glance is the time between the looks if nothing is suspect. A slave that follows its master
	// has copied by then what that had at the first look.
	glance = time.Second
	// shortGlance takes its place in a Quick examination that has already waited for a silent server.
	shortGlance = 250 * time.Millisecond
)

// Options say how a cluster is examined. Zero fields have the defaults.
type Options struct {
	// Window is the time between the two looks, if something is suspect.
	Window time.Duration
	// Patience is how long a message must have waited before its queue is suspect. It counts twice
	// where a route, a lock or a long poll may still be on its way.
	Patience time.Duration
	// Quick ends the examination within 3 s while a machine is silent. What needs the Window is then not checked.
	Quick bool
	// Skip has the causes that are not reported.
	Skip []Cause
	// Bypassed is the advertised address of a broker that the client reaches by another way.
	Bypassed func(addr string) bool
	// Reach has the flags by which the commands of fixes reach the cluster. Without any, they name
	// its name servers, unless that is the default one.
	Reach []string

	// Tests set these.
	memberTimeout time.Duration
	now           func() time.Time
	between       func() // runs in place of the Window
}

// A diagnosis looks for one cause.
type diagnosis struct {
	cause Cause
	run   func(*exam)
}

// diagnoses has the causes before their symptoms.
var diagnoses = []diagnosis{
	{Unreachable, unreachable},
	{VanishedBroker, vanishedBroker},
	{NoMaster, noMaster},
	{NameServersDiffer, nameServersDiffer},
	{DuplicateBroker, duplicateBroker},
	{ReplicaBehind, replicaBehind},
	{OneCopy, perBroker(oneCopy)},
	{StandbyBehind, perBroker(standbyBehind)},
	{StandbyLearners, perBroker(standbyLearners)},
	{SiteMajority, siteMajority},
	{SiteMissing, perBroker(siteMissing)},
	{DivergedMessages, perBroker(divergedMessages)},
	{FormerMaster, perBroker(formerMaster)},
	{BrokerRestarts, brokerRestarts},
	{ListDiffers, perTrouble(listDiffers, machines.List)},
	{PasswordDiffers, perTrouble(passwordDiffers, machines.Password)},
	{CertificateRejected, perTrouble(certificateRejected, machines.OneWithTLS, machines.Certificate, machines.Distrust)},
	{ClosedPort, perTrouble(portIsClosed, machines.ClosedPort, machines.CutOff)},
	{ServerDown, serverDown},
	{MachineWaits, perTrouble(machineWaits, machines.Waits)},
	{WrongClock, perBroker(wrongClock)},
	{MissingFiles, perBroker(missingFiles)},
	{CorruptData, perBroker(corruptData)},
	{DiskFills, perBroker(diskFills)},
	{SlowDisk, perBroker(slowDisk)},
	{AsyncFlush, asyncFlush},
	{ArchiveDisputed, perBroker(archiveDisputed)},
	{ArchiveLacks, perBroker(archiveLacks)},
	{ArchiveFails, perBroker(archiveFails)},
	{BackupBehind, perBroker(backupBehind)},
	{BackupDamaged, perBroker(backupDamaged)},
	{BackupHeld, perBroker(backupHeld)},
	{LogHeld, logHeld},
	{LostUnarchived, perBroker(lostUnarchived)},
	{LostDelayed, perBroker(lostDelayed)},
	{ArchiveErased, perBroker(archiveErased)},
	{ExpiredUnread, perBroker(expiredUnread)},
	{CertificateExpires, certificateExpires},
	{OpenPorts, perBroker(openPorts)},
	{TopicDeleted, topicDeleted},
	{MalformedRequests, malformedRequests},
	{NoRoute, noRoute},
	{SendsRefused, sendsRefused},
	{SendsLimited, sendsLimited},
	{SharedNamespaces, sharedNamespaces},
	{PartialTopic, partialTopic},
	{TopicDiffers, topicDiffers},
	{BrokersDiffer, brokersDiffer},
	{ReplicaCannotKeep, replicaCannotKeep},
	{UnreadableQueues, unreadableQueues},
	{HotQueue, hotQueue},
	{UnansweredTransactions, unansweredTransactions},
	{SharedClientID, perGroup(sharedClientID)},
	{PullAndPop, pullAndPop},
	{SubscriptionsDiffer, subscriptionsDiffer},
	{SubscriptionSkips, perBroker(subscriptionSkips)},
	{ConsumerDenied, consumerDenied},
	{MissingGroup, missingGroup},
	{GroupDisabled, perGroup(groupDisabled)},
	{MissingTopic, missingTopic},
	{FIFOUnordered, perGroup(fifoUnordered)},
	{KeySplit, askingPerGroup(keySplit)},
	{OffsetBeyondEnd, offsetBeyondEnd},
	{FilterMatchesNothing, filterMatchesNothing},
	{GroupPaused, groupPaused},
	{ClientsRefused, clientsRefused},
	{IdleMembers, perGroup(idleMembers)},
	{StrandedRetries, askingPerGroup(strandedRetries)},
	{UnheldQueue, unheldQueue},
	{OrderBlocked, orderBlocked},
	{KeyBlocked, keyBlocked},
	{StuckMember, stuckMember},
	{RateLimited, rateLimited},
	{StalledQueue, stalledQueue},
	{UnreadQueues, unreadQueues},
	{GroupOffline, groupOffline},
	{IdleGroups, idleGroups},
	{NoCommits, noCommits},
	{SlowGroup, slowGroup},
	{LagGrows, lagGrows},
	{RetriesGrow, askingPerGroup(retriesGrow)},
	{DeadLettersGrow, deadLettersGrow},
}

// perBroker returns a diagnosis that judges each broker which has told its settings and statistics.
func perBroker(judge func(*exam, *server)) func(*exam) {
	return func(e *exam) {
		for _, s := range e.described() {
			e.subject = []string{s.Addr}
			judge(e, s)
		}
		e.subject = nil
	}
}

// perGroup returns a diagnosis that judges each group.
func perGroup(judge func(*exam, *group)) func(*exam) {
	return func(e *exam) {
		for _, g := range e.groups {
			judge(e, g)
		}
	}
}

// askingPerGroup is perGroup for a diagnosis that sends requests. It judges several groups at a time.
func askingPerGroup(judge func(*exam, *group) error) func(*exam) {
	return func(e *exam) {
		e.failed(each(e, e.groups, func(g *group) error { return judge(e, g) }), "", e.cause)
	}
}

// Causes returns all causes that an examination looks for.
func Causes() []Cause { return admin.Map(diagnoses, func(d diagnosis) Cause { return d.cause }) }

// An exam is one examination. Its diagnoses run one after the other.
type exam struct {
	Options
	ctx   context.Context
	admin *admin.Admin
	cause Cause // of the diagnosis that runs
	// subject has the address of the broker that perBroker judges.
	subject []string

	survey    machines.Survey
	listings  []admin.Listing // of the name servers that have responded, at the last look
	absent    []admin.Absence
	servers   []*server // ordered as admin.Brokers
	leaders   []*server // one of each name, whose tables were read
	groups    []*group  // ordered by name
	flights   flights
	sites     []sites.Status  // of each set of controllers
	status    []health.Server // at the first look
	refusals  []refusal       // the latest first
	covered   []refusal       // the denials of which a finding tells
	producers func() []admin.Producer

	mu        sync.Mutex
	report    Report
	silent    map[string]error // the client ids that have not answered in time
	routeless map[string]bool  // the topics of rejections that have no queue to send to
}

// Examine examines the cluster of a. It fails only if ctx ends, or if neither a broker nor a machine is found.
func Examine(ctx context.Context, a *admin.Admin, opts Options) (Report, error) {
	opts.Window, opts.Patience = cmp.Or(opts.Window, DefaultWindow), cmp.Or(opts.Patience, DefaultPatience)
	opts.memberTimeout = cmp.Or(opts.memberTimeout, memberTimeout)
	if opts.now == nil {
		opts.now = time.Now
	}
	e := &exam{Options: opts, ctx: ctx, admin: a, silent: make(map[string]error), routeless: make(map[string]bool)}
	e.producers = sync.OnceValue(e.askForProducers)
	began := time.Now()
	avoiding, survey := health.Survey(ctx, a)
	e.ctx, e.survey = avoiding, *survey
	e.failed(e.survey.Refusal, "", machineCauses...)
	var status sync.WaitGroup // beside the first look, so that a silent server costs one timeout for both
	defer status.Wait()
	status.Go(func() { e.status = e.askForStatus() })
	brokers, err := e.lookAtNameServers()
	if err != nil {
		return Report{}, err
	}
	if len(brokers)+len(e.absent)+len(e.survey.Troubles) == 0 {
		return Report{}, cmp.Or(e.survey.Refusal, errors.New("no broker is registered with the name server; start one, or check its namesrvAddr"))
	}
	e.lookAtBrokers(brokers)
	status.Go(e.lookAtSites)
	e.lookAtGroups()
	status.Wait()
	e.lookAgainAtBrokers()
	e.lookAgainAtNameServers()
	e.lookAgainAtGroups()
	e.lookAtFlights()
	e.lookAtRefusals()
	for _, d := range diagnoses { // a skipped one runs too, or its symptoms would be reported in its place
		e.cause = d.cause
		d.run(e)
	}
	if err := ctx.Err(); err != nil {
		return Report{}, err
	}
	e.mergeByMachine()
	e.addLagGaps(brokers)
	e.noteUnmeasured()
	e.markUnused()
	e.report.finish(opts.Skip)
	e.report.Brokers, e.report.Topics, e.report.Groups = len(brokers), e.topicNames(), make(map[string][]string, len(e.groups))
	for _, g := range e.groups {
		e.report.Groups[g.name] = g.allTopics()
	}
	e.report.At, e.report.Took = opts.now(), time.Since(began)
	return e.report, nil
}

// lookAgainAtBrokers reads the ends of the topics, and then the statistics once their time has come.
func (e *exam) lookAgainAtBrokers() {
	began := time.Now()
	e.lookAtTopics()
	readAfter := func(d time.Duration) {
		waiting := time.Now()
		base.Sleep(e.ctx, time.Until(began.Add(d)))
		e.report.Waited += time.Since(waiting)
		e.readRuntimesAgain()
	}
	switch {
	case e.between != nil:
		e.between()
		e.readRuntimesAgain()
	case e.isHurried():
		e.leaveSuspectGroups()
		readAfter(min(shortGlance, e.Window))
	case e.Window <= glance, slices.ContainsFunc(e.groups, func(g *group) bool { return g.watched }), e.hasUnwellServer():
		readAfter(e.Window)
	default:
		first := glance
		if e.Quick && e.survey.HasWaited() {
			first = shortGlance
		}
		readAfter(first)
		if slices.ContainsFunc(e.described(), e.mayPass) {
			readAfter(e.Window)
		}
	}
}

// isHurried reports whether the examination does without the Window, because a machine is silent.
func (e *exam) isHurried() bool {
	return e.Quick && e.survey.HasWaited() && e.hasTrouble(machines.Down, machines.CutOff)
}

// leaveSuspectGroups keeps the groups that need a second look from being judged without one.
func (e *exam) leaveSuspectGroups() {
	suspects := only(e.groups, func(g *group) bool { return g.watched })
	for _, g := range suspects {
		g.watched, g.unsure = false, true
	}
	if len(suspects) > 0 {
		names := list(admin.Map(suspects, func(g *group) string { return g.name }))
		e.cannotTell("", textf("A machine is silent, so the doctor has not waited to see whether these groups advance: %s. Give --window 6s to wait.", names), offsetCauses...)
	}
}

// hasUnwellServer reports whether a server is down or degraded for a reason that may pass within the Window.
func (e *exam) hasUnwellServer() bool {
	return slices.ContainsFunc(e.status, isUnwell) && !slices.ContainsFunc(e.survey.Troubles, machines.Trouble.Impairs)
}

// mayPass reports whether a broker shows a fault that counts only if it lasts for the Window.
func (e *exam) mayPass(s *server) bool {
	r := s.runtime[1]
	holds, _ := r.Holds() // logHeld reports the error
	return r[ownfield.BackupError] != "" || slices.ContainsFunc(holds, func(h admin.Hold) bool {
		return h.Overdue > 0 && h.Kind.Yield() != lifetime.WhenShort && !e.waitsForCopy(s, h)
	}) ||
		!e.isImpaired(s.Addr) && slices.ContainsFunc(e.described(), func(m *server) bool { return m.Name == s.Name && m.ID == 0 && s.logEnd(1) < m.logEnd(0) })
}

// each calls ask for all items, some at a time, and returns the first error. It gives up after a
// request without a response, so that a server which falls silent costs one timeout. What was
// deleted meanwhile is no error.
func each[T any](e *exam, items []T, ask func(T) error) error {
	var refusal error
	var once sync.Once
	err := base.Parallel(e.ctx, parallel, len(items), func(_, i int) error {
		switch err := ask(items[i]); {
		case err == nil, errors.Is(err, admin.ErrNotFound):
		case call.Code(err) == call.NoResponse:
			return err
		default:
			once.Do(func() { refusal = err })
		}
		return nil
	})
	return cmp.Or(err, refusal)
}

// atOnce calls do for all servers concurrently.
func atOnce(servers []*server, do func(*server)) {
	var wg sync.WaitGroup
	for _, s := range servers {
		wg.Go(func() { do(s) })
	}
	wg.Wait()
}

// only returns the items for which keep is true.
func only[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}

// since returns the time that has passed since a timestamp in ms.
func (e *exam) since(ms int64) time.Duration { return e.now().Sub(time.UnixMilli(ms)) }
