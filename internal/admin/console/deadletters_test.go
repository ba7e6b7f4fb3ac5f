package console

import (
	"encoding/csv"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/remoting"
)

func TestExport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("=1+1", "KEYS", "@key"))
		rows := must(csv.NewReader(r.get("export?group=billing&format=csv").Body).ReadAll())
		if len(rows) != 2 || !slices.Contains(rows[1], "'=1+1") || !slices.Contains(rows[1], "'@key") {
			t.Errorf("CSV: %q", rows)
		}
		if m := must(msgtext.FromJSON(r.get("export?group=billing&format=ndjson").Body.Bytes())); string(m.Body) != "=1+1" {
			t.Errorf("JSON: %+v", m)
		}
	})
}

func TestDeadLettersSayThatThoseOfADeniedTopicAreLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newGuardedRig(t, Options{Users: Users{Name: "op", Password: "p", Login: func(string, string, netip.Addr) (Rights, error) {
			return func(*remoting.Command) error { return nil }, nil
		}}}).orders()
		r.giveUp(r.send("a salary"))
		r.login("op", "p")
		r.post("user-settings", "new=1&name=ann&type=Normal&status=enable&password=password").confirmed(200)
		for _, entry := range []string{"Cluster:*&action=Get", "Group:*&action=Sub&action=Get", "Topic:*&action=Sub&action=Get"} {
			r.post("policy", "name=ann&type=Custom&decision=Allow&resource="+entry).confirmed(200)
		}
		r.login("ann", "password")
		r.get("dead-letters?group=billing").want(200, "a salary", "!leaves out")

		r.login("op", "p")
		r.post("policy", "name=ann&type=Custom&decision=Deny&resource=Topic:Orders&action=Sub").confirmed(200)
		r.login("ann", "password")
		r.get("dead-letters?group=billing").want(200, "!a salary", "leaves out what your user has no permission for")
	})
}

func TestDeadLettersShowTheirTriesAndTheConsumersID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("x", "UNIQ_KEY", "logged-id"))
		r.get("dead-letters?group=billing").want(200, "Tries", "Orders 1 never logged-id")
	})
}

func TestDeleteDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.post("purge-dead-letters", "group=billing").want(400, "no dead letters")
		r.giveUp(r.send("early"))
		asked := r.get("dead-letters?group=billing").want(200, "Expires", " never ").submit("purge-dead-letters", "").
			want(200, "Delete 1 dead letter of billing?", "not known to have been resent: 1 message", "topic restore")
		time.Sleep(time.Second)
		r.giveUp(r.send("after the preview"))
		asked.confirmed(200, "1 of 1 dead letter deleted")
		r.get("dead-letters?group=billing").want(200, "after the preview", "!early")
	})
}

func TestDeletingDeadLettersComparesWholeBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		for _, end := range []string{"a", "b"} {
			r.giveUp(r.send(strings.Repeat("x", inRow.bytes+100)+end, "UNIQ_KEY", "U1"))
		}
		newest := must(deadletters.ByID(t.Context(), r.admin, "billing", "U1"))
		plan := must(deadletters.PlanResend(t.Context(), r.admin, deadletters.DeadLetterChoice{Group: "billing", IDs: []string{newest.MsgID()}}, false))
		must(0, plan.Run(t.Context(), r.admin, func(deadletters.Planned) error { return nil }))
		time.Sleep(time.Minute)
		r.post("purge-dead-letters", "group=billing").want(200, "Delete 1 dead letter of billing, and 1 already resent", "not known to have been resent: 1 message")
	})
}
