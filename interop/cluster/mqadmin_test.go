//go:build interop

package cluster

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// A recordedCall is a call of mqadmin with what it printed against the genuine servers
// of its version. Arguments in braces stand for values of the run.
type recordedCall struct {
	Name string
	Args []string
	toolOutput
}

func recordedCalls(t *testing.T, k kind) (calls []recordedCall) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", "mqadmin-"+k.version()+".json.gz"))
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		err = json.NewDecoder(r).Decode(&calls)
	}
	if err != nil {
		t.Fatal(err)
	}
	return calls
}

// An adminSite is a pair of servers with both tools and the clients that the calls look at.
type adminSite struct {
	t            *testing.T
	mqadmin, own adminTool
	values       map[string]string // for the arguments in braces
	// guarded is a second broker for the calls about users, which Gantry accepts only
	// with authentication. Both tools sign with the keys in tools.yml.
	guarded string
	table   []string
	same    int
}

func newAdminSite(t *testing.T, servers, tools kind) *adminSite {
	set := map[string]string{}
	if tools == java540 {
		set["traceTopicEnable"] = "true"
		set["authenticationMetadataProvider"] = "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider"
		set["authorizationMetadataProvider"] = "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider"
	} else {
		set["useServerSideResetOffset"] = "false"
	}
	p, dir := newPair(t, servers, brokerConfig{set: set}), t.TempDir()
	p.start(t)
	writeText(t, filepath.Join(dir, "topics.json"), `[{"topicName":"T_list1","readQueueNums":2,"writeQueueNums":2,"perm":6}]`)
	writeText(t, filepath.Join(dir, "groups.json"), `[{"groupName":"G_list1","retryMaxTimes":4},{"groupName":"G_list2"}]`)
	s := &adminSite{t: t, mqadmin: warmMqadmin(t, tools, p.namesrv, dir), own: gantryAdmin(t, p.namesrv, dir), values: map[string]string{
		"{broker}": p.broker, "{namesrv}": p.namesrv, "{dir}": dir, "{client}": "127.0.0.1@rc",
		"{now}": fmt.Sprint(time.Now().UnixMilli()), "{future}": fmt.Sprint(time.Now().Add(time.Hour).UnixMilli()),
	}}
	if servers == gantry && tools == java540 {
		guarded := newPair(t, gantry, brokerConfig{set: map[string]string{
			"authenticationEnabled": "true", "initAuthenticationUser": `{"username":"operator","password":"12345678"}`,
		}})
		guarded.start(t)
		s.guarded = guarded.broker
		writeText(t, filepath.Join(dir, "home", "conf", "tools.yml"), "accessKey: operator\nsecretKey: '12345678'\n")
	}
	s.until("", "updateTopic", "-b", p.broker, "-t", "T_admin", "-r", "4", "-w", "4")
	await(t, 3*time.Minute, "mqadmin", func() (bool, error) { // a cold JVM runs into its own timeouts
		out := s.mqadmin("topicStatus", "-t", "T_admin")
		return !out.failed(), errors.New(out.Stderr)
	})
	if out := s.mqadmin("clients"); strings.Contains(out.Stderr, "Exception") {
		t.Fatal(out.Stderr)
	}
	return s
}

// until repeats a call of "gantry admin" until it succeeds and its output matches want.
func (s *adminSite) until(want string, args ...string) {
	s.t.Helper()
	await(s.t, time.Minute, fmt.Sprint(args), func() (bool, error) {
		out := s.own(args...)
		return !out.failed() && regexp.MustCompile(want).MatchString(out.Stdout), fmt.Errorf("want %s, got %v", want, out)
	})
}

// run makes a call and keeps the ids that later calls need.
func (s *adminSite) run(tool adminTool, c recordedCall) toolOutput {
	args := slices.Clone(c.Args)
	for i := range args {
		if args[i] == "{broker}" && s.guarded != "" && (strings.HasSuffix(c.Name, "User") || strings.HasSuffix(c.Name, "Acl")) {
			args[i] = s.guarded
		}
		for name, value := range s.values {
			args[i] = strings.ReplaceAll(args[i], name, value)
		}
	}
	out := tool(args...)
	switch id := messageIDs.FindString(out.Stdout); c.Name {
	case "sendMessage":
		s.values["{uniq}"] = id
	case "sendMessage-trace":
		s.values["{traced}"] = id
	case "queryMsgByUniqueKey":
		var m struct{ MsgID string }
		json.Unmarshal([]byte(s.own(append(args, "--json")...).Stdout), &m) // the calls that need the id fail without it
		s.values["{offid}"] = m.MsgID
	}
	out.Stdout = strings.ReplaceAll(out.Stdout, s.values["{dir}"], "{dir}")
	return out
}

// settle repeats a comparison until all differences have a reason: the clients commit
// and send heartbeats in their own time. After one failure nothing is repeated.
func (s *adminSite) settle(name string, compare func() (reasons []string, unexplained string)) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	reasons, unexplained := compare()
	for end := time.Now().Add(45 * time.Second); unexplained != "" && !s.t.Failed() && time.Now().Before(end); {
		<-tick.C
		reasons, unexplained = compare()
	}
	if unexplained != "" {
		s.t.Errorf("%s (-want +got):\n%s", name, unexplained)
		reasons = []string{"UNEXPLAINED"}
	}
	if len(reasons) == 0 {
		s.same++
		return
	}
	s.table = append(s.table, fmt.Sprintf("| %-30s | %s |", name, strings.Join(reasons, "; ")))
}

func (s *adminSite) printTable(title string) {
	fmt.Printf("\n%s: %d of %d calls are equal\n%s\n", title, s.same, s.same+len(s.table), strings.Join(s.table, "\n"))
	s.same, s.table = 0, nil
}

// TestMqadmin replays the recorded calls with the genuine mqadmin against our servers.
func TestMqadmin(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for k, known := range map[kind][]difference{java494: slices.Concat(of49, ofServers), java540: ofServers} {
		t.Run(k.version(), func(t *testing.T) {
			t.Parallel()
			s := newAdminSite(t, ours(t), k)
			for _, c := range recordedCalls(t, k) {
				s.settle(c.Name, func() ([]string, string) {
					return explain(c.Name, masked(c.Name, c.toolOutput, true), masked(c.Name, s.run(s.mqadmin, c), true), known)
				})
			}
			s.printTable("mqadmin " + k.version() + " against " + string(ours(t)) + ", compared with the recordings")
		})
	}
}

// TestGantryAdmin replays the calls of mqadmin 5.4.0 with "gantry admin". Then both tools
// repeat the calls that only read, and must agree in every number and column width.
func TestGantryAdmin(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for k, known := range map[kind][]difference{gantry: ofTool, java540: slices.Concat(ofTool, ofYoungJava)} {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			s, calls := newAdminSite(t, k, java540), recordedCalls(t, java540)
			for _, c := range calls {
				s.settle(c.Name, func() ([]string, string) {
					got := s.run(s.own, c)
					reasons, rest := explain(c.Name, masked(c.Name, c.toolOutput, false), masked(c.Name, got, false), slices.Concat(known, ofServers))
					if rest != "" {
						rest += got.Stderr
					}
					return reasons, rest
				})
			}
			s.printTable("gantry admin against " + string(k) + ", compared with the recordings")
			for _, c := range calls {
				if onlyReads.MatchString(c.Name) && !c.failed() {
					s.settle(c.Name, func() ([]string, string) {
						return explain(c.Name, exact(s.run(s.mqadmin, c)), exact(s.run(s.own, c)), known)
					})
				}
			}
			s.printTable("gantry admin against " + string(k) + ", compared with mqadmin 5.4.0 beside it")
			s.ownVerbs()
		})
	}
	t.Run(string(java494), func(t *testing.T) {
		t.Parallel()
		s := newAdminSite(t, java494, java494)
		for _, c := range recordedCalls(t, java494) {
			if !c.failed() {
				await(t, time.Minute, c.Name, func() (bool, error) {
					out := s.run(s.own, c)
					return !out.failed(), errors.New(out.Stderr)
				})
			}
		}
		s.ownVerbs()
	})
}

// ownVerbs tries the verbs that mqadmin lacks.
func (s *adminSite) ownVerbs() {
	s.until("", "updateSubGroup", "-c", defaultCluster, "-g", "G_late")
	s.until("", "skipAccumulatedMessage", "-g", "G_late", "-t", "T_admin")
	s.until("SEND_OK", "sendMessage", "-t", "T_admin", "-p", "=last", "-k", "lastkey")
	s.until(`"lag":1,"lagMillis":[1-9]\d{0,5},"incomplete":false}`, "lag", "-g", "G_late", "--json")
	s.until(`G_late +T_admin`, "top", "--count", "1")
	s.until("=last", "tail", "T_admin", "--last", "1", "--count", "1")

	var m struct{ CommitLogOffset int64 }
	if err := json.Unmarshal([]byte(s.own("tail", "T_admin", "--last", "1", "--count", "1", "--json").Stdout), &m); err != nil {
		s.t.Fatal(err)
	}
	must(s.t, s.values["{broker}"], remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "G_admin", OriginTopic: "T_admin", Offset: m.CommitLogOffset, DelayLevel: -1}, nil)
	s.until(`G_admin +1 `, "deadletter", "list")
	s.until(`,lastkey,'=last,`, "deadletter", "export", "G_admin", "--format", "csv")
	s.until("sent to %RETRY%G_admin", "deadletter", "resend", "G_admin")
	s.until(`%RETRY%G_admin +broker-a +0 +1 +1 `, "consumerProgress", "-g", "G_admin") // Java's consumer has taken it
}
