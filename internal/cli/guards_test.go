package cli

import (
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// A guardedServer has the super users root and inner, with which it signs, and the user ann.
type guardedServer struct{ *running }

func startGuardedServer(t *testing.T, args ...string) guardedServer {
	s := guardedServer{newBench(t).serve(append(args, "--config", writeFile(t, "broker.conf", strings.Replace(usersConf, "namesrvAclEnable=true\n", "", 1)+innerConf), "--http", "127.0.0.1:0")...)}
	s.asRoot("user create ann --password ann-hush")
	return s
}

func (s guardedServer) asRoot(commands ...string) (stdout string) {
	s.b.t.Helper()
	for _, command := range commands {
		stdout += s.must(exitOK, signedBy("root", command)...)
	}
	return stdout
}

// request returns the status and the body of the response to a user's request at the HTTP port.
func (s guardedServer) request(user, method, path, body string) (int, string) {
	s.b.t.Helper()
	req, err := http.NewRequest(method, s.at.Console+path, strings.NewReader(body))
	if err != nil {
		s.b.t.Fatal(err)
	}
	req.SetBasicAuth(user, user+"-hush")
	if method == http.MethodPost {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	resp, err := s.b.httpClient(nil).Do(req)
	if err != nil {
		s.b.t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil {
		s.b.t.Fatal(err)
	}
	return resp.StatusCode, string(page)
}

var formToken = regexp.MustCompile(`name="token" value="(\w+)"`)

// alertOf returns the problems that a page shows.
func alertOf(page string) string {
	_, alert, _ := strings.Cut(page, `role="alert"`)
	alert, _, _ = strings.Cut(alert, "</p>")
	return html.UnescapeString(alert)
}

// preview posts a form of the console, given as PAGE?FIELDS.
func (s guardedServer) preview(form string) (int, string) {
	_, page := s.request("root", http.MethodGet, "send", "")
	path, fields, _ := strings.Cut(form, "?")
	return s.request("root", http.MethodPost, path, fields+"&token="+formToken.FindStringSubmatch(page)[1])
}

// A mistake is one bad change, as each way in that can make it says it.
type mistake struct {
	want string // in every rejection
	// The command and the verb of "gantry admin" have ~ for a space within a word.
	command, verb string
	form          string // PAGE?FIELDS
	put           string // PATH BODY
	manifest      string
}

// wantRejected checks that all ways in reject a mistake for the same reason, and the console before its confirmation.
func (s guardedServer) wantRejected(m mistake) {
	s.b.t.Helper()
	check := func(way string, isRejected bool, text string) {
		s.b.t.Helper()
		if !isRejected || !strings.Contains(text, m.want) {
			s.b.t.Errorf("%s: rejected %t, want %q: %.3000s", way, isRejected, m.want, text)
		}
	}
	run := func(stdin, line string) {
		s.b.t.Helper()
		args := signedBy("root", line)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "~", " ")
		}
		got := s.askIn(stdin, args...)
		check(line+" "+stdin, got.code != exitOK, got.stderr)
	}
	if m.command != "" {
		run("", m.command)
	}
	if m.verb != "" {
		run("", "admin "+m.verb+" -c DefaultCluster")
	}
	if m.manifest != "" {
		run(m.manifest, "apply -f -")
	}
	if m.form != "" {
		status, page := s.preview(m.form)
		check(m.form, status == http.StatusBadRequest || status == http.StatusConflict, alertOf(page))
	}
	if path, body, ok := strings.Cut(m.put, " "); ok {
		status, text := s.request("root", http.MethodPut, path, body)
		check(m.put, status == http.StatusBadRequest, text)
	}
}

func badSetting(addr, name, value, want string) mistake {
	return mistake{
		want: want, command: "settings set " + name + "=" + value, verb: "updateBrokerConfig -k " + name + " -v " + value,
		form: "broker-setting?" + url.Values{"addr": {addr}, "broker": {addr}, "name": {name}, "value": {value}}.Encode(),
	}
}

func TestEveryWayInHasTheSameGuards(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := startGuardedServer(t, "--set", "brokerRole=SYNC_MASTER", "--set", "inSyncReplicas=1", "--set", "haListenPort=0", "--http-messages")
		password := writeFile(t, "password", "other-hush")
		userFile := func(fields string) string {
			return "topics: [{name: First}]\nusers: [{passwordFile: '" + password + "', " + fields + "}]"
		}
		badResource := func(resource, want string) mistake {
			word := strings.ReplaceAll(resource, " ", "~")
			return mistake{
				want: want, command: "user deny ann --actions sub --resource " + word, verb: "createAcl -s User:ann -a Sub -d Deny -r " + word,
				form:     "policy?name=ann&type=Custom&decision=Deny&action=Sub&resource=" + url.QueryEscape(resource),
				manifest: userFile("name: ann, policies: [{resources: ['" + resource + "'], actions: [Sub], decision: Deny}]"),
			}
		}
		const state = "settings get,user list,topic list,group list"
		before := s.asRoot(strings.Split(state, ",")...)
		for _, m := range []mistake{
			{
				want: "Rotate the servers' password", command: "user update inner --password other", verb: "updateUser -u inner -p other",
				form: "user-settings?name=inner&type=Super&status=enable&password=other", manifest: userFile("name: inner, super: true"),
			},
			{want: "would be locked out", command: "user delete inner --force", verb: "deleteUser -u inner --force", form: "delete-user?name=inner"},
			{want: "would be locked out", command: "user update inner --enabled=false", verb: "updateUser -u inner -s disable", form: "user-settings?name=inner&type=Super&status=disable"},
			{
				want: "could not sign in", command: "user create team:ops", verb: "createUser -u team:ops -p other",
				form: "user-settings?new=1&name=team:ops&type=Normal&status=enable&password=other", manifest: userFile("name: 'team:ops'"),
			},
			badResource("Topic: Secret", "resource"),
			badResource("Topic:*cret", "can match nothing"),
			badResource("Topic:%RETRY%billing", "write Group:billing"),
			{want: "own entry", form: "policy?name=ann&type=Custom&decision=Deny&action=Sub&resource=Topic:Orders,Secret", manifest: badResource("Topic:Orders,Secret", "").manifest},
			{
				want: "nothing is denied", command: "user deny root --topic Secret --actions sub", form: "policy?name=root&type=Custom&decision=Deny&action=Sub&resource=Topic:Secret",
				manifest: userFile("name: boss, super: true, policies: [{resources: ['Topic:Secret'], actions: [Sub], decision: Deny}]"),
			},
			badSetting(s.at.Broker, "minInSyncReplicas", "5", "would stop all sends"),
			badSetting(s.at.Broker, "inSyncReplicas", "2", "would stop all sends"),
			badSetting(s.at.Broker, "maxMessageSize", "8", "as in 8MiB"),
			badSetting(s.at.Broker, "syncFlushTimeout", "5", "as in 5s"),
			badSetting(s.at.Broker, "deleteWhen", "25", "not an hour"),
			badSetting(s.at.Broker, "brokerPermission", "9", "no permission"),
			badSetting(s.at.Broker, "haAllowedAddresses", "10.0.0", "neither an IP address"),
			badSetting(s.at.Broker, "brokerIP1", "host:10911", "not a host"),
			{want: "time", command: "group seek billing --to 1120", form: "reset?group=billing&topic=Orders&to=time&time=1120"},
			{
				want: "give whole hours", command: "topic create T --retention soon", form: "topic-settings?new=1&name=T&broker=broker-a&retention=soon",
				put: `topics/T {"retention":"soon"}`, manifest: "topics: [{name: T, retention: soon}]",
			},
			{
				want: "illegal characters", command: "topic create a.b", verb: "updateTopic -t a.b", form: "topic-settings?new=1&name=a.b&broker=broker-a",
				put: "topics/a.b {}", manifest: "topics: [{name: a.b}]",
			},
			{
				want: "whole number", command: "group create G --retries many", form: "group-settings?new=1&name=G&broker=broker-a&retries=many",
				put: `groups/G {"retries":"many"}`, manifest: "groups: [{name: G, retries: many}]",
			},
		} {
			s.wantRejected(m)
		}
		if after := s.asRoot(strings.Split(state, ",")...); after != before {
			t.Errorf("before:\n%s\nafter:\n%s", before, after)
		}
	})
}

func TestEveryWayInKeepsTheLastSuperUser(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := guardedServer{newBench(t).serve("--config", writeFile(t, "broker.conf", usersConf), "--http", "127.0.0.1:0")}
		const want = "last enabled super user"
		s.wantRejected(mistake{want: want, command: "user delete root", verb: "deleteUser -u root", form: "delete-user?name=root"})
		s.wantRejected(mistake{
			want: want, command: "user update root --super=false", verb: "updateUser -u root -t Normal", form: "user-settings?name=root&type=Normal&status=enable",
			manifest: "users: [{name: root, passwordFile: '" + writeFile(t, "password", "root-hush") + "'}]",
		})
	})
}

var (
	pageLink   = regexp.MustCompile(`href="([^"?#][^"]*)"`)
	postedForm = regexp.MustCompile(`method="post" action="([^"]*)"`)
)

// crawl follows all links of the console as a user. Each must work. It returns the text of all pages.
func (s guardedServer) crawl(user string) string {
	var all strings.Builder
	seen := make(map[string]bool)
	for links := []string{"./"}; len(links) > 0; links = links[1:] {
		link := links[0]
		if seen[link] || strings.HasPrefix(link, "sign-out") {
			continue
		}
		seen[link] = true
		status, page := s.request(user, http.MethodGet, strings.TrimPrefix(link, "./"), "")
		if alert := alertOf(page); status != http.StatusOK || alert != "" {
			s.b.t.Errorf("%s: status %d: %s", link, status, alert)
		}
		for _, m := range pageLink.FindAllStringSubmatch(page, -1) {
			links = append(links, html.UnescapeString(m[1]))
		}
		all.WriteString(page)
	}
	return all.String()
}

func TestConsoleShowsAUserOnlyWhatItMayReadAndPress(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := startGuardedServer(t)
		s.asRoot("send Orders --body first", "send Wages --body x", "send Orders --body second", "user allow ann --topic Orders --actions sub")
		for _, reader := range []string{"Orders --group billing", "Wages --group billing", "Orders --group audit"} {
			s.asRoot("receive " + reader + " --from-earliest -n 1")
		}
		for _, step := range []struct{ allow, shown, hidden, forms string }{
			{"", "topic?name=Orders,second,Sign out", "Wages,billing,audit,Change settings,Send a test,New topic", ""},
			{"--group billing --actions sub", "group?name=billing", "Wages,audit,Seek,New group", "redeliver send"},
			{"--topic Orders --group billing --actions pub,update", "Send a test,Seek", "Wages,audit,Change settings", "redeliver send reset"},
			{"--topic Orders --actions create,delete", "Change settings", "Wages,audit", "redeliver send reset topic-settings delete-topic"},
		} {
			if step.allow != "" {
				s.asRoot("user allow ann " + step.allow)
			}
			pages := s.crawl("ann")
			for text := range strings.SplitSeq(step.shown, ",") {
				if !strings.Contains(pages, text) {
					t.Errorf("after %q, no page has %q", step.allow, text)
				}
			}
			for text := range strings.SplitSeq(step.hidden, ",") {
				if i := strings.Index(pages, text); i >= 0 {
					t.Errorf("after %q, a page has %q: %s", step.allow, text, pages[max(i-300, 0):i+len(text)])
				}
			}
			for _, m := range postedForm.FindAllStringSubmatch(pages, -1) {
				if !strings.Contains(step.forms, m[1]) {
					t.Errorf("after %q, a page has the form %s", step.allow, m[1])
				}
			}
		}

		s.asRoot("user create viewer --password viewer-hush", "user allow viewer --resource * --actions get")
		if _, page := s.request("viewer", http.MethodGet, "broker?addr="+s.at.Broker, ""); !strings.Contains(page, "changeable") || strings.Contains(page, "broker-setting") {
			t.Errorf("the page of a broker: %s", page)
		}
		for _, path := range []string{"users", "user?name=ann", "topics", "groups", "group?name=billing"} {
			if status, page := s.request("viewer", http.MethodGet, path, ""); status != http.StatusOK || formToken.MatchString(page) || strings.Contains(page, "-settings") {
				t.Errorf("%s offers a change, with the status %d", path, status)
			}
		}
	})
}
