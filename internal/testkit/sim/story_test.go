//go:build sim

package sim

import (
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

func TestStoryHasDeliveriesAndCuts(t *testing.T) {
	c := &cluster{plan: &Plan{}}
	g := &group{cluster: c, ledger: model.New()}
	h := &host{cluster: c, group: g, name: "broker-a0"}
	c.groups = []*group{g}
	log := func(text string, attrs ...any) {
		r := slog.NewRecord(time.Now(), slog.LevelInfo, text, 0)
		r.Add(attrs...)
		h.logged(r)
	}
	m := &model.Message{ID: "T#1", Topic: "T"}
	g.ledger.Sending(m)
	c.fail("", g.ledger.Acknowledged(m, model.Place{Offset: 5, At: LogFileSize + 1}))
	c.fail("", g.ledger.Delivered(&model.Response{Group: "G", Member: "client 1", From: h.name, Found: []model.Found{{ID: m.ID, Offset: 5}}}))
	log(storeOpened, "cleanStop", false, "min", 0, "end", 70000)
	log(logDiverged, "physicalOffset", 69000, "bytes", 1000)
	log(logPassed, "first", 0, "end", 69000)
	log(fileRemoved, "file", LogFile("/data", 0), "reason", "it is another one")
	log(fileRemoved, "file", LogFile("/data", LogFileSize), "reason", "it is old")
	c.fail("", &model.Violation{Promise: model.Keeping, Text: "lost", Message: m})

	story := describeAll(c.outcome.Story, Line.String)
	for _, want := range []string{"comes from broker-a0 with offset 5 to client 1 of G", "ends at 70000", "from 70000 back to 69000", "from 0 to 69000", "it is old"} {
		if !strings.Contains(story, want) {
			t.Errorf("the story lacks %q: %s", want, story)
		}
	}
	if strings.Contains(story, "another one") {
		t.Errorf("the story has a file without the message: %s", story)
	}
}

func TestDifferenceNamesItsField(t *testing.T) {
	type topics = map[string]remoting.TopicConfig
	master := topics{"T": {ReadQueueNums: 3, Attributes: map[string]string{"a": "1"}}}
	for want, slave := range map[string]topics{
		"T.ReadQueueNums is 4, but the master has 3": {"T": {ReadQueueNums: 4}},
		"T.Attributes[a] is missing":                 {"T": {ReadQueueNums: 3}},
		"T is missing":                               {},
		"U is missing at the master":                 {"T": master["T"], "U": {Perm: 6}},
	} {
		if err := firstDifference(slave, master); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestNoFailurePrintsAStruct(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	verb := regexp.MustCompile(`.*%[+#]v.*`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if line := verb.Find(text); line != nil && !strings.HasSuffix(file, "_test.go") {
			t.Errorf("%s prints a struct; put it into words in describe.go:\n%s", file, line)
		}
	}
}
