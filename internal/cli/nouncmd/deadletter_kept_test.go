package nouncmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
)

// withDeadLetters has three dead letters of G at broker-a, which have died a second apart. Each log file expires
// as soon as it is full.
func withDeadLetters(t *testing.T, test func(r *rig, died []deadletters.DeadLetter)) {
	withRig(t, func(r *rig) {
		r.AddTopic("%RETRY%G", 1, 1)
		r.AddTopic("Ballast", 1, 1)
		for i := range 3 {
			r.PutDeadLetter(r.A, fmt.Sprint("body", i), message.PropUniqKey, fmt.Sprint("U", i), message.PropKeys, "k", popwire.PropReason, "no stock")
			time.Sleep(time.Second)
		}
		r.SetOffset("G", r.A, 0, 3)
		var died []deadletters.DeadLetter
		for d, err := range deadletters.List(r.t.Context(), r.Admin, "G", reading.Filter{}) {
			r.Must(err)
			died = append(died, d)
		}
		test(r, died)
	}, "mappedFileSizeCommitLog=65536", "fileReservedTime=0", "deleteWhen=00;01;02;03;04;05;06;07;08;09;10;11;12;13;14;15;16;17;18;19;20;21;22;23")
}

// expireLog lets broker-a delete all files that its log has now.
func (r *rig) expireLog() {
	r.t.Helper()
	_, end := r.A.Store().Range()
	for range 3 {
		_, err := r.A.Store().Put(r.t.Context(), &message.Message{Topic: "Ballast", Body: make([]byte, 40<<10)})
		r.Must(err)
	}
	for range 40 {
		if first, _ := r.A.Store().Range(); first >= end {
			return
		}
		time.Sleep(time.Second)
	}
	r.t.Fatal("the log does not expire")
}

func stamp(d deadletters.DeadLetter) string {
	return d.StoreTime().UTC().Format("2006-01-02T15:04:05.000Z")
}

func TestCopiedDeadLettersTellTheSame(t *testing.T) {
	withDeadLetters(t, func(r *rig, died []deadletters.DeadLetter) {
		lines := []string{
			"deadletter list", "deadletter list --json", "deadletter list G", "deadletter list G --json", "deadletter export G",
			"deadletter list G --from " + stamp(died[1]), "deadletter list G --to " + stamp(died[1]), "deadletter export G --id U1", "deadletter export G --id " + died[2].MsgID(),
			"deadletter resend G --dry-run --json", "deadletter purge G --dry-run --force --before " + stamp(died[2]),
			"message get " + died[1].MsgID() + " --json",
		}
		ofRecord := regexp.MustCompile(`"(queueOffset|storeSize)":\d+`)
		outputs := func() (all []string) {
			for _, line := range lines {
				all = append(all, ofRecord.ReplaceAllString(r.prints(line, `.`), ""))
			}
			return all
		}
		before := outputs()
		for range 2 {
			r.expireLog()
			for i, after := range outputs() {
				if after != before[i] {
					t.Errorf("%s prints\n%sand before the copy\n%s", lines[i], after, before[i])
				}
			}
			r.prints("message trace U1 --json", fmt.Sprintf(`"steps":\[\{"eventTimestamp":%d,"event":"dead letter",[^{]*"offsetMsgId":"%s"\}\]`, died[1].StoreTimestamp, died[1].MsgID()))
		}
		if first, _, _ := r.A.Store().QueueRange("%DLQ%G", 0); first != 6 {
			t.Errorf("after two moves the queue begins at %d", first)
		}
	})
}

func TestCopiedDeadLettersAreResentAndPurged(t *testing.T) {
	withDeadLetters(t, func(r *rig, died []deadletters.DeadLetter) {
		got := r.Consume(false)
		r.expireLog()
		r.prints("deadletter resend G --id "+died[1].MsgID(), `^U1 sent to %RETRY%G\n$`)
		time.Sleep(30 * time.Second)
		if len(got) != 1 || <-got != "body1" {
			t.Errorf("the group has not got the dead letter once")
		}
		r.prints("deadletter list G --all", `^ID .*\nU0 .* no k -\nU1 .* yes k -\nU2 .* no k -\n$`)
		r.expireLog()
		r.prints("deadletter list G --all", `^ID .*\nU0 .*\nU2 .*\n$`)

		r.prints("deadletter purge G --force --before "+stamp(died[2]), `: 1 dead letter of G purged\n$`)
		r.prints("deadletter list G", `^ID .*\nU2 .*\n$`)
		r.prints("topic restore %DLQ%G", `.`)
		r.prints("deadletter list G --all", `^ID .*\nU0 .*\nU2 .*\n$`)
		r.prints("deadletter purge G --force", `: 2 dead letters of G purged\n$`)
		r.expireLog()
		r.refuses("deadletter list G", "no such dead letters")
	})
}

func TestListThatAMoveOvertakesHasEachDeadLetterOnce(t *testing.T) {
	withDeadLetters(t, func(r *rig, _ []deadletters.DeadLetter) {
		const more = 40 // than one pull returns
		for range more {
			r.PutDeadLetter(r.A, "more")
		}
		r.SetOffset("G", r.A, 0, 3+more+1)
		seen := make(map[string]int)
		for d, err := range deadletters.List(r.t.Context(), r.Admin, "G", reading.Filter{}) {
			r.Must(err)
			if seen[d.MsgID()]++; len(seen) == 1 {
				r.PutDeadLetter(r.A, "later")
				r.expireLog()
			}
			if seen[d.MsgID()] > 1 || string(d.Body) == "later" {
				t.Errorf("the list has %s again, or too early", d.Body)
			}
		}
		if len(seen) != 3+more {
			t.Errorf("the list has %d dead letters", len(seen))
		}
	})
}

func TestCopyIsNoNewDeadLetterForTheDoctor(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withDeadLetters(t, func(r *rig, _ []deadletters.DeadLetter) {
		r.Consume(false)
		time.Sleep(20 * time.Minute)
		r.expireLog()
		report, err := doctor.Examine(r.t.Context(), r.Admin, doctor.Options{})
		r.Must(err)
		for _, f := range report.Findings {
			if f.Cause == doctor.DeadLettersGrow || strings.Contains(fmt.Sprint(f), "%DLQ%") {
				t.Errorf("the doctor finds %+v", f)
			}
		}
	})
}
