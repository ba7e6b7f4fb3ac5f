package cli

import (
	"context"
	"fmt"
	"html"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
)

// The pictures of the README show what commands print about a running server.
// "go test ./internal/cli -run Pictures -update" draws them anew.
func TestPicturesOfTheReadme(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--listen", "127.0.0.1:10911", "--namesrv-listen", "127.0.0.1:9876")
		s.must(exitOK, "topic", "create", "Orders", "--queues", "1")
		s.consumeOrders(client.ConsumerOptions{Group: "shipping"}, "")
		s.consumeOrders(client.ConsumerOptions{Group: "billing", MaxReconsumeTimes: 1}, "order-4711")
		time.Sleep(time.Second)
		for i, key := range []string{"order-4710", "order-4711", "order-4712"} {
			id := fmt.Sprintf("UNIQ_KEY=7F0000011267%020X", i)
			s.must(exitOK, "send", "Orders", "--key", key, "--tag", "paid", "--body", "one bicycle", "--property", id)
		}
		time.Sleep(time.Minute + 250*time.Millisecond) // No printed age is near the point at which it is rounded.
		s.checkPicture("doctor", exitFound, "doctor")
		s.checkPicture("trace", exitOK, "message", "trace", "order-4711")
	})
}

// consumeOrders starts a consumer whose handler fails for the message with this key.
func (r *running) consumeOrders(o client.ConsumerOptions, failingKey string) {
	t := r.b.t
	c, err := client.New(client.Options{NameServers: []string{r.at.NameServer}, Network: r.b.network})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	o.Subscriptions = map[string]client.Expression{"Orders": {}}
	o.Handler = func(_ context.Context, m message.Ext) client.Result {
		if key, _ := m.Properties.Get(message.PropKeys); key == failingKey {
			return client.Retry(0)
		}
		return client.Consumed()
	}
	if _, err := client.NewConsumer(t.Context(), c, o); err != nil {
		t.Fatal(err)
	}
}

// clientInstance matches the process id and the random number in a client's id.
var clientInstance = regexp.MustCompile(`@\d+#[0-9a-f]+`)

// checkPicture compares a picture with the output of a command, apart from ids and times.
func (r *running) checkPicture(name string, code int, args ...string) {
	t, file := r.b.t, "../../docs/pictures/"+name+".svg"
	// An id of another length would move the ends of rows.
	output := clientInstance.ReplaceAllString(r.must(code, args...), "@1932#81702b7d")
	got := drawTerminal("$ gantry " + strings.Join(args, " ") + "\n" + strings.TrimRight(output, "\n"))
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(withoutVarying(string(want)), withoutVarying(got)); diff != "" {
		t.Errorf("%s is stale; -update draws it anew (-picture +now):\n%s", file, diff)
	}
}

// The measures of a picture. All but columns are in pixels.
const (
	pictureColumns = 106
	columnWidth    = 8
	lineHeight     = 18
	pictureMargin  = 16
)

// drawTerminal returns an SVG of a command's line and its output.
func drawTerminal(text string) string {
	var rows strings.Builder
	y := pictureMargin
	for line := range strings.Lines(text) {
		colour := "#d8dee9"
		switch {
		case strings.HasPrefix(line, "$ "):
			colour = "#8fd19e"
		case strings.HasPrefix(line, "CRITICAL "), strings.HasPrefix(line, "WARNING "):
			colour = "#ffc46b"
		}
		for _, row := range wrapLine(strings.TrimRight(line, " \n")) {
			y += lineHeight
			fmt.Fprintf(&rows, `<text x="%d" y="%d" fill="%s" xml:space="preserve">%s</text>`+"\n", pictureMargin, y-4, colour, html.EscapeString(row))
		}
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" font-family="ui-monospace, Menlo, Consolas, monospace" font-size="13">
<rect width="100%%" height="100%%" rx="8" fill="#1c2128"/>
%[3]s</svg>
`, pictureColumns*columnWidth+2*pictureMargin, y+pictureMargin, rows.String())
}

// wrapLine breaks a long line at spaces. The further rows begin below its last column of text.
func wrapLine(line string) (rows []string) {
	indent := 0
	if lead := regexp.MustCompile(`^ +\S+: +|^.*  `).FindString(line); len(lead) < pictureColumns/2 {
		indent = len(lead)
	}
	for len(line) > pictureColumns {
		end := strings.LastIndexByte(line[:pictureColumns+1], ' ')
		if end <= indent {
			break
		}
		rows, line = append(rows, line[:end]), strings.Repeat(" ", indent)+line[end+1:]
	}
	return append(rows, line)
}
