package admincmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/remoting"
)

const withPolicy = "users: [{name: u, passwordFile: p, policies: [%s]}]"

var badManifests = map[string]string{
	"topic: []":                                                                             `line 1: topic: there is no such field; did you mean "topics"?`,
	"topics: []\n---\ngroups: []":                                                           "second document",
	"topics: [{name: a b}]":                                                                 `topic "a b"`,
	"topics: [{name: T, queues: 0}]":                                                        "queues: cannot take \"0\": give a whole number from 1",
	"topics: [{name: T, type: kafka}]":                                                      "type: cannot take \"kafka\": give one of",
	"topics: [{name: T}, {name: T}]":                                                        "listed twice",
	"groups: [{retryMaxTimes: 1}]":                                                          "line 1: groups: ",
	"groups: [{name: G, retryMaxTimes: -2}]":                                                "retryMaxTimes: cannot take \"-2\"",
	"topics: [{name: T, perm: 9}]":                                                          "number from 0 to 7",
	"topics: [{name: T, attributes: {colour: null}}]":                                       "unsupported attribute",
	"topics: [{name: T, attributes: {reserve.time: long}}]":                                 "not an integer",
	"topics: [{name: T, type: LITE, attributes: {message.type: FIFO}}]":                     "give one",
	"groups: [{name: G, attributes: {priority.factor: 101}}]":                               "from 0 to 100",
	"groups: [{name: G, consumeModes: [{topic: T, mode: pop}]}]":                            "PULL or POP",
	"groups: [{name: G, groupRetryPolicy: {type: CUSTOMIZED, exponentialRetryPolicy: {}}}]": "needs the type",
	"groups: [{name: G, groupRetryPolicy: {customizedRetryPolicy: {next: [-1]}}}]":          "-1",
	"users: [{name: u}]":                                                                    "passwordFile",
	fmt.Sprintf(withPolicy, "{}"):                                                           "needs resources",
	fmt.Sprintf(withPolicy, "{resources: [Orders], actions: [Pub]}"):                        "not of the form",
	fmt.Sprintf(withPolicy, "{resources: ['*'], actions: [Send]}"):                          "actions must be",
	fmt.Sprintf(withPolicy, "{resources: ['*'], actions: [Pub], decision: maybe}"):          "decision must be",
	fmt.Sprintf(withPolicy, "{resources: ['*', '*'], actions: [Pub]}"):                      "two policies",

	"```yaml\ntopics: []\n```":             "line 1: a fence",
	"topics:\n\t- name: T":                 "line 2: a tab",
	"topics:\n- name: T\n\u00a0 queues: 4": "line 3: the line has a no-break",
	"topics:\n- name:\u00a0T":              "line 2: the line has a no-break",

	"topics:\n- name: T\n  queues: 4.5":                             `line 3: topic "T": queues: cannot take "4.5"`,
	"topics:\n- name: T\n  queues: 65537":                           "from 1 to 65536",
	"topics:\n- name: T\n  queues: [4]":                             `line 3: topic "T": queues: give a single value`,
	"topics:\n- name: T\n  retension:\n    7d":                      `line 3: topic "T": retension: there is no such field; did you mean "retention"?`,
	"topics:\n- name: T\n  retention: 7":                            "with a unit",
	"topics:\n- name: T\n  attributes:\n    a: b":                   `line 4: topic "T": attributes: a: unsupported attribute`,
	"topics:\n- name: T\n  queues: 1\n  queues: 2":                  `line 4: mapping key "queues" already defined`,
	"topics: {name: T}":                                             "topics: give a list",
	"topics: [T]":                                                   "topics: give fields",
	"- name: T":                                                     "line 1: give fields",
	"topics: [{[a]: b}]":                                            "must be a word",
	"topics: &a [*a]":                                               "contains itself",
	"topics: [{name: T, brokers: []}]":                              "name a broker",
	"topics: [{name: T, brokers: [a, b]}, {name: T, brokers: [b]}]": "listed twice",
	"groups: [{name: G, ordered: maybe}]":                           "give true or false",
	"groups: [{name: G, retries: 1, retryMaxTimes: 2}]":             "given twice",
	"groups: [{name: G, retry-policy: '{\"type\": 3}'}]":            "RocketMQ's JSON",
	"groups: [{name: G, consumeModes: [{popShareQueueNum: 1.5}]}]":  `popShareQueueNum: cannot take "1.5"`,
	"groups: [{name: G, groupRetryPolicy: {exponentialRetryPolicy: {multiplier: 1.5}}}]": `multiplier: cannot take "1.5"`,
	"users: [{name: u, passwordFile: p, super: 2}]":                                      `user "u": super: cannot take "2"`,
	fmt.Sprintf(withPolicy, "{resources: Orders}"):                                       "resources: give a list",
}

var goWords = regexp.MustCompile(`unmarshal|!!|int32|struct|interface|admincmd|\[\]string`)

// A file may use all that YAML offers.
func TestSpellingsOfAManifest(t *testing.T) {
	const plain = "groups:\n- name: G\n  ordered: true\n  retries: 1000000\n  retry-delays: 2s,1m\n"
	windows := strings.ReplaceAll(plain, "\n", "\r\n")
	wide := []byte{0xFF, 0xFE}
	for _, c := range []byte(windows) {
		wide = append(wide, c, 0)
	}
	for _, text := range []string{
		plain, "\xEF\xBB\xBF" + windows, string(wide),
		"topics:\ngroups: [{name: G, ordered: yes, retryMaxTimes: 1e+06, retry-delays: [2s, 1m], consumeEnable: null}]",
		`{"groups": [{"name": "G", "ordered": true, "retries": "1000000", "groupRetryPolicy": {"type": "CUSTOMIZED", "customizedRetryPolicy": {"next": [2000, 60000]}}}]}`,
		"groups: [&base {name: H, ordered: on, retries: 0xF4240}, {<<: *base, name: G, retry-delays: 2s 1m}]",
	} {
		m, err := parseManifest("m.yaml", []byte(text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		last := m.Groups[len(m.Groups)-1]
		g, err := last.wanted.Apply(catalog.GroupCopy{Config: remoting.NewGroupConfig(last.name)})
		if got := fmt.Sprint(catalog.Differences(remoting.NewGroupConfig("G"), g)); err != nil || last.name != "G" || got != "[{ordered false true} {retries 16 1000000} {retry-delays default 2s, 1m0s}]" {
			t.Errorf("%q: %s has %s, %v", text, last.name, got, err)
		}
	}
}

func TestBadManifestsAreRefused(t *testing.T) {
	for text, want := range badManifests {
		if _, err := parseManifest("m.yaml", []byte(text)); !strings.Contains(fmt.Sprint(err), want) || !strings.HasPrefix(err.Error(), "m.yaml: ") || goWords.MatchString(err.Error()) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestManifestOfTheHelpIsValid(t *testing.T) {
	example := strings.Split(applySummary, "\n\n")[1]
	if m, err := parseManifest("m.yaml", []byte(example)); err != nil || len(m.Users) != 1 {
		t.Errorf("%+v, %v", m, err)
	}
}

func FuzzParseManifest(f *testing.F) {
	for text := range badManifests {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, data []byte) { _, _ = parseManifest("m.yaml", data) })
}
