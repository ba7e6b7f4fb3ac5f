//go:build interop

package cluster

import (
	"strings"
	"testing"
)

// skipIfShort leaves -short to the two tests of this file.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped by -short")
	}
}

// TestOneRemotingClient: Apache's Java client sends and consumes. The scenarios run one
// at a time and get no second try, so they are those in which the client has no race.
func TestOneRemotingClient(t *testing.T) {
	p := newPair(t, ours(t), brokerConfig{})
	p.start(t)
	client := newJavaClient(t, java540.version(), p.namesrv)
	for _, scenario := range []string{"producer-batch", "consumer-tags", "consumer-sql"} {
		client.run(t, scenario, newSuffix(), nil).check(t)
	}
	p.stop(t)
}

// TestOneGRPCClient is the same for Apache's Java client of the gRPC protocol.
func TestOneGRPCClient(t *testing.T) {
	p, endpoint := startGRPCPair(t)
	scenarios, suffix := []string{"produce", "fifo"}, newSuffix()
	createGRPCScenarios(t, p.broker, "java", suffix, scenarios...)
	results := startGRPCClient(t, "java", endpoint, suffix, scenarios, "JOBS=1", "RMQ_TIMEOUT_SECONDS=30").wait(t)
	for _, scenario := range scenarios {
		if !strings.HasPrefix(results[scenario], "pass") {
			t.Errorf("%s: got %q, want a pass", scenario, results[scenario])
		}
	}
	p.stop(t)
}
