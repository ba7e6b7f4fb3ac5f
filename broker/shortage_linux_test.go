package broker

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/testkit/gantrybin"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// A limited is the program with a limit of 1024 descriptors, running a broker.
type limited struct {
	cmd          *exec.Cmd
	Broker, HTTP string
}

func startLimited(t *testing.T, program, dir string, args ...string) *limited {
	t.Helper()
	command := []string{"-c", `ulimit -n 1024 && exec "$@"`, "sh", program, "broker", "--json", "--data", dir, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"}
	p := &limited{cmd: exec.Command("sh", append(command, args...)...)}
	p.cmd.Stderr = t.Output()
	stdout, err := p.cmd.StdoutPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.cmd.Process.Kill(); p.cmd.Wait() })
	if err := json.NewDecoder(stdout).Decode(p); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *limited) stop(t *testing.T) {
	t.Helper()
	p.cmd.Process.Signal(syscall.SIGTERM)
	if err := p.cmd.Wait(); err != nil {
		t.Errorf("stop: %v", err)
	}
}

func (p *limited) connect(t *testing.T) *Peer {
	peer := NewPeer(t, "", func() (net.Conn, error) { return net.Dial("tcp", p.Broker) }, nil)
	t.Cleanup(peer.Close)
	return peer
}

// fill connects idle clients until one is rejected. They come from another address than replicas.
func (p *limited) fill(t *testing.T) (idle []*remoting.Client) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for {
		c := remoting.NewClient(remoting.ClientOptions{Dial: dialer.DialContext})
		t.Cleanup(func() { c.Close() })
		if _, err := c.Invoke(t.Context(), p.Broker, remoting.NewRequest(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "Many"})); err != nil {
			return idle
		}
		idle = append(idle, c)
	}
}

// pollUntil waits in real time for what another process does.
func pollUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("not within a minute:", what)
		}
	}
}

// With a limit of 1024 descriptors, idle clients take what they can, and new queues get their first message.
func TestProgramFullOfClients(t *testing.T) {
	tier.Slow(t, "links the program")
	program, err := gantrybin.Build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	const queues = 300
	names := servertest.NameServer(t, vnet.OS(), "127.0.0.1:0").Addr().String()
	dir, slaveDir := t.TempDir(), t.TempDir()
	small := []string{"--namesrv", names, "--set", "mappedFileSizeCommitLog=1048576", "--set", "mappedFileSizeConsumeQueue=2000"}
	asMaster := slices.Concat(small, []string{"--set", "brokerRole=ASYNC_MASTER"})
	asSlave := slices.Concat(small, []string{"--set", "brokerRole=SLAVE", "--set", "brokerId=1", "--set", "slaveReadEnable=true"})
	sendToAll := func(p *Peer, text string) {
		for q := range int32(queues) {
			p.Send("Many", q, text)
		}
	}
	awaitEnd := func(p *Peer, topic string, q int32, want int) {
		t.Helper()
		pollUntil(t, fmt.Sprintf("%s/%d ends at %d", topic, q, want), func() bool {
			end, _ := p.Call(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: topic, QueueID: q}, nil).Ext.Get("offset")
			return end == strconv.Itoa(want)
		})
	}
	read := func(p *Peer, want ...string) {
		t.Helper()
		for q := range int32(queues) {
			awaitEnd(p, "Many", q, len(want))
			if got := p.Bodies("Many", q, 0); !slices.Equal(got, want) {
				t.Fatalf("queue %d has %q, want %q", q, got, want)
			}
		}
	}

	master := startLimited(t, program, dir, asMaster...)
	early := master.connect(t)
	early.CreateTopic("Many", queues)
	early.CreateTopic("Other", 1)
	early.Send("Other", 0, "before")
	slave := startLimited(t, program, slaveDir, asSlave...)
	awaitEnd(slave.connect(t), "Other", 0, 1)
	slave.stop(t)

	idle := master.fill(t)
	if len(idle) < 700 || len(idle) > 768 {
		t.Errorf("%d clients have got in, want nearly three quarters of the limit", len(idle))
	}
	sendToAll(early, "first")
	read(early, "first")
	pollUntil(t, "a checkpoint has opened the queues' files", func() bool {
		open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", master.cmd.Process.Pid))
		return len(open) >= 768+48
	})
	idle = append(idle, master.fill(t)...)
	probe := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for range 40 {
		resp, err := probe.Get("http://" + master.HTTP + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusOK {
			t.Fatal(resp.Status)
		}
	}
	slave = startLimited(t, program, slaveDir, asSlave...)
	awaitEnd(slave.connect(t), "Many", queues-1, 1)
	slave.stop(t)

	for _, c := range idle {
		c.Close()
	}
	pollUntil(t, "new clients get in", func() bool { return len(master.fill(t)) > 0 })
	late := master.connect(t) // its host is that of a replica
	sendToAll(late, "second")
	read(late, "first", "second")
	master.stop(t)
	read(startLimited(t, program, dir, asMaster...).connect(t), "first", "second")
}
