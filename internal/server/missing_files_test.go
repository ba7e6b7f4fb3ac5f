package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	logFileSize = 1 << 16
	backlog     = 450 // messages: 7 log files and 5 queue files
)

// A tamperSite has the broker a, whose group G has yet to read the backlog of topic T.
type tamperSite struct {
	*webSite
	disk     *memfs.FS
	faults   *faultfs.FS
	warnings *warningLog
	sent     int
	logDirs  []string
}

func withBacklog(t *testing.T, test func(*tamperSite), logDirs ...string) {
	withWebSite(t, func(web *webSite) {
		s := &tamperSite{webSite: web, disk: memfs.NewCrashable(1), logDirs: logDirs}
		s.boot()
		s.topicT("", "a")
		s.drain("G", "")
		s.send(backlog)
		s.post(200, "T/messages?delay=3m", "late")
		time.Sleep(time.Minute)
		s.same(s.metric("gantry_store_missing_files_total"), 0)
		synctest.Wait() // a file that is being saved has a temporary name
		test(s)
	})
}

func (s *tamperSite) boot() {
	s.warnings, s.faults = new(warningLog), faultfs.New(s.disk)
	s.serve("a", func(o *Options) {
		o.Broker.FS, o.Broker.Store.CommitLogFileSize = s.faults, logFileSize
		o.Broker.Store.CommitLogDirs = s.logDirs
		o.Logger = slog.New(slog.NewTextHandler(s.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
		o.Broker.Logger = o.Logger
	})
}

func (s *tamperSite) restart() {
	_ = s.edge.Shutdown(s.t.Context()) // a store that is read-only reports that
	s.boot()
}

func (s *tamperSite) store() *store.Store { return s.edge.Servers().Broker.Store() }

func (s *tamperSite) send(n int) {
	for range n {
		s.post(200, fmt.Sprint("T/messages?key=k", s.sent), fmt.Sprintf("%-700d", s.sent))
		s.sent++
	}
}

// consumed drains G, and returns the numbers of the messages.
func (s *tamperSite) consumed() (numbers []int) {
	for _, body := range s.drain("G", "") {
		n, err := strconv.Atoi(strings.TrimSpace(body))
		s.must(err)
		numbers = append(numbers, n)
	}
	return numbers
}

func (s *tamperSite) metric(name string) (sum int) {
	page := httptest.NewRecorder()
	s.edge.Servers().Broker.Metrics().ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
	for _, m := range regexp.MustCompile(`(?m)^`+name+`(?:{.*})? (\d+)$`).FindAllStringSubmatch(page.Body.String(), -1) {
		n, _ := strconv.Atoi(m[1])
		sum += n
	}
	return sum
}

// files returns the files at or below a path of the store.
func (s *tamperSite) files(name string) (all []string) {
	name = path.Join("/data", name)
	if e, err := s.disk.Stat(name); err != nil || !e.IsDir() {
		return []string{name}
	}
	entries, err := s.disk.List(name)
	s.must(err)
	for _, e := range entries {
		all = append(all, s.files(strings.TrimPrefix(path.Join(name, e.Name), "/data"))...)
	}
	return all
}

// remove is rm -r.
func (s *tamperSite) remove(names ...string) {
	for _, name := range names {
		entries, _ := s.disk.List(name) // a file has none
		for _, e := range entries {
			s.remove(path.Join(name, e.Name))
		}
		s.must(s.disk.Remove(name))
	}
}

func (s *tamperSite) truncate(name string, length int64) {
	f, err := s.disk.Open(name, vfs.ReadWrite)
	s.must(err)
	s.must(errors.Join(f.Truncate(length), f.Sync(), f.Close()))
}

// overwrite changes the first file of a folder.
func (s *tamperSite) overwrite(dir string, at int64, bytes string) {
	f, err := s.disk.Open(s.files(dir)[0], vfs.ReadWrite)
	s.must(err)
	_, err = f.WriteAt([]byte(bytes), at)
	s.must(errors.Join(err, f.Sync(), f.Close()))
}

// logFiles returns those that have messages, and those that were created ahead.
func (s *tamperSite) logFiles() (used, ahead []string) {
	_, end := s.store().Range()
	all := s.files("commitlog")
	return all[:end/logFileSize+1], all[end/logFileSize+1:]
}

func (s *tamperSite) wantReport(parts ...string) {
	s.t.Helper()
	for _, part := range append(parts, "files of the running store are missing") {
		if !strings.Contains(s.warnings.String(), part) {
			s.t.Errorf("the log lacks %q:\n%.3000s", part, s.warnings)
		}
	}
	if s.metric("gantry_store_missing_files_total") == 0 {
		s.t.Error("no missing file is counted")
	}
}

func TestGroupContinuesAfterLogFilesAreLost(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, lose := range map[string]func(s *tamperSite, log []string){
		"oldest":            func(s *tamperSite, log []string) { s.remove(log[:3]...) },
		"middle":            func(s *tamperSite, log []string) { s.remove(log[2:4]...) },
		"oldest and middle": func(s *tamperSite, log []string) { s.remove(log[0], log[2]) },
		"oldest and queues": func(s *tamperSite, log []string) { s.remove(log[0], log[1], "/data/consumequeue") },
		"emptied":           func(s *tamperSite, log []string) { s.truncate(log[0], 0) },
		"truncated":         func(s *tamperSite, log []string) { s.truncate(log[1], logFileSize/2) },
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(s *tamperSite) {
				log, _ := s.logFiles()
				lose(s, log)
				time.Sleep(10 * time.Second)
				s.wantReport("consumers skip", "messages were deleted that a group has not read")
				s.send(1)
				got, counted := s.consumed(), s.metric("gantry_expired_unread_messages_total")
				isExact := len(got)+counted == s.sent || (name == "truncated" && len(got)+counted == s.sent-1) // one is cut in two
				if !isExact || counted < 30 || counted > 250 || !slices.IsSorted(got) || got[len(got)-1] != backlog {
					s.t.Fatalf("of %d messages %d are counted as lost, and the group got %d: %v", s.sent, counted, len(got), got)
				}
				if fix := regexp.MustCompile(`truncate -s (\d+) ([\w/]+)`).FindStringSubmatch(s.warnings.String()); fix != nil {
					s.same(fix[1], logFileSize)
					s.truncate(fix[2], logFileSize)
				}
				s.restart()
				time.Sleep(3 * time.Minute)
				s.same(s.drain("G", ""), "[late]")
			})
		})
	}
}

func TestSendsAreRejectedWhenTheNewestLogFileIsLost(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, lose := range map[string]func(s *tamperSite, log []string){
		"removed":   func(s *tamperSite, log []string) { s.remove(log[len(log)-1]) },
		"truncated": func(s *tamperSite, log []string) { s.truncate(log[len(log)-1], 0) },
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(s *tamperSite) {
				log, _ := s.logFiles()
				lose(s, log)
				time.Sleep(time.Second)
				if r := s.try("T/messages", "x"); r.status == 200 {
					s.t.Fatal("a send is acknowledged")
				}
				s.wantReport(log[len(log)-1], "stop the broker")
				s.restart()
				s.send(1)
				if got := s.consumed(); len(got) < backlog-90 || got[len(got)-1] != backlog {
					s.t.Errorf("after the restart the group got %v", got)
				}
			})
		})
	}
}

func TestFixForAWholeLogThatIsLostCanBeCarriedOut(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		s.same(len(s.consumed()), backlog)
		s.remove(s.files("commitlog")...)
		time.Sleep(time.Second)
		s.wantReport("all commit log files", "remove the directories consumequeue, batchconsumequeue and index in /data")
		_ = s.edge.Shutdown(s.t.Context()) // it reports the failure
		s.remove("/data/consumequeue", "/data/index")
		s.boot()
		s.send(1)
		s.same(s.consumed(), []int{backlog})
	})
}

func TestNothingIsGivenUpWhenAllFilesAreMoved(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, dir := range []string{"/data", "/data/commitlog"} {
		withBacklog(t, func(s *tamperSite) {
			files := s.files(strings.TrimPrefix(dir, "/data"))
			move := func(from, to string) {
				for _, name := range files {
					s.must(s.disk.MkdirAll(path.Dir(to + name)))
					s.must(s.disk.Rename(from+name, to+name))
				}
			}
			move("", "/away")
			s.remove(dir)
			time.Sleep(time.Minute)
			if r := s.try("T/messages", "x"); r.status == 200 {
				s.t.Fatal("a send is acknowledged")
			}
			s.wantReport("stop the broker")
			_ = s.edge.Shutdown(s.t.Context()) // it reports the failure
			if _, err := s.disk.Stat("/data/config/topics.json"); dir == "/data" && !errors.Is(err, fs.ErrNotExist) {
				s.t.Error("the broker has begun another store directory")
			}
			move("/away", "")
			s.boot()
			s.same(len(s.consumed()), backlog)
		})
	}
}

// The newest file is in the other directory.
func TestNothingIsGivenUpWhenOneOfSeveralLogDirectoriesIsMoved(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		_, end := s.store().Range()
		dir := s.logDirs[(end/logFileSize+1)%2]
		s.must(s.disk.Rename(dir, "/away"))
		time.Sleep(time.Minute)
		s.wantReport("stop the broker", dir)
		s.same(s.metric("gantry_expired_unread_messages_total"), 0)
		_ = s.edge.Shutdown(s.t.Context()) // it reports the failure
		s.must(s.disk.Rename("/away", dir))
		s.boot()
		s.same(len(s.consumed()), backlog)
	}, "/data/log1", "/data/log2")
}

// The log cannot tell where a queue ends whose messages have all expired. If it began at 0 again, its groups would skip messages.
func TestRebuiltQueueKeepsItsEndAfterItsMessagesHaveExpired(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		time.Sleep(3 * time.Minute)
		s.drain("G", "")
		for range 200 {
			_, err := s.store().Put(s.t.Context(), &message.Message{Topic: "other", Body: make([]byte, 700)})
			s.must(err)
		}
		time.Sleep(time.Minute)
		tuning := s.store().Tuning()
		tuning.Reserved = time.Second
		s.must(s.store().Tune(tuning))
		_, err := s.store().Clean(s.t.Context(), store.CleanOptions{AnyHour: true})
		s.must(err)
		wantEnd := func() {
			first, end, err := s.store().QueueRange("T", 0)
			s.must(err)
			s.same(fmt.Sprint(first, end), fmt.Sprint(backlog+1, backlog+1))
		}
		wantEnd()
		s.remove("/data/consumequeue")
		time.Sleep(time.Minute)
		s.wantReport()
		for range 2 {
			s.restart()
			time.Sleep(time.Minute)
			wantEnd()
			s.same(s.metric("gantry_store_missing_files_total"), 0)
		}
	})
}

func TestWhatIsDerivedFromTheLogIsRebuilt(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for name, lose := range map[string]func(s *tamperSite){
		"all queues":           func(s *tamperSite) { s.remove("/data/consumequeue") },
		"first queue file":     func(s *tamperSite) { s.remove(s.files("consumequeue/T")[0]) },
		"middle queue file":    func(s *tamperSite) { s.remove(s.files("consumequeue/T")[2]) },
		"truncated queue file": func(s *tamperSite) { s.truncate(s.files("consumequeue/T")[0], 114) },
		"index":                func(s *tamperSite) { s.remove("/data/index") },
		"middle index file":    func(s *tamperSite) { s.remove(s.files("index")[1]) },
		"truncated index file": func(s *tamperSite) { s.truncate(slices.Max(s.files("index")), 100) },
		"timer log":            func(s *tamperSite) { s.remove("/data/timerlog") },
		"timer wheel":          func(s *tamperSite) { s.remove("/data/timerwheel") },
		"configuration":        func(s *tamperSite) { s.remove("/data/config") },
		"emptied topics":       func(s *tamperSite) { s.truncate("/data/config/topics.json", 0) },
		"lock and abort":       func(s *tamperSite) { s.remove("/data/lock", "/data/abort") },
		"next log file":        func(s *tamperSite) { _, ahead := s.logFiles(); s.remove(ahead[0]) },
	} {
		for _, crashes := range []bool{false, true} {
			if crashes && !tier.RunsSlow() && name != "all queues" {
				continue
			}
			t.Run(fmt.Sprint(name, "/crashes=", crashes), func(t *testing.T) {
				withBacklog(t, func(s *tamperSite) {
					before := s.files("")
					lose(s)
					time.Sleep(15 * time.Second)
					s.wantReport()
					for _, name := range before {
						isRenamed := strings.Contains(name, "/index/") || strings.HasSuffix(name, ".bak") || strings.HasSuffix(name, ".tmp")
						mayStayAway := strings.HasSuffix(name, "recoveredEnd.json")
						if e, err := s.disk.Stat(name); (err != nil || e.Size == 0) && !isRenamed && !mayStayAway {
							s.t.Errorf("%s is not there again: %v", name, err)
						}
					}
					s.send(100)
					if crashes {
						s.must(s.store().Sync(s.t.Context()))
						s.disk = s.disk.CrashClone(memfs.LoseUnsynced)
						s.restart()
					}
					if got := s.consumed(); len(got) != s.sent || !slices.IsSorted(got) {
						s.t.Fatalf("the group got %d of %d messages", len(got), s.sent)
					}
					for n := 0; n < s.sent; n += 50 {
						found, err := s.store().Query(s.t.Context(), "T", fmt.Sprint("k", n), store.QueryOptions{})
						if len(found) != 1 {
							s.t.Fatalf("the key of message %d finds %d messages: %v", n, len(found), err)
						}
					}
					time.Sleep(3 * time.Minute)
					s.same(s.drain("G", ""), "[late]")
				})
			})
		}
	}
}

// The consumer comes before the periodic check.
func TestConsumerSkipsNothingInATruncatedQueueFile(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		s.truncate(s.files("consumequeue/T")[0], 0)
		s.same(len(s.try("T/groups/G/receive?max=32&wait=0s", "").Messages), 0)
		time.Sleep(5 * time.Second)
		s.same(len(s.consumed()), backlog)
	})
}

func TestCrashDuringTheRebuildOfAQueueLosesNothing(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		log, _ := s.logFiles()
		s.faults.Fail(faultfs.OpOpen, path.Base(log[3]), syscall.EIO)
		s.remove(s.files("consumequeue/T")[1:]...)
		time.Sleep(time.Minute)
		s.wantReport("cannot make up for missing files")
		s.disk = s.disk.CrashClone(memfs.LoseUnsynced)
		s.restart()
		s.same(len(s.consumed()), backlog)
	})
}

// The log grows into the file before the periodic check has looked at it.
func TestNoMessageIsWrittenToARemovedNextLogFile(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		_, ahead := s.logFiles()
		s.remove(ahead...)
		s.send(100)
		s.restart()
		s.same(len(s.consumed()), s.sent)
	})
}

func TestFileSystemThatFailsToTellHasNoMissingFiles(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		s.faults.Fail(faultfs.OpStat, "", syscall.EIO)
		time.Sleep(time.Minute)
		s.same(s.metric("gantry_store_missing_files_total"), 0)
		s.same(len(s.consumed()), backlog)
	})
}

func TestRetentionAndTopicDeletionAreNoFindings(t *testing.T) {
	withBacklog(t, func(s *tamperSite) {
		s.drain("G", "")
		time.Sleep(time.Minute)
		tuning := s.store().Tuning()
		tuning.Reserved = time.Second
		s.must(s.store().Tune(tuning))
		removed, err := s.store().Clean(s.t.Context(), store.CleanOptions{AnyHour: true})
		if s.must(err); len(removed) == 0 {
			s.t.Fatal("nothing has expired")
		}
		time.Sleep(time.Minute)
		s.must(s.store().RemoveTopic(s.t.Context(), "T"))
		time.Sleep(time.Minute)
		s.same(s.metric("gantry_store_missing_files_total"), 0)
	})
}
