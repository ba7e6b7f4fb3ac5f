//go:build interop

package cluster

import (
	"encoding/json"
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
			"group?name=" + group:                  {"push consumer", "Retry delays"},
			"topics?sort=-bytes":                   {topic, " B<"},
			"groups?sort=-oldestWaitsMs":           {group},
			"brokers":                              {"broker-java"},
			"users":                                {"without users"},
			"clients":                              {"JAVA"},
			"messages?from=-1h&topic=" + topic:     {"failing", "second"},
			"messages?key=second":                  {"<code>ok"},
			"message?topic=" + topic + "&id=" + id: {"dead letter", "reported by the client"},
			"export?format=csv&group=" + group:     {id},
		} {
			consolePage(t, base+path, "", texts...)
		}
		form := "topic=" + topic + "&group=" + group + "&body=ok&all=1" + consolePage(t, base+"send", "")
		for _, change := range [][3]string{{"resend", "", "1 of 1"}, {"send", "", "on broker-java"}, {"reset", "&to=oldest", "seek is made in 4 queues"}} {
			consolePage(t, base+"confirm", consolePage(t, base+change[0], form+change[1], "Nothing has been changed"), change[2])
		}
	}).check(t)
}

// TestConsoleAdministersJava: the console of a name server changes a Java broker.
func TestConsoleAdministersJava(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, java := range []kind{java540, java494} {
		t.Run(fmt.Sprint(java), func(t *testing.T) {
			addr := fmt.Sprint("127.0.0.1:", freePort(t))
			p := newPair(t, gantry, brokerConfig{})
			p.last().argv = append(p.last().argv, "--http", addr)
			p.start(t)
			const auth = "org.apache.rocketmq.auth."
			newBroker(t, java, brokerConfig{name: "broker-java", namesrv: []string{p.namesrv}, set: map[string]string{
				"brokerClusterName":              "Java",
				"authenticationMetadataProvider": auth + "authentication.provider.LocalAuthenticationMetadataProvider",
				"authorizationMetadataProvider":  auth + "authorization.provider.LocalAuthorizationMetadataProvider",
			}}).start(t)
			base := "http://" + addr + "/"
			token := consolePage(t, base+"send", "")
			change := func(action, form, done string) {
				t.Helper()
				consolePage(t, base+"confirm", consolePage(t, base+action, form+token, "Nothing has been changed"), done)
			}
			change("topic-settings", "new=1&name=Made&broker=broker-java&readQueueNums=2&writeQueueNums=2", "saved on broker-java")
			change("group-settings", "new=1&name=made&broker=broker-java&retryMaxTimes=3", "saved on broker-java")
			change("group-settings", "name=made&broker=broker-java&consumeEnable=false", "saved on broker-java")
			consolePage(t, base+"group?name=made&format=json", "", `"consumeEnable","value":"false"`, `"retryMaxTimes","value":"3"`)
			change("topic-settings", "name=Made&broker=broker-java&readQueueNums=3", "saved on broker-java")
			change("send", "topic=Made&body=x", "on broker-java")
			consolePage(t, base+"topic?name=Made&format=json", "", `"readQueueNums","value":"3"`, `"problems":[]`)

			if java == java540 {
				const user = "cluster=Java&name=worker"
				change("user-settings", user+"&new=1&type=Normal&status=enable&password=its-password", "is made on")
				change("user-settings", user+"&type=Normal&status=disable", "is made on")
				change("policy", user+"&type=Custom&decision=Allow&action=Pub&action=Sub&resource=Topic:Made", "is made on")
				change("policy", user+"&type=Custom&decision=Deny&action=Get&resource=Group:made", "is made on")
				consolePage(t, base+"users?cluster=Java", "", "disabled", "Topic:Made", "Pub, Sub", "Group:made")
				change("delete-policy", user+"&type=Custom&resource=Group:made", "is made on")
				consolePage(t, base+"user?format=json&"+user, "", "Topic:Made", `"total":1,`)
				change("delete-user", user, "is made on")
				consolePage(t, base+"users?format=json&cluster=Java", "", `"users":{"rows":[]`)
			}

			java := javaBrokerAddr(t, base)
			change("broker-setting", "name=fileReservedTime&value=48&addr="+java+"&broker="+java, "saved on "+java)
			await(t, startLimit, "Java's statistics", func() (bool, error) { // 4.9 has none in its first second
				resp, err := http.Get(base + "broker?addr=" + java)
				if err != nil {
					return false, err
				}
				defer resp.Body.Close()
				page, err := io.ReadAll(resp.Body)
				return err == nil && !strings.Contains(string(page), `role="alert"`), err
			})
			consolePage(t, base+"broker?addr="+java, "", "48 hours", "Free", "running")
			change("delete-group", "name=made", "made is deleted")
			change("delete-topic", "name=Made", "Made is deleted")
			consolePage(t, base+"topics", "", "No topics yet")
			consolePage(t, base+"groups", "", "No consumer groups yet")
		})
	}
}

func javaBrokerAddr(t *testing.T, console string) string {
	resp, err := http.Get(console + "brokers?format=json")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var page struct {
		Data struct {
			Brokers struct {
				Rows []struct{ BrokerName, BrokerAddr string }
			}
		}
	}
	err = json.NewDecoder(resp.Body).Decode(&page)
	for _, b := range page.Data.Brokers.Rows {
		if b.BrokerName == "broker-java" {
			return b.BrokerAddr
		}
	}
	t.Fatalf("the console lists no Java broker: %v", err)
	return ""
}
