package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/api/gateway"
)

func TestOpenEnvelope(t *testing.T) {
	shared := &gateway.Labels{Tag: "s", Keys: []string{"s"}, Properties: map[string]string{"s": "1"}}
	for text, want := range map[string]string{
		`{"body":"plain"}`:                       `plain s [s] map[s:1]`,
		` { "BODY" : "a\"\u00e4", "Tag":"t" } `:  `a"ä t [s] map[s:1]`,
		`{"body":{"a": [1]},"keys":[]}`:          `{"a": [1]} s [] map[s:1]`,
		`{"body":null,"tag":null}`:               `null s [s] map[s:1]`,
		`{"bodyBase64":"bQ==","keys":["a","b"]}`: `m s [a b] map[s:1]`,
		`{"body":1,"properties":{"\u0061":"2"}}`: `1 s [s] map[a:2 s:1]`,
		`{"body":1,"key":"k"}`:                   `unknown field "key"`,
		`{"body":1,"tag":2}`:                     `tag cannot be a number`,
		`{"body":1,"keys":"k"}`:                  `write an array of strings`,
		`{"body":1,"keys":[1]}`:                  `write an array of strings`,
		`{"body":1,"properties":{"a":1}}`:        `write an object whose values are strings`,
		`{"body":1,"bodyBase64":"bQ=="}`:         `give either body or bodyBase64`,
		`{"bodyBase64":"?"}`:                     `is not Base64`,
		`{"body":"\q"}`:                          `unknown escape`,
		`{"body":1} {}`:                          `data behind the value`,
		`"body"`:                                 `no object`,
		"{\"body\":\"\xff\"}":                    `it is not UTF-8`,
	} {
		m, err := openEnvelope([]byte(text), shared)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %s %v %v", m.Body, m.Labels.Tag, m.Labels.Keys, m.Labels.Properties)
		}
		if err == nil && got != want || !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
