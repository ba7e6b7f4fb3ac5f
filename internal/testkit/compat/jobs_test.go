package compat_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"
)

// withJobs runs a test against a server on the directory "jobs".
func withJobs(t *testing.T, test func(t *testing.T, s server)) {
	since(t, "93e358a9", func(t *testing.T, r recorded) {
		s := newMachine().serve(t, r.flags("jobs")...)
		test(t, s)
		s.stop()
		r.checkWhole(t, "jobs")
	})
}

// Of four jobs, one was done, one was rejected, one was rejected and resent, and one waited for its retry.
func TestDeadLettersAndRetries(t *testing.T) {
	withJobs(t, func(t *testing.T, s server) {
		if open := s.ask(t, "deadletter", "list", "working"); !strings.Contains(open, "invalid order") || strings.Contains(open, "first") {
			t.Errorf("want only the dead letter that was not resent:\n%s", open)
		}
		s.prints(t, "first", "deadletter", "list", "working", "--all")
		work := []string{"receive", "Jobs", "--group", "working", "--pop", "--join"}
		s.receives(t, []string{"failed"}, work...)
		s.ask(t, "deadletter", "resend", "working")
		s.receives(t, []string{"rejected"}, work...)
		s.receivesNothing(t, work...)
	})
}

// The queue begins with a message for the worker that has not returned yet.
func TestFiltersOfWorkers(t *testing.T) {
	withJobs(t, func(t *testing.T, s server) {
		work := []string{"receive", "Notices", "--group", "notifying", "--join", "--tag"}
		s.receivesNothing(t, append(work, "email")...)
		s.receives(t, []string{"sms"}, append(work, "sms")...)
		s.receives(t, []string{"email"}, append(work, "email")...)
	})
}

func TestRetryThatASeekHasEnded(t *testing.T) {
	withJobs(t, func(t *testing.T, s server) {
		s.receives(t, []string{"later"}, "receive", "%RETRY%seeking", "--group", "seeking", "--join")
	})
}

func TestOpenTransaction(t *testing.T) {
	withJobs(t, func(t *testing.T, s server) {
		listed := s.ask(t, "transaction", "list", "--group", "paying")
		id := regexp.MustCompile(`[0-9A-F]{32}`).FindString(listed)
		if id == "" {
			t.Fatalf("no transaction is open:\n%s", listed)
		}
		s.ask(t, "transaction", "commit", id)
		s.receives(t, []string{"open"}, "receive", "Transacted")
	})
}

func TestDeletedTopicIsRestored(t *testing.T) {
	withJobs(t, func(t *testing.T, s server) {
		s.ask(t, "topic", "restore", "Deleted")
		s.prints(t, `"writeQueueNums":3`, "admin", "topicRoute", "-t", "Deleted", "--json")
		s.receives(t, []string{"deleted"}, "receive", "Deleted")
	})
}

// The release has saved checksums of this queue, which a filter checks before it skips a message.
func TestFilterOnALongQueue(t *testing.T) {
	withJobs(t, func(t *testing.T, s server) {
		s.receives(t, []string{"wanted"}, "receive", "Long", "--tag", "wanted")
	})
}

// A restart does not begin the absence of a group anew.
func TestAbsenceOfAGroup(t *testing.T) {
	since(t, "93e358a9", func(t *testing.T, r recorded) {
		absence := func() int64 {
			_, rest, _ := strings.Cut(readFile(t, r.dir("jobs"), "config", "consumerOffset.json"), `"gantryAbsences":`)
			var seconds map[string]int64
			if err := json.NewDecoder(strings.NewReader(rest)).Decode(&seconds); err != nil {
				t.Fatalf("no absences: %v", err)
			}
			return seconds["Sought@seeking"]
		}
		before := absence()
		s := newMachine().serve(t, r.flags("jobs")...)
		time.Sleep(time.Minute)
		s.stop()
		if after := absence(); before == 0 || after < before+60 {
			t.Errorf("the group was absent for %d s, and a minute later for %d s", before, after)
		}
	})
}
