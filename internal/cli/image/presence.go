package image

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// The servers of a container show themselves by abstract sockets, which need no writable
// directory, credentials or certificate, and go away with their process. A name is the
// prefix of the container, the process id and the roles. Whoever connects is told why the
// server is not ready, or the word ready.
const ready = "ready"

// socketPrefix tells this container from others that share its network.
func socketPrefix() string {
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return "@gantry/" + namespace + "/"
}

// Announce shows this process to Servers until stop is called.
func Announce(roles []Role, whyNotReady func() error) (stop func(), err error) {
	name := fmt.Sprint(socketPrefix(), os.Getpid())
	for _, role := range roles {
		name += "/" + string(role)
	}
	l, err := net.Listen("unix", name)
	if err != nil {
		return func() {}, err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil { // too many open files, for instance
				time.Sleep(100 * time.Millisecond)
				continue
			}
			state := ready
			if err := whyNotReady(); err != nil {
				state = err.Error()
			}
			_, _ = io.WriteString(conn, state) // the asker reports a failure
			_ = conn.Close()
		}
	}()
	return func() {
		_ = l.Close()
		<-done
	}, nil
}

// A Server is a process that has called Announce.
type Server struct {
	PID    int
	Roles  []Role
	socket string
}

// Servers returns those of this container.
func Servers() []Server {
	table, _ := os.ReadFile("/proc/net/unix") // without it there are none
	return serversIn(string(table), socketPrefix())
}

func serversIn(table, prefix string) (servers []Server) {
	seen := make(map[string]bool) // a connection has the name of its listener
	for socket := range strings.FieldsSeq(table) {
		rest, ours := strings.CutPrefix(socket, prefix)
		s := Server{socket: socket}
		if _, err := fmt.Sscanf(rest, "%d", &s.PID); !ours || err != nil || s.PID <= 0 || seen[socket] {
			continue
		}
		for _, role := range strings.Split(rest, "/")[1:] {
			s.Roles = append(s.Roles, Role(role))
		}
		seen[socket], servers = true, append(servers, s)
	}
	return servers
}

func (s Server) check() error {
	conn, err := net.Dial("unix", s.socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(4 * time.Second))
	state, err := io.ReadAll(conn)
	if err == nil && string(state) != ready {
		err = errors.New(string(state))
	}
	return err
}

// startsServer matches a command line that is a server, or will start one.
var startsServer = regexp.MustCompile(`\bmq(namesrv|broker|proxy|controller)([\s;&]|$)|\b(Namesrv|Broker|Proxy|Controller)Startup\b|` +
	`gantry (image entry )?(serve|namesrv|nameserver|broker|proxy|controller)\b|gantry image entry( -| ?$)`)

// Health returns why the container is not healthy, or nil. All its servers have to be
// ready. One without a server is healthy unless it is about to start one: apache/rocketmq
// has no health check, so a container that only runs mqadmin must not fail ours.
func Health() (err error) {
	servers := Servers()
	for _, s := range servers {
		if why := s.check(); why != nil {
			err = errors.Join(err, fmt.Errorf("%v of process %d: %w", s.Roles, s.PID, why))
		}
	}
	if len(servers) > 0 {
		return err
	}
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, name := range names {
		if line, _ := os.ReadFile(name); startsServer.MatchString(strings.ReplaceAll(string(line), "\x00", " ")) {
			return errors.New("no server runs yet")
		}
	}
	return nil
}
