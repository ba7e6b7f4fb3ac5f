package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// sendBacklog sends several log files of messages to a topic.
func (r *running) sendBacklog(topic string) {
	for range 100 {
		r.must(exitOK, "send", topic, "--body", largeBody)
	}
}

// fillByNeighbour lets another program take most of a disk, and its last byte.
func fillByNeighbour(t *testing.T, disk *memfs.FS) {
	time.Sleep(time.Minute) // the broker saves its tables
	if err := vfs.WriteFileAtomic(disk, "/neighbour", make([]byte, disk.Used()*3/2)); err != nil {
		t.Fatal(err)
	}
	disk.SetCapacity(disk.Used())
	time.Sleep(5 * time.Second)
}

// namedCommands returns the commands in the error of a send, without the name of the binary.
func (r *running) namedCommands() (rejection string, commands []string) {
	rejection = r.ask("send", "Orders", "--body", "x").stderr
	for _, found := range regexp.MustCompile(`"gantry ([^"]+)"`).FindAllStringSubmatch(rejection, -1) {
		commands = append(commands, found[1])
	}
	return rejection, commands
}

func TestNamedCommandsFreeADiskWithoutAFreeByte(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	const seek, purge = "group seek billing --topic Orders --to latest --force", "topic purge Logs --force"
	pull := func(s *running) { s.must(exitOK, "receive", "Orders", "--group", "billing", "-n", "1") }
	for name, c := range map[string]struct {
		prepare func(*running)
		want    []string
	}{
		"a group that pulls": {func(s *running) { s.sendBacklog("Orders"); pull(s) }, []string{seek}},
		"a group that pops": {func(s *running) {
			for range 3 { // the timers of the pop take space too
				s.sendBacklog("Orders")
			}
			s.b.postTo("http://"+s.at.HTTP+"/topics/Orders/groups/billing/receive?invisible=1h", "")
		}, []string{seek}},
		"two holders": {func(s *running) {
			s.must(exitOK, "send", "Orders", "--body", "first")
			pull(s)
			s.must(exitOK, "send", "Orders", "--body", "second")
			s.sendBacklog("Logs")
		}, []string{seek, purge}},
		"dead letters": {func(s *running) {
			s.must(exitOK, "topic", "create", "Orders")
			s.must(exitOK, "group", "create", "billing", "--keep-unread")
			s.must(exitOK, "topic", "create", "%DLQ%billing", "--queues", "1")
			s.sendBacklog("%DLQ%billing")
		}, []string{"deadletter purge billing --force"}},
		"a setting": {func(s *running) {
			s.must(exitOK, "settings", "set", "cleanFileForciblyEnable=false")
			s.sendBacklog("Orders")
			s.must(exitOK, "receive", "Orders", "--group", "billing", "-n", "100")
		}, []string{"settings set cleanFileForciblyEnable="}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				b, disk := newBench(t), memfs.NewCrashable(1)
				b.fs = disk
				flags := []string{"--http", "127.0.0.1:0", "--http-messages", "--set", "cleanResourceInterval=1000"}
				s := b.serve(flags...)
				c.prepare(s)
				fillByNeighbour(t, disk)

				rejection, commands := s.namedCommands()
				if !regexp.MustCompile(`disk full; files outside the data directory take (59|60) %`).MatchString(rejection) {
					t.Errorf("the error does not begin with the other files: %s", rejection)
				}
				report := s.ask("doctor").stdout
				if !strings.Contains(report, "Files outside the data directory take") || strings.Contains(report, "fileReservedTime") || strings.Contains(report, "0 B an hour") {
					t.Errorf("the doctor says:\n%s", report)
				}
				if len(commands) != len(c.want) {
					t.Fatalf("want %q in %s", c.want, rejection)
				}
				for i, command := range commands {
					if !strings.HasPrefix(command, c.want[i]) || !strings.Contains(strings.ReplaceAll(report, "'", ""), "gantry "+c.want[i]) {
						t.Errorf("want %s in %s\nand in %s", c.want[i], rejection, report)
					}
					s.must(exitOK, strings.Fields(command)...)
				}
				atOnce := disk.CrashClone(memfs.LoseUnsynced)
				time.Sleep(30 * time.Second)
				s.must(exitOK, "send", "Orders", "--body", "x")
				later := disk.CrashClone(memfs.LoseUnsynced)
				s.stop()

				// A crash may undo what was not saved. The error then names those commands again.
				b.fs, b.now = atOnce, time.Now()
				s = b.serve(flags...)
				time.Sleep(30 * time.Second)
				_, commands = s.namedCommands()
				for _, command := range commands {
					s.must(exitOK, strings.Fields(command)...)
				}
				time.Sleep(30 * time.Second)
				s.must(exitOK, "send", "Orders", "--body", "x")
				s.stop()

				// What was saved as soon as there was room outlasts a crash.
				b.fs, b.now = later, time.Now()
				s = b.serve(flags...)
				for _, command := range c.want {
					switch {
					case strings.HasPrefix(command, "settings"):
						if got := s.must(exitOK, "settings", "get", "cleanFileForciblyEnable"); strings.Contains(got, "false") {
							t.Errorf("the setting is back: %s", got)
						}
					case strings.Contains(command, "purge"):
						got := s.must(exitOK, append(strings.Fields(command), "--dry-run")...)
						if !strings.Contains(got, "purged: 0") && !strings.Contains(got, "no such dead letters") {
							t.Errorf("purged messages are back: %s", got)
						}
					}
				}
			})
		})
	}
}

func TestNamedCommandsFreeThreeDisksWithoutAFreeByte(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--set", "cleanResourceInterval=1000")
		s.joinAll()
		o := s.operator
		o.must(exitOK, "send", "Orders", "--body", "first")
		o.must(exitOK, "receive", "Orders", "--group", "billing", "-n", "1")
		o.must(exitOK, "send", "Orders", "--body", "second")
		o.sendBacklog("Logs")
		for _, m := range s.three {
			fillByNeighbour(t, m.disk)
		}
		time.Sleep(time.Minute)
		rejection, commands := o.namedCommands()
		if len(commands) != 2 {
			t.Fatal(rejection)
		}
		for _, command := range commands {
			o.must(exitOK, strings.Fields(command)...)
		}
		time.Sleep(time.Minute)
		o.must(exitOK, "send", "Orders", "--body", "x")
	})
}

func TestNewHTTPGroupIsToldOfTheFullDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve("--http", "127.0.0.1:0", "--http-messages")
		s.must(exitOK, "send", "Orders", "--body", "first")
		fillByNeighbour(t, b.fs.(*memfs.FS))
		_, body := b.postTo("http://"+s.at.HTTP+"/topics/Orders/groups/billing/receive", "")
		if !strings.Contains(body, "cannot write to its disk") || strings.Contains(body, "replicas") {
			t.Error(body)
		}
	})
}
