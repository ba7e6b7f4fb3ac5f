//go:build interop

package cluster

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

var runHabits = flag.Bool("habits", false, "run the table of clients and habits")

// A habit is something that applications do, and a row of the table.
type habit struct {
	name string
	// protocols and role say which clients can have the habit. Empty means any.
	protocols []protocol
	role      string
	except    string // a client that cannot have it
	// needsGantry says that Apache's servers lack what the habit uses.
	needsGantry bool
	play        func(*cell)
}

var (
	popping = []protocol{overGRPC, overHTTP}
	pulling = []protocol{overRemoting}
)

// habits has the longest first.
var habits = []habit{
	{name: "block-simple", role: "simple", play: blockSimple},
	{name: "lost-response", play: loseResponses},
	{name: "slow-backlog", role: "push", play: workOffBacklog},
	{name: "block-push", role: "push", play: blockListener},
	{name: "redeploy", play: redeployWorkers},
	{name: "restart-server", play: restartServer},
	{name: "seek-flood", protocols: pulling, needsGantry: true, play: func(c *cell) { stopFlood(c, "group seek "+jobGroup+" --to latest", "2 skipped") }},
	{name: "purge-flood", protocols: pulling, needsGantry: true, play: func(c *cell) { stopFlood(c, "topic purge "+jobTopic, "their retries: 2") }},
	{name: "fail-stop", protocols: popping, play: func(c *cell) { failOneOfBatch(c, "simple", "ON_FAILURE=stop") }},
	{name: "fail-skip", protocols: popping, play: func(c *cell) { failOneOfBatch(c, "simple", "ON_FAILURE=skip") }},
	{name: "fail-push", role: "push", play: func(c *cell) { failOneOfBatch(c, "push", "ORDERED=1") }},
	{name: "keys-simple", protocols: popping, play: func(c *cell) { workByKey(c, "simple") }},
	{name: "keys-push", role: "push", except: "go-remoting", play: func(c *cell) { workByKey(c, "push") }},
	{name: "keys-restart", except: "go-remoting", play: restartUnderKeys},
	{name: "extend", protocols: popping, play: extendWhileWorking},
	{name: "before-server", play: startBeforeServer},
	{name: "before-topic", play: startBeforeTopic},
	{name: "many-topics", play: useManyTopics},
	{name: "share-host", play: shareHost},
	{name: "share-host-tags", protocols: []protocol{overHTTP}, play: shareHostWithTags},
	{name: "many-receives", protocols: popping, play: receiveConcurrently},
	{name: "fresh-producer", play: startProducerForEachMessage},
	{name: "burst", play: sendBurst},
}

func (h habit) suits(client *habitClient) bool {
	speaks := h.protocols == nil || slices.Contains(h.protocols, client.protocol)
	hasRole := h.role == "" || h.role != client.lacks
	return speaks && hasRole && h.except != client.name
}

// A clientBug is a bug of a client against which no server can help. It excuses only a failure that has its symptom.
type clientBug struct {
	habit, client string
	symptom       string // a part of the cell's failure
	documented    string // the words that name it on the client's page, beside the workaround
}

var clientBugs = []*clientBug{
	{
		habit: "before-topic", client: "go-remoting",
		symptom: "the application saw errors", documented: "route info not found",
	},
	{
		habit: "fail-push", client: "go-remoting",
		symptom: "the bad message had 4 attempts", documented: "once more than `WithMaxReconsumeTimes`",
	},
	{ // it shows only when a heartbeat falls into the burst
		habit: "burst", client: "go-remoting",
		symptom: "use of closed network connection", documented: "`use of closed network connection` from `SendAsync`",
	},
}

func bugOf(h habit, client *habitClient) *clientBug {
	for _, bug := range clientBugs {
		if bug.habit == h.name && bug.client == client.name {
			return bug
		}
	}
	return nil
}

// TestHabits plays each habit with each client, and prints the table. One cell is
// -run TestHabits/HABIT/CLIENT. Cells mostly wait, so -parallel can be 30.
func TestHabits(t *testing.T) {
	if !*runHabits {
		t.Skip("needs -habits")
	}
	table := &habitTable{cells: make(map[[2]string]string)}
	t.Cleanup(func() { fmt.Print(table) })
	for _, h := range habits {
		t.Run(h.name, func(t *testing.T) {
			t.Parallel()
			for _, client := range habitClients {
				apacheLacksIt := ours(t) != gantry && (client.protocol == overHTTP || h.needsGantry)
				if !h.suits(client) || apacheLacksIt {
					continue
				}
				t.Run(client.name, func(t *testing.T) {
					client.install(t, t.TempDir()) // before any cell has a deadline
					t.Parallel()
					c := &cell{t: t, client: client, bug: bugOf(h, client)}
					defer table.add(h, c)
					c.checkPage()
					h.play(c)
				})
			}
		})
	}
}

// checkPage makes sure that users are told of the bug that excuses a cell.
func (c *cell) checkPage() {
	if c.bug == nil {
		return
	}
	page, err := os.ReadFile("../../docs/develop/clients/" + c.client.page)
	if err != nil || !strings.Contains(string(page), c.bug.documented) {
		c.t.Fatalf("%s does not say %q: %v", c.client.page, c.bug.documented, err)
	}
}

// A habitTable has the outcome of each cell that has run.
type habitTable struct {
	mu        sync.Mutex
	cells     map[[2]string]string // by habit and client
	footnotes []string
}

func (table *habitTable) add(h habit, c *cell) {
	outcome, footnote := strings.TrimSpace("ok "+c.note), ""
	switch {
	case c.t.Failed():
		outcome, footnote = "FAILED", cmp.Or(c.failure, "the cell could not be set up")
	case c.t.Skipped():
		outcome, footnote = "client's bug", fmt.Sprintf("%q in docs/develop/clients/%s", c.bug.documented, c.client.page)
	}
	table.mu.Lock()
	defer table.mu.Unlock()
	table.cells[[2]string{h.name, c.client.name}] = outcome
	if footnote != "" {
		table.footnotes = append(table.footnotes, fmt.Sprintf("- %s, %s: %s\n", h.name, c.client.name, footnote))
	}
}

// String returns the table in Markdown. A cell that has not run is a dash.
func (table *habitTable) String() string {
	var b strings.Builder
	b.WriteString("\n| habit |")
	for _, client := range habitClients {
		fmt.Fprintf(&b, " %s |", client.name)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(habitClients)))
	for _, h := range habits {
		fmt.Fprintf(&b, "\n| %s |", h.name)
		for _, client := range habitClients {
			fmt.Fprintf(&b, " %s |", cmp.Or(table.cells[[2]string{h.name, client.name}], "-"))
		}
	}
	slices.Sort(table.footnotes)
	return b.String() + "\n\n" + strings.Join(table.footnotes, "") + "\n"
}
