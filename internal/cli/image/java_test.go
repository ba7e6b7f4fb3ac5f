package image

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseJava(t *testing.T) {
	env := map[string]string{"JAVA_OPT": "-Duser.home=/a -Dtls.enable=true", "JAVA_OPT_EXT": " -Xmx1g -Duser.home=/opt", "JAVA_OPTS": "-Dnot=read"}
	getenv := func(name string) string { return env[name] }
	got, err := ParseJava([]string{"-server", "-Dx", "org.apache.rocketmq.a.B", "/home/rocketmq/rocketmq-4.4.1/bin/mqadmin", "verb"}, getenv)
	want := JavaCall{"a.B", []string{"verb"}, map[string]string{"user.home": "/opt", "tls.enable": "true", "x": ""}}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
	if homes := []string{got.UserHome(0), (JavaCall{}).UserHome(0), (JavaCall{}).UserHome(1000)}; !slices.Equal(homes, []string{"/opt", "/root", Home}) {
		t.Error(homes)
	}
	if _, err := ParseJava([]string{"-jar", "app.jar"}, getenv); err == nil {
		t.Error("a jar is run")
	}
}

func TestParseServerArgs(t *testing.T) {
	got, err := ParseServerArgs([]string{
		"-n a:1;b:2", "--enable-proxy", "--configFile=b.conf", "-pc", "p.json", "-pm", "local", "autoCreateTopicEnable=true",
		"-Xmx1g", "--set", "a=b", "--http=:1", "&",
	})
	want := ServerArgs{
		NameServers: "a:1;b:2", Config: "b.conf", ProxyConfig: "p.json", ProxyMode: "local", EnableProxy: true,
		Settings: []string{"autoCreateTopicEnable=true"}, Flags: []string{"--set", "a=b", "--http=:1"}, Ignored: []string{"-Xmx1g", "&"},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
	// A variable that is not set leaves an option without its value.
	for _, args := range [][]string{{"-n"}, {"-n", "", "-c", "file"}} {
		if _, err := ParseServerArgs(args); err == nil {
			t.Errorf("%q is accepted", args)
		}
	}
}

func TestAdminArgs(t *testing.T) {
	for _, tc := range []struct {
		call JavaCall
		want string
	}{
		{JavaCall{Args: []string{"topicList -n a:1"}}, "topicList|-n|a:1"},
		{JavaCall{Args: []string{"sendMessage", "-t T", "-p", "-x y", "-k", "a b"}}, "sendMessage|-t|T|-p|-x y|-k|a b"},
		{JavaCall{Args: []string{"v"}, Properties: map[string]string{"tls.enable": "true"}}, "v|--tls-skip-verify"},
		{JavaCall{Args: []string{"v"}, Properties: map[string]string{"tls.enable": "true", "tls.client.authServer": "true"}}, "v|--tls"},
		{JavaCall{Args: []string{"v"}, Properties: map[string]string{"tls.enable": "true", "tls.client.trustCertPath": "ca"}}, "v|--tls-ca|ca|--tls-any-name"},
	} {
		if got := strings.Join(tc.call.AdminArgs(), "|"); got != tc.want {
			t.Errorf("%+v: %s", tc, got)
		}
	}
}

func FuzzArguments(f *testing.F) {
	f.Add("org.apache.rocketmq.a|-n a|-c|=|--x|y")
	f.Add("org.apache.rocketmq.a||-n a")
	f.Fuzz(func(t *testing.T, text string) {
		args := strings.Split(text, "|")
		Entry(args, []string{"broker"}, "")
		call, _ := ParseJava(args, func(string) string { return text })
		call.AdminArgs()
		if s, _ := ParseServerArgs(args); slices.ContainsFunc(s.Settings, func(pair string) bool { return strings.Index(pair, "=") < 1 }) {
			t.Errorf("settings %q", s.Settings)
		}
		serversIn(text, "org")
		mountedIn(text)(text)
	})
}

func TestServersKeepTheNamesOfTheirScripts(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/image.sh")
	if err != nil {
		t.Fatal(err)
	}
	for script, class := range map[string]string{
		"mqnamesrv": "namesrv.NamesrvStartup", "mqbroker": "broker.BrokerStartup", "mqproxy": "proxy.ProxyStartup", "mqcontroller": "controller.ControllerStartup",
	} {
		_, line, _ := strings.Cut(string(text), "\nscript "+script+" 'java ")
		line, _, _ = strings.Cut(line, "'")
		call, err := ParseJava(strings.Fields(line), func(string) string { return "" })
		if err != nil || call.Class != class || len(call.Args) > 0 || !strings.Contains(line, script) {
			t.Errorf("%s runs %q: %+v, %v", script, line, call, err)
		}
	}
}
