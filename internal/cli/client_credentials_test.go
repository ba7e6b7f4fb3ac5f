package cli

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestBrokenToolsFileStopsNoCommand(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		home := t.TempDir()
		if err := os.CopyFS(home, fstest.MapFS{"conf/tools.yml": {Data: []byte("accessKey: [")}}); err != nil {
			t.Fatal(err)
		}
		t.Setenv("ROCKETMQ_HOME", home)
		newBench(t).serve().must(exitOK, "send", "Orders", "--body", "x")
	})
}

// A mounted secret often ends in a newline. A server in the same container ignores the variable.
func TestSecretKeyFromAFile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		t.Setenv(accessKeyEnv, "root")
		t.Setenv(secretKeyFileEnv, writeFile(t, "password", "hush\n"))
		s := newBench(t).serve("--set", "authenticationEnabled=true", "--set", `initAuthenticationUser={"username":"root","password":"hush"}`)
		s.must(exitOK, "send", "Orders", "--body", "x")
		t.Setenv(secretKeyFileEnv, writeFile(t, "empty", ""))
		s.must(exitFailed, "send", "Orders", "--body", "x")
	})
}
