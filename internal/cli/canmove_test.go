package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// moveLine is any line of can-move --json.
type moveLine struct {
	Type, Feature, Detail, Subject, Command, Verdict string
	Number                                           int
	Names, RemoveSettings, SetSettings               []string
}

const (
	plainConf   = "brokerClusterName=GoldenCluster\nbrokerName=broker-a\nnamesrvAddr=127.0.0.1:9876\n"
	dledgerConf = plainConf + "enableDLegerCommitLog=true\ndLegerGroup=g\ndLegerPeers=n0-127.0.0.1:40911\ndLegerSelfId=n0\n"
)

func TestCanMoveDirectory(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	const plain = "4.9.4-broker-dir"
	for _, tc := range []struct {
		name, store, conf, verdict string
		want                       string // type:feature of some findings
		after                      string // the verdict after the printed steps; "": they need a person
	}{
		{"as it is", plain, plainConf, "yes", "inUse:topics inUse:groups inUse:delays inUse:transactions", ""},
		{"saved by Windows", plain, "\ufeffenableSlaveActingMaster=true\r\nbrokerName=b\r\n", "no", "unserved:enableSlaveActingMaster", "yes"},
		{"bad value", plain, plainConf + "deleteWhen=25", "afterChanges", "change:settings", ""},
		{"no name", plain, "brokerId=0", "afterChanges", "change:settings", ""},
		{"accounts are missing", plain, plainConf + "aclEnable=true\naclFile=missing.yml", "afterChanges", "inUse:accounts change:settings", ""},
		{"old file, converted directory", plain, dledgerConf, "afterChanges", "change:enableDLegerCommitLog", "yes"},
		{"light queues", "4.9.8-lmq", plainConf, "yes", "inUse:lmq", ""},
		{"damage", "4.9.8-crash-middle", plainConf, "afterChanges", "change:damage", ""},
		{"compaction", "5.4.0-compaction", plainConf, "no", "unserved:compaction", ""},
		{"RocksDB", "takeover/5.5.1-rocksdb", plainConf + "storeType=defaultRocksDB", "afterChanges", "change:rocksDB inUse:topics inUse:groups", "yes"},
		{"RocksDB's engines", "takeover/5.5.1-rocksdb-engines", plainConf + "configManagerVersion=v2", "afterChanges",
			"change:rocksDB inUse:timers inUse:transactions inUse:pop inUse:delays inUse:users", "yes"},
		{"DLedger", "takeover/4.9.4-dledger", dledgerConf + "storePathCommitLog=/s/commitlog", "afterChanges", "change:dledger inUse:topics note:offsetIds", "yes"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			b, conf := newBench(t), writeFile(t, "broker.conf", tc.conf)
			b.unpack("/s", tc.store)
			lines := b.canMove(tc.verdict, "/s", "--config", conf)
			for want := range strings.FieldsSeq(tc.want) {
				if !slices.ContainsFunc(lines, func(l moveLine) bool { return l.Type+":"+l.Feature == want }) {
					t.Errorf("no %s in %+v", want, lines)
				}
			}
			if tc.after != "" {
				dir, edited := b.followSteps(lines, conf, tc.conf)
				b.canMove(tc.after, dir, "--config", edited)
			}
		})
	}
}

// canMove runs the command, and checks its verdict and exit code.
func (b *bench) canMove(verdict string, args ...string) []moveLine {
	b.t.Helper()
	code := map[string]int{"yes": exitOK, "afterChanges": exitFound, "no": exitFound, "unknown": exitFailed}[verdict]
	out := b.must(code, append([]string{"can-move", "--json"}, args...)...)
	lines := jsonLines[moveLine](b.t, out)
	if lines[len(lines)-1].Verdict != verdict {
		b.t.Fatalf("want the verdict %s:\n%s", verdict, out)
	}
	return lines
}

// followSteps edits the settings and runs the store commands. It returns what the broker is to start with.
func (b *bench) followSteps(lines []moveLine, conf, text string) (dir, edited string) {
	for _, l := range lines {
		args, err := split(l.Command)
		if err != nil {
			b.t.Fatal(err)
		}
		switch {
		case len(l.RemoveSettings)+len(l.SetSettings) > 0:
			kept := slices.DeleteFunc(strings.Fields(strings.TrimPrefix(text, "\ufeff")), func(line string) bool {
				return slices.Contains(l.RemoveSettings, strings.Split(line, "=")[0])
			})
			name := strings.Replace(conf, "broker.conf", "gantry.conf", 1)
			if err := os.WriteFile(name, []byte(strings.Join(append(kept, l.SetSettings...), "\n")), 0o600); err != nil {
				b.t.Fatal(err)
			}
		case strings.HasPrefix(l.Command, "gantry store"):
			b.must(exitOK, args[1:]...)
		case strings.HasPrefix(l.Command, "gantry broker"):
			dir, edited = args[slices.Index(args, "--data")+1], args[slices.Index(args, "--config")+1]
		}
	}
	return dir, edited
}

func TestCanMoveChangesNothing(t *testing.T) {
	const dir = "/it's mine"
	b := newBench(t)
	b.unpack(dir, "4.9.8-crash-torn")
	before := b.tree(dir)
	out := b.must(exitOK, "can-move", "--config", writeFile(t, "broker.conf", plainConf+"listenPort=20911\nstorePathRootDir="+dir))
	root, err := filepath.Abs("/")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`--data '` + root + `it'\''s mine' --listen 0.0.0.0:20911`, "not clean", "The way back", "\nYes: "} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
	if d := golden.DiffTrees(before, b.tree(dir)); len(d) > 0 {
		t.Errorf("the directory has changed: %q", d)
	}
}

func TestCanMoveCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		c := admintest.StartOn(t, b.network)
		lines := b.canMove("yes", "-n", c.NameServers()[0])
		if l := lines[0]; l.Subject != "broker-a" || !strings.Contains(l.Detail, "Gantry already") {
			t.Errorf("got %+v", lines)
		}
	})
}

func TestCanMoveBadInput(t *testing.T) {
	b := newBench(t)
	for args, code := range map[string]int{
		"": exitUsage, "/a /b": exitUsage, "/a -n 127.0.0.1:1": exitUsage, "/a --access-key k": exitUsage,
		"/missing": exitFailed, "/": exitFailed, "/ --config missing.conf": exitFailed,
	} {
		if out := b.must(code, strings.Fields("can-move "+args)...); out != "" {
			t.Errorf("%s: %q", args, out)
		}
	}
}

func TestRefusalsNameTheWay(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		b.unpack("/d", "takeover/4.9.4-dledger")
		b.unpack("/r", "takeover/5.5.1-rocksdb")
		const serve = "serve --listen 127.0.0.1:0 --namesrv-listen 127.0.0.1:0 --data "
		for _, line := range []string{
			"store info /d", "store grep /d", "store verify /d", "store repair /d --out /o", serve + "/d", serve + "/d --set enableDLegerCommitLog=true",
			"store info /r", "store verify /r", serve + "/r", serve + "/r --set storeType=defaultRocksDB", serve + "/r --set timerRocksDBEnable=true",
		} {
			got := b.run(strings.Fields(line)...)
			if text := got.stdout + got.stderr; !strings.Contains(text, "gantry store convert") || !strings.Contains(text, "gantry can-move") {
				t.Errorf("%s: %s", line, text)
			}
		}
	})
}
