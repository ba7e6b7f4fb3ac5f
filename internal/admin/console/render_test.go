package console

import (
	"cmp"
	"encoding/json"
	"flag"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"unicode"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// A document is the JSON of a page.
type document struct {
	Status   int
	Problems []string
	Data     map[string]any
}

func (p page) json() (d document) {
	p.r.t.Helper()
	if err := json.Unmarshal(p.Body.Bytes(), &d); err != nil || d.Status != p.Code || p.Header().Get("Content-Type") != jsonType {
		p.r.t.Fatalf("%s: status %d, %v: %s", p.path, p.Code, err, p.Body)
	}
	return d
}

// fieldsOf adds the paths of all fields in a JSON value, such as "topics.rows[].topic".
func fieldsOf(value any, path string, paths map[string]bool) {
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			fieldsOf(field, strings.TrimPrefix(path+"."+name, "."), paths)
		}
	case []any:
		paths[path] = true
		for _, item := range value {
			fieldsOf(item, path+"[]", paths)
		}
	default:
		paths[path] = true
	}
}

func TestEveryPageIsJSON(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).busy()
		pages, token := r.crawl(), r.get("send").all(`name="token" value="(\w+)"`)[0]
		r.header.Set("Accept", jsonType)
		for _, p := range pages {
			if !strings.HasPrefix(p.Header().Get("Content-Type"), "text/html") {
				continue
			}
			p = r.get(p.path).want(200, "!"+token)
			fields := map[string]bool{}
			fieldsOf(p.json().Data, "", fields)
			for field := range fields {
				for name := range strings.SplitSeq(field, ".") {
					if name != "" && !unicode.IsLower(rune(name[0])) {
						t.Errorf("%s: the field %s has no JSON name", p.path, field)
					}
				}
			}
		}
		r.do(http.MethodPost, "send", "topic=Orders&body=x&token="+token).want(200, `"question":"Send this message to Orders?"`, "!icket", "!"+token)
	})
}

func TestErrorsAreJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.header.Set("Accept", "text/html;q=0.5, application/json")
		for _, tc := range badAddresses {
			if d := r.get(tc.path).json(); d.Status != tc.status || !strings.Contains(strings.Join(d.Problems, ""), tc.text) {
				t.Errorf("%s: %+v", tc.path, d)
			}
		}
		r.header.Set("Host", "elsewhere")
		r.get("topics").want(403, "has no user").json()
		r.opts.Users = Users{Name: "u", Password: "p"}
		r.get("topics").want(401, "needs a user").json()
	})
}

var update = flag.Bool("update", false, "add the present fields to testdata/fields.txt")

// Scripts rely on the names of fields, so those in testdata/fields.txt must stay.
func TestFieldsStay(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newGuardedRig(t, Options{}).busy()
		r.post("policy", "name=root&type=Custom&decision=Allow&action=Pub&resource=Topic:T").confirmed(200)
		fields := map[string]bool{}
		for _, p := range r.crawl() {
			name, query, _ := strings.Cut(p.path, "?")
			if strings.HasPrefix(p.Header().Get("Content-Type"), "text/html") {
				fieldsOf(r.get(name+"?format=json&"+query).json().Data, cmp.Or(strings.Trim(name, "./"), "overview"), fields)
			}
		}
		for field := range strings.FieldsSeq(string(must(os.ReadFile("testdata/fields.txt")))) {
			if !fields[field] {
				t.Errorf("%s is gone", field)
			}
		}
		if *update && !t.Failed() {
			must(0, os.WriteFile("testdata/fields.txt", []byte(strings.Join(slices.Sorted(maps.Keys(fields)), "\n")+"\n"), 0o644))
		}
	})
}
