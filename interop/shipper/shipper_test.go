//go:build interop && linux

package shipper

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/gantrybin"
	"github.com/gantrymq/gantry/internal/testkit/manual"
)

var unpacked = flag.String("syslog-ng", "", "the `directory` with the unpacked packages of syslog-ng; run the test in a network namespace of its own")

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestPage(t *testing.T) {
	if *unpacked == "" {
		t.Skip("needs -syslog-ng")
	}
	must(0, exec.Command("ip", "link", "set", "lo", "up").Run())
	var commands []manual.Command
	var config string
	for _, b := range manual.Read(t, "clients/http.md") {
		if b.File != "" {
			config = b.Text
		} else {
			commands = append(commands, b.Commands()...)
		}
	}
	gantry := must(gantrybin.Build(t.TempDir()))
	t.Chdir(t.TempDir())
	t.Setenv("no_proxy", "*")
	serve := func() (kill func()) {
		cmd := exec.Command(gantry, strings.Fields(commands[0].Line)[1:]...)
		out := bufio.NewReader(must(cmd.StdoutPipe()))
		kill = start(t, cmd)
		if line, err := out.ReadString('\n'); !commands[0].Prints(line) {
			t.Fatal(line, err)
		}
		return kill
	}
	kill := serve()
	for _, c := range commands[1:] {
		if out, err := exec.Command("bash", "-o", "pipefail", "-c", c.Line).Output(); err != nil || !c.Prints(string(out)) {
			t.Errorf("%s: %v\n%s", c.Line, err, out)
		}
	}

	const lines = 3000
	log := must(os.Create(must(filepath.Abs("app.log"))))
	defer log.Close()
	missing := make(map[string]bool)
	write := func(phase string) {
		for i := range lines {
			line := fmt.Sprintf(`%s %d: "订单" C:\temp`, phase, i)
			missing[line] = true
			must(fmt.Fprintln(log, line))
		}
	}
	write("before the kill")
	start(t, syslogNG(strings.Replace(config, "/var/log/app.log", log.Name(), 1)))
	receiveAll(t, missing)
	kill()
	write("without a server")
	time.Sleep(10 * time.Second) // longer than the three attempts after which syslog-ng may drop a batch
	serve()
	receiveAll(t, missing)
	t.Logf("all %d lines have arrived", 2*lines)
}

// start runs a program until kill, or until the end of the test.
func start(t testing.TB, cmd *exec.Cmd) (kill func()) {
	cmd.Stderr = t.Output()
	must(0, cmd.Start())
	kill = func() { _, _ = cmd.Process.Kill(), cmd.Wait() } // it may have been killed before
	t.Cleanup(kill)
	return kill
}

// syslogNG returns the printed command, with the flags that keep its files in the working directory.
func syslogNG(config string) *exec.Cmd {
	must(0, os.WriteFile("syslog-ng.conf", []byte(config), 0o600))
	dir, own := must(os.Getwd()), *unpacked+"/usr/lib/syslog-ng"
	cmd := exec.Command(*unpacked+"/usr/sbin/syslog-ng", "-F", "-f", "syslog-ng.conf",
		"--stderr", "--no-caps", "--module-path", own+"/3.38", "--persist-file", dir+"/persist", "--pidfile", dir+"/pid", "--control", dir+"/control")
	libraries := append(must(filepath.Glob(*unpacked+"/usr/lib/*")), must(filepath.Glob(*unpacked+"/lib/*"))...)
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(libraries, ":"))
	return cmd
}

// receiveAll returns when it has received each of the lines in a message of its own.
func receiveAll(t *testing.T, missing map[string]bool) {
	for end := time.Now().Add(2 * time.Minute); len(missing) > 0; {
		if time.Now().After(end) {
			t.Fatalf("%d lines have not arrived", len(missing))
		}
		var got struct {
			Messages []struct{ Body, Receipt string }
		}
		post("receive?max=32&wait=1s", &got)
		ack := "ack?"
		for _, m := range got.Messages {
			var record struct{ Message string }
			must(0, json.Unmarshal([]byte(m.Body), &record))
			delete(missing, record.Message)
			ack += "&receipt=" + m.Receipt
		}
		if len(got.Messages) > 0 {
			post(ack, new(any))
		} else {
			time.Sleep(100 * time.Millisecond) // the topic may not exist yet
		}
	}
}

func post(verb string, response any) {
	resp := must(http.Post("http://127.0.0.1:8080/topics/Logs/groups/readers/"+verb, "", nil))
	defer resp.Body.Close()
	must(0, json.NewDecoder(resp.Body).Decode(response))
}
