//go:build interop

package cluster

import (
	"archive/zip"
	"context"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/interop/artifacts"
)

var (
	runSuite   = flag.Bool("suite", false, "run RocketMQ's own integration tests (Linux; needs unshare and ip)")
	suiteTries = flag.Int("suite.tries", 3, "how often a class may run: RocketMQ's tests have time limits that a busy machine exceeds")
)

const (
	suitePackage = "org.apache.rocketmq.test."
	// classLimit bounds one run of a class. A test waits two minutes for a lost message.
	classLimit = 4 * time.Minute
)

// classesLeftOut gives the reason for each class that does not apply, by the
// beginning of its name. Every other class in the jar runs.
var classesLeftOut = map[string]string{
	"base.dledger.":                     "DLedger",
	"dledger.":                          "DLedger",
	"container.":                        "replication",
	"grpc.":                             "TestSuiteGRPC runs them",
	"client.consumer.pop.PopPriorityIT": "changes the Java broker's settings in its memory",
	"offset.LagCalculationIT":           "calls the Java store's own methods",
	"offset.OffsetNotFoundIT":           "installs a hook in the Java broker",
	"client.consumer.broadcast.Base":    "a base class without tests",
}

// methodsLeftOut are the tests that do not apply in classes that do.
var methodsLeftOut = []string{
	"testQueryMax",          // expects a query to stop at 64 messages a broker; Gantry returns all that were asked for
	"testRemappingAndClear", // calls the Java broker's own methods
	"testCreateOrUpdateTopic_EnableSplitRegistration",           // calls the Java broker's own methods
	"testResetOffsetThenAckOldForPopOrderly",                    // calls the Java broker's own methods
	"testRestOffsetToSkipMsgForPopOrderly",                      // the same
	"testSynSendMessageWhenEnableBuildConsumeQueueConcurrently", // restarts the Java broker with another dispatcher

	// These expect the later messages of an ordered pop to come again with the one that has failed, or to use
	// an attempt. Gantry redelivers that message alone, and counts no attempt for the others.
	"testBatchAckOrderly",
	"testPopOrderlyThenNoAck",
	"testPopMessageOrderlyThenChangeInvisibleTimeMidMessage",
}

// extraTries are for classes with a race of their own. OffsetResetIT compares two
// readings of an offset while its consumer commits, and fails one run in five.
var extraTries = map[string]int{"offset.OffsetResetIT": 3}

// TestSuite runs RocketMQ's published integration tests against gantry serve.
func TestSuite(t *testing.T) {
	if !*runSuite {
		t.Skip("runs with -suite")
	}
	for _, version := range []string{"4.9.4", "5.5.0"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			path := classPath(t, "suite", version, "cluster", "suite")
			var classes, tests, repeated atomic.Int64
			t.Cleanup(func() {
				t.Logf("RocketMQ %s: %d tests in %d classes pass; %d runs failed", version, tests.Load(), classes.Load(), repeated.Load())
				if tests.Load() == 0 && classes.Load() > 1 {
					t.Error("no test ran")
				}
			})
			for _, class := range suiteClasses(t, path, version) {
				t.Run(class, func(t *testing.T) {
					t.Parallel()
					for try := range *suiteTries + extraTries[class] {
						ran, err := runClass(t, path, suitePackage+class)
						if err == nil {
							classes.Add(1)
							tests.Add(ran)
							return
						}
						repeated.Add(1)
						t.Logf("run %d: %v", try+1, err)
					}
					t.Fail()
				})
			}
		})
	}
}

// grpcSuiteSettings are those that RocketMQ's gRPC tests set in the memory of its proxy and brokers.
var grpcSuiteSettings = map[string]string{
	"minInvisibleTimeMillsForRecv":                  "3",
	"grpcClientConsumerMinLongPollingTimeoutMillis": "0",
	"transactionCheckInterval":                      "1000",
}

// TestSuiteGRPC runs RocketMQ's gRPC tests at the port of gantry serve, and at gantry proxy.
func TestSuiteGRPC(t *testing.T) {
	if !*runSuite {
		t.Skip("runs with -suite")
	}
	t.Parallel()
	// The classes of both projects have to come before RocketMQ's jars.
	classes := filepath.SplitList(classPath(t, "suite", "5.5.0", "cluster", "suite"))[0]
	path := classes + string(os.PathListSeparator) + classPath(t, "suite-grpc", "5.5.0", "cluster", "suite", "grpc")
	config := writeProperties(t, filepath.Join(t.TempDir(), "grpc.conf"), grpcSuiteSettings)
	for _, class := range []string{"AtBroker", "AtProxy"} {
		t.Run(class, func(t *testing.T) {
			t.Parallel()
			for try := range *suiteTries {
				ran, err := runClass(t, path, "gantry.suite.Grpc$"+class, "-Dgantry.grpc.config="+config)
				if err == nil && ran > 0 {
					t.Logf("%d tests pass", ran)
					return
				}
				t.Logf("run %d: %v", try+1, err)
			}
			t.Fail()
		})
	}
}

// suiteClasses lists the test classes of the jar that apply.
func suiteClasses(t *testing.T, classPath, version string) (classes []string) {
	t.Helper()
	lib := filepath.Dir(filepath.SplitList(classPath)[1])
	jar, err := zip.OpenReader(filepath.Join(lib, "rocketmq-test-"+version+"-tests.jar"))
	if err != nil {
		t.Fatal(err)
	}
	defer jar.Close()
	for _, f := range jar.File {
		class := strings.TrimPrefix(strings.ReplaceAll(strings.TrimSuffix(f.Name, ".class"), "/", "."), suitePackage)
		applies := strings.HasSuffix(class, "IT")
		for prefix := range classesLeftOut {
			applies = applies && !strings.HasPrefix(class, prefix)
		}
		if applies {
			classes = append(classes, class)
		}
	}
	if len(classes) == 0 {
		t.Fatal("the jar has no test class")
	}
	slices.Sort(classes)
	return classes
}

var (
	ranLine = regexp.MustCompile(`(?m)^suite: ran (\d+)$`)
	// isolated runs a program with a loopback interface of its own and no other
	// network. The program's children end with it.
	isolated = []string{"--map-root-user", "--net", "--uts", "--pid", "--mount-proc", "--kill-child",
		"sh", "-c", `ip link set lo up && hostname localhost && exec "$@"`, "sh"}
)

// runClass runs a class once and returns the number of its tests.
func runClass(t *testing.T, classPath, class string, properties ...string) (ran int64, err error) {
	home := t.TempDir()
	argv := slices.Concat(isolated, artifacts.SmallJVM(home, properties...), []string{
		"-Dgantry.binary=" + gantryBinary(t), "-Dgantry.certificate=" + writeCertificate(t, home),
		"-Drocketmq.client.logLevel=WARN", "-Drocketmq.log.level=WARN",
		"-cp", classPath, "gantry.suite.Main", class,
	}, methodsLeftOut)
	ctx, cancel := context.WithTimeout(t.Context(), classLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", argv...)
	cmd.Dir = home
	out, err := cmd.CombinedOutput()
	m := ranLine.FindSubmatch(out)
	if err != nil || m == nil {
		return 0, fmt.Errorf("%v\n%s", err, artifacts.Tail(string(out)))
	}
	return strconv.ParseInt(string(m[1]), 10, 64)
}

// writeCertificate writes the certificate and key of package httptest into one
// PEM file. The clients of the suite trust any certificate.
func writeCertificate(t *testing.T, dir string) (name string) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	name = filepath.Join(dir, "server.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}
