package cli

import (
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/cli/image"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/testkit/platform"
)

// inImage returns an app in a container that has stores in some directories.
func inImage(stderr io.Writer, stores ...string) *app {
	return &app{console: newConsole(io.Discard, stderr), disk: &image.Disk{
		Mounted: func(dir string) bool { return dir == image.Data }, Writable: func(string) bool { return true },
		HasStore: func(dir string) bool { return slices.Contains(stores, dir) },
	}}
}

// The scripts' commands, and the settings that their servers get. FILES stands for ROCKETMQ_HOME's conf.
func TestJavaCommand(t *testing.T) {
	home := t.TempDir()
	conf := filepath.Join(home, "conf")
	if err := os.Mkdir(conf, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"broker.conf":    "brokerName=a\nnamesrvAddr=file:1",
		"rmq-proxy.json": `{"metricCollectorMode": "proxy", "grpcServerPort": 7}`,
		"local.json":     `{"proxyMode": "LOCAL", "namesrvAddr": "json:1"}`,
		"jraft.conf":     "controllerType=jRaft\njRaftServerId=b:1\njRaftInitConf=a:1,b:1\njRaftControllerRPCAddr=a:2,b:2",
		"tls.properties": "tls.server.need.client.auth=require",
	} {
		if err := os.WriteFile(filepath.Join(conf, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("ROCKETMQ_HOME", home)
	t.Setenv("JAVA_OPT", "-Duser.home="+home)
	t.Setenv(namesrvEnv, "env:1")
	host, _ := os.Hostname()
	for _, tc := range []struct{ class, args, want, settings string }{
		{"broker.BrokerStartup", "", "broker --config=", "brokerName=" + host + " namesrvAddr=env:1 grpcServerPort=-1 brokerRole=ASYNC_MASTER"},
		{"broker.BrokerStartup", "-c FILES/broker.conf a=b --http :1", "broker --config=FILES/broker.conf --set=a=b --http :1", "brokerName=a namesrvAddr=file:1"},
		{"broker.BrokerStartup", "--enable-proxy", "broker --config=FILES/broker.conf --namesrv=env:1", "grpcServerPort=7 metricCollectorMode="},
		{"proxy.ProxyStartup", "-n n:1", "proxy --config=FILES/rmq-proxy.json --namesrv=n:1", "metricCollectorMode="},
		{"proxy.ProxyStartup", "-pc FILES/local.json", "broker --config=FILES/broker.conf --namesrv=json:1", "grpcServerPort=8081 proxyMode="},
		{"namesrv.NamesrvStartup", "-n n:1", "namesrv --config=", "namesrvAddr="},
		{"controller.ControllerStartup", "-c FILES/jraft.conf", "controller --config=FILES/jraft.conf", "controllerDLegerPeers=n0-a:2;n1-b:2 controllerDLegerSelfId=n1 controllerType="},
		{"-Dtls.server.mode=enforcing -Dtls.server.need.client.auth=none -Dtls.config.file=FILES/tls.properties namesrv.NamesrvStartup", "", "namesrv --config=",
			"tls.server.mode=enforcing tls.server.need.client.auth=require"},
		{"-Dtls.server.need.client.auth=required namesrv.NamesrvStartup", "", "namesrv --config=", "tls.server.need.client.auth=none"},
		{"tools.command.MQAdminStartup", "help topicList", "admin topicList --help", ""},
	} {
		class := strings.Fields(strings.ReplaceAll(tc.class, "FILES", conf))
		class[len(class)-1] = "org.apache.rocketmq." + class[len(class)-1]
		a := inImage(io.Discard)
		args, err := a.javaCommand(append(class, strings.Fields(strings.ReplaceAll(tc.args, "FILES", conf))...))
		if got := strings.ReplaceAll(strings.Join(args, " "), conf, "FILES"); err != nil || platform.Slashed(got) != tc.want {
			t.Errorf("%s %s: %s, %v", tc.class, tc.args, got, err)
		}
		if a.java == nil {
			continue
		}
		src, err := settings.Read(a.java.Config)
		if err == nil {
			err = a.addJavaDefaults(src)
		}
		if err != nil {
			t.Fatal(err)
		}
		for pair := range strings.FieldsSeq(tc.settings) {
			name, want, _ := strings.Cut(pair, "=")
			if got, _ := src.Take(name); got != want {
				t.Errorf("%s %s: %s=%s, want %s", tc.class, tc.args, name, got, want)
			}
		}
	}
}

// storePathRootDir counts, but does not take a broker away from the store that an earlier image has given it.
func TestImageDefaults(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the image has the paths of Linux")
	}
	for _, tc := range []struct {
		root       string
		stores     []string
		want, note string
	}{
		{"", nil, "/data", ""},
		{"/other", nil, "/other", "on no volume"},
		{"/other", []string{"/data"}, "/data", "storePathRootDir=/other is not used"},
		{"/other", []string{"/data", "/other"}, "/other", "on no volume"},
	} {
		var notes strings.Builder
		f := &serverFlags{cmd: new(cobra.Command)}
		f.brokerFlags()
		src, _ := settings.Read("")
		src.Default(settings.RootDir, tc.root)
		err := inImage(&notes, tc.stores...).imageDefaults(f, src, true)
		if err != nil || f.data != tc.want || !strings.Contains(notes.String(), tc.note) || (tc.note == "") != (notes.Len() == 0) {
			t.Errorf("%+v: %s, %q, %v", tc, f.data, &notes, err)
		}
		if f.listen != "0.0.0.0:10911" || f.cmd.Flags().Changed("listen") {
			t.Errorf("--listen %s would beat listenPort", f.listen)
		}
	}
}
