//go:build interop

package cluster

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// consolePage gets a page, or posts a form to it. The page must be complete and contain
// the texts. The result is its hidden fields, for the next form.
func consolePage(t *testing.T, address, form string, texts ...string) (hidden string) {
	t.Helper()
	var resp *http.Response
	var err error
	if form == "" {
		resp, err = http.Get(address)
	} else {
		resp, err = http.Post(address, "application/x-www-form-urlencoded", strings.NewReader(form))
	}
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	for _, text := range texts {
		if err != nil || strings.Contains(string(page), `role="alert"`) || !strings.Contains(string(page), text) {
			t.Errorf("%s: %v, want %q:\n%s", address, err, text, page)
		}
	}
	for _, m := range regexp.MustCompile(`"hidden" name="(\w+)" value="([^"]*)`).FindAllSubmatch(page, -1) {
		hidden += fmt.Sprintf("&%s=%s", m[1], m[2])
	}
	return hidden
}

// TestConsoleWithJavaBroker: our console shows and changes a topic that only a genuine
// broker of its cluster has.
func TestConsoleWithJavaBroker(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addr := fmt.Sprint("127.0.0.1:", freePort(t))
	p := newPair(t, gantry, brokerConfig{set: map[string]string{"autoCreateTopicEnable": "false", "traceTopicEnable": "true"}})
	p.last().argv = append(p.last().argv, "--http", addr)
	p.last().brokerName = "" // start would wait for its template topic, and it has none
	p.start(t)
	newBroker(t, java540, brokerConfig{name: "broker-java", namesrv: []string{p.namesrv}}).start(t)

	base, suffix := "http://"+addr+"/", newSuffix()
	topic, group := "T_trace_"+suffix, "G_trace_"+suffix
	newJavaClient(t, "5.4.0", p.namesrv).run(t, "trace", suffix, func(string) {
		id := awaitTrace(t, p.namesrv, topic, "failing", failingTrace)
		for path, texts := range map[string][]string{
			"":                                     {"broker-java", defaultBroker, "Topics<b>1<", "Dead letters<b>1<"},
			"topics":                               {topic},
			"topic?name=" + topic:                  {"broker-java / 0", group},
			"groups":                               {group},
			"group?name=" + group:                  {"push consumer"},
			"clients":                              {"JAVA"},
			"messages?from=-1h&topic=" + topic:     {"failing", "second"},
			"messages?key=second":                  {"<code>ok"},
			"message?topic=" + topic + "&id=" + id: {"dead letter", "reported by the client"},
			"export?format=csv&group=" + group:     {id},
		} {
			consolePage(t, base+path, "", texts...)
		}
		form := "topic=" + topic + "&group=" + group + "&body=ok&to=oldest&all=1" + consolePage(t, base+"send", "")
		for _, change := range [][2]string{{"resend", "1 of 1"}, {"send", "on broker-java"}, {"reset", "4 queues reset"}} {
			consolePage(t, base+"confirm", consolePage(t, base+change[0], form, "Nothing has been changed"), change[1])
		}
	}).check(t)
}
