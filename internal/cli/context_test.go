package cli

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// withContexts gives a test an empty file of contexts, and an environment that names no server.
func withContexts(t *testing.T) (file string) {
	file = filepath.Join(t.TempDir(), "contexts.yaml")
	t.Setenv(contextsFileEnv, file)
	for _, name := range []string{contextEnv, namesrvEnv, accessKeyEnv, secretKeyEnv} {
		t.Setenv(name, "")
	}
	return file
}

// says runs a command line that has to end with a code, and to print each text. A text that begins
// with "!" must not be printed.
func (b *bench) says(code int, line string, texts ...string) string {
	b.t.Helper()
	time.Sleep(time.Millisecond)
	b.now = time.Now()
	got := b.run(strings.Fields(line)...)
	ok := got.code == code
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		ok = ok && strings.Contains(got.stdout+got.stderr, text) != absent
	}
	if !ok {
		b.t.Errorf("gantry %s: exit code %d\n%s%swant %d and %q", line, got.code, got.stdout, got.stderr, code, texts)
	}
	return got.stdout
}

var guarded = []string{
	"--set", "authenticationEnabled=true", "--set", "authorizationEnabled=true", "--set", `initAuthenticationUser={"username":"root","password":"hush"}`,
}

func TestContextCommands(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		file, b := withContexts(t), newBench(t)
		b.says(exitOK, "context list", "there is no context")
		b.says(exitUsage, "context add prod", "--namesrv is missing")
		b.says(exitUsage, "context add prod -n a:1 --access-key root", "go together")
		b.says(exitFailed, "context add prod -n a:1 --tls-ca /no/such/file", "--tls-ca")
		t.Setenv(accessKeyEnv, "other")
		t.Setenv(secretKeyEnv, "hush")
		b.says(exitOK, "context add prod -n a:1;b:2 --access-key root --tls", "it is the current one")
		b.says(exitOK, "context add dev --namesrv c:3", "gantry context use dev")
		b.says(exitFailed, "context add dev --namesrv d:4", "--force")
		b.says(exitOK, "contexts ls", "* prod", "root", "b:2", "c:3", "!hush", "!other")
		b.says(exitOK, "context list --json", `"context":"prod","current":true`, "!hush")
		b.says(exitOK, "context show", "a:1;b:2", file, "!hush")
		b.says(exitFound, "context use pord", "dev, prod")
		b.says(exitOK, "context use dev", "c:3")
		b.says(exitOK, "context rm dev", "no context is current")
		b.says(exitFound, "context show")
		b.says(exitFailed, "topic list --context dev", "no such context")
		b.says(exitUsage, "topic list --context=", "not a valid name for a context")
		b.says(exitFailed, "topic list", defaultNamesrvListen)
		if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(text), "secretKey: hush") {
			t.Errorf("the file has %q, %v", text, err)
		}
	})
}

func TestEveryCommandUsesTheContext(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	cert, key := writeCertificate(t)
	inBubble(t, func(t *testing.T) {
		file, b := withContexts(t), newBench(t)
		s := b.serve(append([]string{"--tls-cert", cert, "--tls-key", key, "--tls-required"}, guarded...)...)
		b.says(exitOK, "context add prod --access-key root --secret-key hush --tls-ca "+cert+" -n "+s.at.NameServer)
		t.Setenv(accessKeyEnv, "of-another-cluster")
		t.Setenv(secretKeyEnv, "wrong")
		for _, line := range []string{
			"send Orders --key k --body x", "receive Orders --from-earliest -n 1", "query Orders k", "admin topicStatus -t Orders",
			"topic list", "group list", "lag", "tail Orders --count 1", "message search k", "deadletter list", "cluster status", "user list", "store import --context prod",
			"bench broker --mode sync --count 1 --callers 1",
		} {
			b.says(exitOK, line)
		}
		b.says(exitOK, "context use --none")
		b.says(exitOK, "__complete topic describe --context prod Ord", "Orders")
		b.says(exitOK, "__complete lag --context p", "prod")
		b.says(exitOK, "context use prod")
		b.says(exitOK, "can-move --context prod", "broker-a")
		b.says(exitFailed, "send Orders --body x --access-key root --secret-key wrong")
		where := "in cluster DefaultCluster (context prod, name server " + s.at.NameServer + ")"
		b.says(exitOK, "user create bob")
		b.says(exitOK, "user delete bob", where)
		b.says(exitOK, "topic delete GantryBench --force", where)
		b.says(exitOK, "admin deleteTopic -c DefaultCluster -t Orders", where)
		if runtime.GOOS == "windows" {
			return // it has no such modes
		}
		if err := os.Chmod(file, 0o644); err != nil {
			t.Fatal(err)
		}
		b.says(exitFailed, "topic list", "chmod 600")
	})
}

// The other cluster has the same user, and no TLS. It would accept the context's credentials, and
// fail with its TLS.
func TestNameServerFromElsewhereDropsTheContext(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		withContexts(t)
		b := newBench(t)
		other := b.serve(guarded...).at.NameServer
		b.says(exitOK, "context add prod -n prod.invalid:9876 --access-key root --secret-key hush --tls")
		b.says(exitOK, "context add other --access-key root --secret-key hush -n "+other)
		b.says(exitOK, "context add anonymous -n "+other)
		const send, unsigned = "send Orders --body x ", "the server asks for credentials; give --access-key"
		b.says(exitFailed, send+"-n "+other, unsigned, "--context in place of --namesrv")
		b.says(exitFailed, send+"--set namesrvAddr="+other, unsigned)
		b.says(exitFailed, send+"--context prod --namesrv "+other, unsigned, "the context prod is not used")
		b.says(exitFailed, "admin brokerStatus -c DefaultCluster -n "+other, unsigned)
		t.Setenv(namesrvEnv, other)
		b.says(exitFailed, send, unsigned)
		b.says(exitOK, "context use prod", "NAMESRV_ADDR is set")
		t.Setenv(contextEnv, "other")
		b.says(exitFailed, send, unsigned, "the context other is not used")
		t.Setenv(accessKeyEnv, "root")
		t.Setenv(secretKeyEnv, "hush")
		b.says(exitOK, send)
		b.says(exitFailed, send+"--context anonymous", unsigned)
		t.Setenv(namesrvEnv, "elsewhere.invalid:9876")
		b.says(exitOK, send+"--context other")
	})
}

func TestRemediesAreForTheExaminedCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		withContexts(t)
		b := newBench(t)
		local := b.serve("--namesrv-listen", defaultNamesrvListen).at.NameServer
		b.says(exitOK, "send T --body x")
		b.says(exitOK, "topic update T --permission write-only --force")
		const doctor, remedy = "doctor --window 1ms ", "gantry topic update T --permission read-write --broker broker-a"
		b.says(exitFound, doctor, remedy+"\n")
		b.says(exitOK, "context add prod -n prod.invalid:9876")
		b.says(exitOK, "context add dev -n "+local)
		b.says(exitFound, doctor+"--context dev", remedy+" --context dev\n")
		b.says(exitFound, doctor+"-n "+local, remedy+" -n "+local+"\n")
	})
}

func TestDashNIsTheNameServerWhereItHasNoOtherMeaning(t *testing.T) {
	counts := map[string]string{"gantry receive": "number", "gantry query": "number", "gantry bench broker": "count"}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.InheritedFlags() // merges them into Flags
		if cmd.Flags().Lookup("namesrv") != nil {
			f := cmd.Flags().ShorthandLookup("n")
			if count, ok := counts[cmd.CommandPath()]; f == nil || ok && f.Name != count || !ok && !strings.HasPrefix(f.Name, "namesrv") {
				t.Errorf("%s: -n is %+v", cmd.CommandPath(), f)
			}
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk((&app{console: newConsole(nil, nil)}).root())
	inBubble(t, func(t *testing.T) {
		newBench(t).says(exitUsage, "receive Orders -n 127.0.0.1:9876", "give --namesrv 127.0.0.1:9876")
	})
}

func TestWrongPasswordIsCalledThat(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		withContexts(t)
		b := newBench(t)
		login := " --access-key root --secret-key wrong -n " + b.serve(guarded...).at.NameServer
		for _, command := range []string{"send Orders --body x", "topic create Orders", "admin brokerStatus -c DefaultCluster"} {
			b.says(exitFailed, command+login, "the password is wrong")
		}
	})
}
