package settings

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const proxyJSON = "\ufeff" + `// The proxy of the shop.
{
  "rocketMQClusterName": "Shop", /* two
  lines */
  "AuthenticationEnabled": true,
  "enableACL": "false",
  "grpcServerPort": 18081,
  "namesrvAddr": null,
  "tlsTestModeEnable": false,
  "tlsKeyPath": "C://keys/*a*/,}.key",
  "initAuthenticationUser": {"username":"root","password":"x",},
  "innerClientAuthenticationCredentials": "{\"accessKey\":\"a\"}",
  "somethingElse": [1],
}`

// If the file were read as properties, every name would be unknown.
func TestJSON(t *testing.T) {
	want := map[string]string{
		"brokerClusterName": "Shop", "authenticationEnabled": "true", "aclEnable": "false", "grpcServerPort": "18081",
		"tls.test.mode.enable": "false", "tls.server.keyPath": "C://keys/*a*/,}.key", "somethingElse": "[1]",
		"initAuthenticationUser": `{"username":"root","password":"x"}`, "innerClientAuthenticationCredentials": `{"accessKey":"a"}`,
	}
	if d := cmp.Diff(want, sourceOf(t, proxyJSON).values); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
}

func TestJSONRefused(t *testing.T) {
	for text, want := range map[string]string{
		"{\n/*\n*/\"a\": hush}":                 "line 3: not JSON",
		`{"authenticationEnabled": true`:        "line 1: not JSON",
		"{}\nauthenticationEnabled=true":        "line 2: not JSON",
		`{"aclEnable":false, "enableACL":true}`: "aclEnable and enableACL are one setting",
	} {
		if _, err := parseFile([]byte(text)); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%s: %v; want %q", text, err, want)
		}
	}
}

func TestEveryNameOfTheProxyIsDecided(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "rmq-proxy.names"))
	must(t, err)
	_, names, _ := strings.Cut(string(text), "\n")
	for key := range strings.FieldsSeq(names) {
		for name := range sourceOf(t, `{"`+key+`":1}`).values {
			if hasRow := rowOf(name) != nil; hasRow == isHarmless(name) {
				t.Errorf("%s needs either a row or an entry in the harmless names; has a row: %v", key, hasRow)
			}
		}
	}
}

func FuzzJSON(f *testing.F) {
	f.Add(proxyJSON)
	f.Fuzz(func(t *testing.T, text string) {
		if file, err := parseFile([]byte(text)); err == nil && file.json {
			if _, err := file.with(nil); err == nil {
				t.Error("JSON would be rewritten as properties")
			}
		}
	})
}
