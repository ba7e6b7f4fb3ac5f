//go:build interop && linux

package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	goclient "github.com/gantrymq/gantry/internal/client"
)

// planted has for each cause the group, or else the topic, or else the broker at which it is planted.
var planted = map[doctor.Cause]string{
	doctor.SubscriptionsDiffer: "differ", doctor.SharedClientID: "twins", doctor.IdleMembers: "crowd", doctor.UnheldQueue: "unheld",
	doctor.StuckMember: "stuck", doctor.OrderBlocked: "blocked", doctor.RetriesGrow: "retries", doctor.DeadLettersGrow: "dead",
	doctor.SlowGroup: "slow", doctor.FilterMatchesNothing: "filter", doctor.UnansweredTransactions: "half", doctor.HotQueue: "hot",
	doctor.StalledQueue: "stalled", doctor.GroupOffline: "offline", doctor.GroupDisabled: "disabled", doctor.MissingTopic: "missing",
	doctor.OffsetBeyondEnd: "ahead", doctor.UnreadableQueues: "hidden", doctor.TopicDiffers: "uneven", doctor.ReplicaBehind: "broker-a",
	doctor.DiskFills: "broker-b", doctor.CertificateExpires: "broker-b", doctor.OpenPorts: "broker-b",
	doctor.Unreachable: "broker-b", doctor.NoMaster: "broker-a", doctor.NameServersDiffer: "broker-a",
}

// sharedCauses leaves out those that only Gantry's servers tell, or that need no Java client. Package doctor plants them.
func sharedCauses() []doctor.Cause {
	own := []doctor.Cause{doctor.ArchiveDisputed, doctor.ArchiveErased, doctor.ArchiveLacks, doctor.ArchiveFails, doctor.BackupBehind, doctor.BackupDamaged, doctor.BackupHeld, doctor.LostUnarchived, doctor.LostDelayed, doctor.ExpiredUnread, doctor.MissingFiles, doctor.CorruptData, doctor.TopicDeleted, doctor.MalformedRequests, doctor.BrokersDiffer, doctor.ReplicaCannotKeep,
		doctor.VanishedBroker, doctor.NoRoute, doctor.SendsRefused, doctor.MissingGroup, doctor.PartialTopic, doctor.WrongClock, doctor.LogHeld,
		doctor.GroupPaused, doctor.RateLimited, doctor.SendsLimited, doctor.SubscriptionSkips, doctor.PullAndPop, doctor.StrandedRetries, doctor.FIFOUnordered,
		doctor.ConsumerDenied, doctor.SharedNamespaces, doctor.UnreadQueues, doctor.StandbyBehind, doctor.StandbyLearners, doctor.SiteMajority, doctor.SiteMissing, doctor.DivergedMessages,
		doctor.DuplicateBroker, doctor.BrokerRestarts, doctor.ServerDown, doctor.ClientsRefused, doctor.NoCommits, doctor.LagGrows, doctor.FormerMaster, doctor.KeyBlocked, doctor.KeySplit}
	own = append(own, doctor.ListDiffers, doctor.PasswordDiffers, doctor.CertificateRejected, doctor.ClosedPort, doctor.MachineWaits, doctor.OneCopy, doctor.SlowDisk, doctor.AsyncFlush, doctor.IdleGroups)
	return slices.DeleteFunc(doctor.Causes(), func(c doctor.Cause) bool { return slices.Contains(own, c) })
}

// lateCauses would hide the others, so they are planted last.
var lateCauses = []doctor.Cause{doctor.Unreachable, doctor.NoMaster, doctor.NameServersDiffer}

const inNamespace = "GANTRY_TEST_IN_NAMESPACE"

// runInNamespaces runs the tests again with these arguments. They have no network, and none of their processes outlives them.
func runInNamespaces(t *testing.T, env []string, args ...string) {
	cmd := exec.CommandContext(t.Context(), "unshare", append([]string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
		"sh", "-c", `ip link set lo up && exec "$@"`, "sh", os.Args[0]}, args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = slices.Concat(os.Environ(), env, []string{inNamespace + "=1", "GANTRY_TEST_BINARY=" + gantryBinary(t)}), os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Error(err)
	}
}

// TestDoctor plants the sharedCauses with Apache's Java clients, beside healthy applications, and prints
// which are found with the default flags. It runs in namespaces of its own, because one broker
// listens on all addresses and has a small disk.
func TestDoctor(t *testing.T) {
	skipIfShort(t)
	kinds := []kind{gantry, java540, java494}
	if os.Getenv(inNamespace) == "" {
		if err := exec.Command("unshare", "--net", "--mount", "true").Run(); err != nil {
			t.Skipf("no namespaces: %v", err)
		}
		t.Parallel()
		for _, k := range javaKinds { // there is no network inside
			serverClassPath(t, k)
		}
		for _, version := range clientVersions {
			clientClassPath(t, version)
		}
		runInNamespaces(t, nil, "-test.v", "-test.run", "^TestDoctor$/"+os.Getenv("GANTRY_INTEROP_SERVER"))
		return
	}
	found := make(map[kind]map[doctor.Cause]bool)
	for _, k := range kinds {
		t.Run(string(k), func(t *testing.T) {
			found[k] = make(map[doctor.Cause]bool)
			(&patient{t: t, kind: k, found: found[k]}).run()
		})
	}
	table := fmt.Sprintf("%-26s%-10s", "cause", "planted at")
	kinds = slices.DeleteFunc(kinds, func(k kind) bool { return found[k] == nil })
	for _, k := range kinds {
		table += fmt.Sprintf("  %-10s", k)
	}
	for _, cause := range sharedCauses() {
		table += fmt.Sprintf("\n%-26s%-10s", cause, planted[cause])
		for _, k := range kinds {
			table += fmt.Sprintf("  %-10s", map[bool]string{true: "found", false: "MISSED"}[found[k][cause]])
		}
	}
	t.Log("\n" + table)
}

// A patient is a cluster of one kind.
type patient struct {
	t     *testing.T
	kind  kind
	names string
	found map[doctor.Cause]bool
}

func (p *patient) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *patient) admin(format string, args ...any) {
	p.t.Helper()
	runLine(p.t, "gantry admin "+fmt.Sprintf(format, args...)+" -n "+p.names)
}

// runLine runs a shell's command line, which must succeed.
func runLine(t *testing.T, line string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", `gantry() { "$0" "$@" --timeout 30s; }; `+line, gantryBinary(t)).CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", line, err, out)
	}
}

func (p *patient) run() {
	t := p.t
	names := newNamesrv(t, p.kind)
	names.start(t)
	p.names = names.namesrvs[0]
	a := newBroker(t, p.kind, brokerConfig{namesrv: names.namesrvs, set: map[string]string{"transactionCheckMax": "1000"}})
	closed := freePort(t)
	slave := newBroker(t, p.kind, brokerConfig{namesrv: names.namesrvs, set: map[string]string{
		"brokerId": "1", "brokerRole": "SLAVE", "haMasterAddress": fmt.Sprint("127.0.0.1:", closed),
	}})
	slave.brokerName = "" // start waits for masters only
	var b *server
	var starting sync.WaitGroup
	starting.Go(func() { a.start(t) })
	starting.Go(func() { slave.start(t) })
	starting.Go(func() { b = p.startCarelessBroker() })
	if starting.Wait(); t.Failed() {
		return
	}
	for topic := range strings.FieldsSeq("busy backlog differ twins crowd unheld stuck blocked retries dead slow filter half hot stalled offline disabled ahead uneven") {
		p.admin("updateTopic -b %s -t %s -r 2 -w 2", a.broker, topic)
	}
	version, mode := "4.9.8", "pull"
	if p.kind != java494 {
		version, mode = "5.4.0", "pop"
		p.admin("setConsumeMode -b %s -t busy -g pop -m POP -q 8", a.broker)
	}
	apps := newJavaClient(t, version, p.names, "-Dcom.rocketmq.remoting.client.connect.timeout=30000")
	apps.run(t, "doctor-healthy", "healthy", nil, mode).check(t)

	p.admin("updateTopic -b %s -t hidden -r 1 -w 2", a.broker)
	p.admin("updateSubGroup -b %s -g disabled -s false", a.broker)
	p.admin("updateSubGroup -b %s -g ahead", a.broker)
	c, err := goclient.New(goclient.Options{NameServers: names.namesrvs, Timeout: time.Minute})
	p.check(err)
	defer c.Close()
	p.check(admin.New(c).Commit(t.Context(), "ahead", admin.QueueRef{Topic: "ahead", Addr: a.broker}, 500))
	apps.run(t, "doctor-ailing", "ailing", nil).check(t)
	p.admin("updateTopic -b %s -t uneven -r 8 -w 8", b.broker)
	early := slices.DeleteFunc(sharedCauses(), func(c doctor.Cause) bool { return slices.Contains(lateCauses, c) })
	// RocketMQ 4 shows its open transactions only if none has ended since its last check, which
	// beside the healthy producer is chance.
	if p.kind == java494 {
		early = slices.DeleteFunc(early, func(c doctor.Cause) bool { return c == doctor.UnansweredTransactions })
	}
	findings := p.awaitCauses(p.names, early...)

	placeholder := regexp.MustCompile(` (HOST|GROUP|NAME) `)
	for _, f := range findings {
		if planted[f.Cause] != subjectOf(f) {
			t.Errorf("not planted: %s: %s %s", f.Cause, f.Summary, f.Evidence)
		}
		p.found[f.Cause] = true
		t.Logf("%s: %s %s %s", f.Cause, f.Summary, f.Evidence, f.Harm)
		if p.kind == java494 && (f.Cause == doctor.OrderBlocked || f.Cause == doctor.StuckMember && f.Severity != doctor.Note) {
			if !strings.Contains(f.Remedy.String(), "stop all members first") {
				t.Errorf("%s: the remedy does not say that the command needs a stopped group: %s", f.Cause, f.Remedy)
			}
			continue
		}
		for _, command := range f.Commands {
			if p.kind == java494 && (strings.Contains(command, "setConsumeMode") || strings.Contains(command, "user create")) {
				t.Errorf("%s: RocketMQ 4 does not have %s", f.Cause, command)
			}
			if strings.HasPrefix(command, "gantry group delete ") { // it first says how many messages are at stake
				command += " --force"
			}
			if strings.HasPrefix(command, "gantry ") && !placeholder.MatchString(command) {
				runLine(t, command)
			}
		}
	}
	await(t, 2*time.Minute, "the commands to mend", func() (bool, error) {
		for _, f := range p.examine(p.names) {
			switch f.Cause {
			case doctor.OrderBlocked:
				if p.kind != java494 {
					return false, errors.New(f.Summary.String())
				}
			case doctor.GroupDisabled, doctor.OffsetBeyondEnd, doctor.UnreadableQueues, doctor.TopicDiffers, doctor.IdleMembers, doctor.MissingTopic, doctor.GroupOffline:
				return false, errors.New(f.Summary.String())
			}
		}
		return true, nil
	})

	// A broker registers a new listenPort and keeps its listener.
	p.admin("updateBrokerConfig -b %s -k listenPort -v %d", b.broker, closed)
	a.kill(t)
	second := newNamesrv(t, gantry)
	second.start(t)
	for _, f := range p.awaitCauses(p.names+";"+second.namesrvs[0], lateCauses...) {
		if f.Cause == doctor.NoMaster && f.Broker == "broker-a" {
			runLine(t, f.Commands[0])
		}
	}
}

// startCarelessBroker starts broker-b on all addresses, with a certificate for a week and a disk that is 87 % full.
func (p *patient) startCarelessBroker() *server {
	t, disk := p.t, p.t.TempDir()
	p.check(syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=400m"))
	t.Cleanup(func() { p.check(syscall.Unmount(disk, syscall.MNT_DETACH)) })
	p.check(os.MkdirAll(filepath.Join(disk, "store", "commitlog"), 0o700))
	b := newBroker(t, p.kind, brokerConfig{name: "broker-b", namesrv: []string{p.names}, dir: filepath.Join(disk, "store"), set: map[string]string{
		"mappedFileSizeCommitLog": "8388608", "mappedFileSizeConsumeQueue": "20000", "maxHashSlotNum": "1000", "maxIndexNum": "40000",
	}})
	cert, key := certstest.WriteValid(t, time.Now().Add(-time.Hour), time.Now().Add(7*24*time.Hour))
	if p.kind == gantry {
		b.argv[slices.Index(b.argv, b.broker)] = "0.0.0.0:" + port(b.broker)
		b.argv = append(b.argv, "--no-auth", "--advertise", "127.0.0.1", "--tls-cert", cert, "--tls-key", key)
	} else {
		conf := b.argv[len(b.argv)-1]
		text, err := os.ReadFile(conf)
		p.check(errors.Join(err, os.WriteFile(conf, append(text, "bindAddress=0.0.0.0\n"...), 0o600)))
		b.argv = slices.Insert(b.argv, slices.Index(b.argv, "-cp"), "-Dtls.test.mode.enable=false", "-Dtls.server.certPath="+cert, "-Dtls.server.keyPath="+key)
	}
	b.start(t)
	var fs syscall.Statfs_t
	p.check(syscall.Statfs(disk, &fs))
	filler, err := os.Create(filepath.Join(disk, "filler"))
	p.check(err)
	defer filler.Close()
	p.check(syscall.Fallocate(int(filler.Fd()), 0, 0, int64(fs.Bfree-fs.Blocks*13/100)*int64(fs.Bsize)))
	return b
}

func subjectOf(f doctor.Finding) string { return cmp.Or(f.Group, f.Topic, f.Broker) }

func (p *patient) examine(names string) (findings []doctor.Finding) {
	cmd := exec.CommandContext(p.t.Context(), gantryBinary(p.t), "doctor", "--json", "--timeout", "30s", "--skip", "partial-topic,brokers-differ", "-n", names)
	cmd.Stderr = os.Stderr
	out, _ := cmd.Output() // the exit code is checked below
	alarms := 0
	for line := range strings.Lines(string(out)) {
		var f struct {
			doctor.Finding
			Note doctor.Cause `json:"note"`
		}
		p.check(json.Unmarshal([]byte(line), &f))
		switch {
		case f.Cause != "":
			findings, alarms = append(findings, f.Finding), alarms+1
		case f.Note != "" && planted[f.Note] == subjectOf(f.Finding): // such as a listener that hangs for less than 15 minutes
			f.Cause, f.Severity = f.Note, doctor.Note
			findings = append(findings, f.Finding)
		default:
			p.t.Log(strings.TrimSpace(line))
		}
	}
	if code := cmd.ProcessState.ExitCode(); code != min(alarms, 1) {
		p.t.Errorf("exit code %d with %d findings", code, alarms)
	}
	return findings
}

// awaitCauses examines until one report has all causes where they were planted, and returns its
// findings. No report may blame a healthy application.
func (p *patient) awaitCauses(names string, causes ...doctor.Cause) (findings []doctor.Finding) {
	missing := causes
	for end := time.Now().Add(4 * time.Minute); len(missing) > 0 && time.Now().Before(end); {
		findings = p.examine(names)
		missing = slices.DeleteFunc(slices.Clone(causes), func(c doctor.Cause) bool {
			p.found[c] = slices.ContainsFunc(findings, func(f doctor.Finding) bool { return f.Cause == c && subjectOf(f) == planted[c] })
			return p.found[c]
		})
		p.t.Logf("not found yet: %v", missing)
		for _, f := range findings {
			if names == p.names && !slices.Contains(slices.Collect(maps.Values(planted)), subjectOf(f)) {
				p.t.Errorf("false alarm: %s: %s %s", f.Cause, f.Summary, f.Evidence)
			}
		}
	}
	if len(missing) > 0 {
		p.t.Errorf("not found: %v", missing)
	}
	return findings
}
