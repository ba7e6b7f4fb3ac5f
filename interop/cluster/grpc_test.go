//go:build interop

package cluster

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// grpcScenarios has the longest first.
var grpcScenarios = strings.Fields("slow transaction simple dlq recall sql invisible delay fifosimple retry fifodlq fiforetry fifo push many wakeup produce errors")

// A grpcTable has a result for each row and language.
type grpcTable map[[2]string]string

// TestGRPCClients runs the scenarios of the four official clients and prints which passed.
func TestGRPCClients(t *testing.T) {
	for _, language := range grpcLanguages {
		grpcProgram(t, language)
	}
	p, endpoint := startGRPCPair(t)
	table, suffix := make(grpcTable), newSuffix()
	runs := make(map[string]*grpcRun)
	for _, language := range grpcLanguages {
		createGRPCScenarios(t, p.broker, language, suffix, grpcScenarios...)
		runs[language] = startGRPCClient(t, language, endpoint, suffix, grpcScenarios, "JOBS=12")
	}
	grpcRestarts(t, table)
	grpcWithTLS(t, p, endpoint, table)
	for language, run := range runs {
		results := run.wait(t)
		repeatFailed(t, p, endpoint, language, results)
		for scenario, result := range results {
			table[[2]string{scenario, language}] = result
		}
		for _, scenario := range []string{"dlq", "fifodlq"} {
			_, group := grpcNames(language, scenario, suffix)
			resp := must(t, p.broker, remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "%DLQ%" + group}, nil)
			if n, _ := resp.Ext.Get("offset"); n != "1" && strings.HasPrefix(results[scenario], "pass") && !strings.Contains(results[scenario], secondTry) {
				table[[2]string{scenario, language}] = "fail  dead letters: " + n
			}
		}
	}
	table.report(t, append(slices.Sorted(slices.Values(grpcScenarios)), "restarts", "tls"))
	p.stop(t)
}

const secondTry = "(second try)"

// repeatFailed runs failed scenarios once more and marks their results. The clients
// have fixed time limits of 3 s, which they miss while all start at once on a busy
// machine.
func repeatFailed(t *testing.T, p *pair, endpoint, language string, results map[string]string) {
	failed := slices.DeleteFunc(slices.Clone(grpcScenarios), func(s string) bool { return strings.HasPrefix(results[s], "pass") })
	if len(failed) == 0 {
		return
	}
	suffix := newSuffix()
	createGRPCScenarios(t, p.broker, language, suffix, failed...)
	again := startGRPCClient(t, language, endpoint, suffix, failed).wait(t)
	for _, scenario := range failed {
		t.Logf("%s.%s, first try: %s", language, scenario, results[scenario])
		results[scenario] = again[scenario] + " " + secondTry
	}
}

// grpcWithTLS connects with TLS. Node and Python are told to trust the certificate.
func grpcWithTLS(t *testing.T, p *pair, endpoint string, table grpcTable) {
	argv := p.last().argv
	cert := filepath.Join(argv[slices.Index(argv, "--data")+1], "grpc", "cert.pem")
	for _, language := range grpcLanguages {
		suffix := newSuffix()
		createGRPCScenarios(t, p.broker, language, suffix, "produce")
		run := startGRPCClient(t, language, endpoint, suffix, []string{"produce"}, "RMQ_TLS=1", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH="+cert)
		table[[2]string{"tls", language}] = run.wait(t)["produce"]
	}
}

// grpcRestarts kills a server and later stops it while the clients send and receive.
// The scenario checks that nothing is lost.
func grpcRestarts(t *testing.T, table grpcTable) {
	p, endpoint := startGRPCPair(t)
	suffix := newSuffix()
	runs := make(map[string]*grpcRun)
	for _, language := range grpcLanguages {
		createGRPCScenarios(t, p.broker, language, suffix, "steady")
		runs[language] = startGRPCClient(t, language, endpoint, suffix, []string{"steady"})
	}
	awaitFlow(t, p, suffix)
	p.last().kill(t)
	p.start(t)
	t.Logf("after kill -9 new messages were consumed within %v", awaitFlow(t, p, suffix))
	p.stop(t)
	p.start(t)
	t.Logf("after a clean stop new messages were consumed within %v", awaitFlow(t, p, suffix))
	for language, run := range runs {
		table[[2]string{"restarts", language}] = run.wait(t)["steady"]
	}
	p.stop(t)
}

// awaitFlow returns how long each client takes to send a message and to receive it.
func awaitFlow(t *testing.T, p *pair, suffix string) map[string]time.Duration {
	t.Helper()
	began, before, took := time.Now(), make(map[string]int64), make(map[string]time.Duration)
	await(t, time.Minute, "messages of all clients", func() (bool, error) {
		for _, language := range grpcLanguages {
			topic, group := grpcNames(language, "steady", suffix)
			var stats remoting.ConsumeStats
			resp := must(t, p.broker, remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: group, Topic: topic}, nil)
			if err := remoting.DecodeBody(resp.Body, &stats); err != nil {
				t.Fatal(err)
			}
			var stored, received int64
			for _, o := range stats.OffsetTable {
				stored, received = stored+o.BrokerOffset, received+max(o.ConsumerOffset, o.PullOffset)
			}
			if _, ok := before[language]; !ok {
				before[language] = stored
			}
			if received > before[language] && took[language] == 0 {
				took[language] = time.Since(began).Round(time.Millisecond)
			}
		}
		return len(took) == len(grpcLanguages), fmt.Errorf("only %v", took)
	})
	return took
}

func (table grpcTable) report(t *testing.T, rows []string) {
	text := "| scenario | " + strings.Join(grpcLanguages, " | ") + " |\n|---|---|---|---|---|\n"
	for _, row := range rows {
		text += "| " + row + " |"
		for _, language := range grpcLanguages {
			result := table[[2]string{row, language}]
			verdict, note, _ := strings.Cut(result, " ")
			if verdict != "pass" {
				t.Errorf("%s.%s: %s", language, row, cmp.Or(result, "no result"))
			} else if note != "" {
				t.Logf("%s.%s:%s", language, row, note)
			}
			if strings.HasSuffix(note, secondTry) {
				verdict += " " + secondTry
			}
			text += " " + cmp.Or(verdict, "fail") + " |"
		}
		text += "\n"
	}
	t.Log("\n" + text)
}
