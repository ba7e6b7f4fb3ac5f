package jsonscan

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func visited(data string) ([]string, error) {
	var got []string
	err := Walk([]byte(data), func(path []string, n Node) error {
		if n.Text != "" {
			got = append(got, strings.Join(path, "/")+"="+n.Text)
		}
		return nil
	})
	return got, err
}

func TestWalk(t *testing.T) {
	tests := []struct {
		name, data string
		want       []string
	}{
		{"bare integer keys", `{"offsetTable":{1:40,-3:12}}`, []string{"offsetTable/1=40", "offsetTable/-3=12"}},
		{"quoted integer keys", `{"t":{"1":40}}`, []string{"t/1=40"}},
		{"pretty", "{\n\t\"a\": [ 1 , 2 ] ,\r\n\t\"b\" : { }\n}\n", []string{"a/=1", "a/=2", "b={}"}},
		{"words", `[true,false,null]`, []string{"=true", "=false", "=null"}},
		{"escapes", `["a\"\\\n\u4e2d\ud83d\ude00\ud83dx"]`, []string{"=a\"\\\n中😀?x"}},
		{"numbers", `[-1.5e+3,9223372036854775807]`, []string{"=-1.5e+3", "=9223372036854775807"}},
		{"scalar", ` 7 `, []string{"=7"}},
		{"empty object", `{}`, []string{"={}"}},
		{"members without separator between pretty lines", "{\"a\":1,\n2:3\n}", []string{"a=1", "2=3"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := visited(tt.data)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(tt.want, got); d != "" {
				t.Errorf("values (-want +got):\n%s", d)
			}
		})
	}
}

func TestWalkErrors(t *testing.T) {
	tests := []struct {
		name, data, want string
	}{
		{"empty", "", "0: unexpected end"},
		{"cut", `{"a":1`, "6: neither a comma nor '}'"},
		{"cut string", `{"a`, "1: string does not end"},
		{"behind", `{} {`, `3: data behind the value`},
		{"trailing comma", `{"a":1,}`, `7: unexpected '}' instead of a name`},
		{"no colon", `{"a" 1}`, `5: no colon behind a name`},
		{"bare word", `{a:1}`, `1: unexpected 'a' instead of a name`},
		{"huge bare key", `{99999999999999999999:1}`, "1: a name that is neither text nor an integer"},
		{"object as key", `{{}:1}`, "1: a name that is neither text nor an integer"},
		{"deep", strings.Repeat("[", 1000), "32: more than 32 levels"},
		{"zeros", "\x00\x00\x00", `0: unexpected '\x00'`},
		{"escape at the end", `"\`, "0: string does not end"},
		{"short hex", `["\u12"]`, `2: malformed \u escape`},
		{"control character", "\"\x01\"", "1: control character 0x01 in a string"},
		{"lone minus", `-`, "0: unexpected '-'"},
		{"leading zero", `[-07]`, "1: number with a leading zero"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if _, err := visited(tt.data); err == nil || err.Error() != "json: offset "+tt.want {
				t.Errorf("error %v, want %s", err, tt.want)
			}
		})
	}
}

// Walk accepts exactly what encoding/json accepts after Normalize, so that the
// checker and the broker agree on which files can be read.
func FuzzWalk(f *testing.F) {
	for _, s := range []string{`{"offsetTable":{1:40,3:12}}`, `{"a":[{"b":null},"\u4e2d"]}`, `{"a":-1.5e3}`, `[[[[`, `{{"a":1}:2}`, "\"\t\"", `"\v"`, `01`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		err := Walk(data, func(path []string, n Node) error {
			if data[n.Offset] != n.First || len(path) > MaxDepth {
				t.Fatalf("%+v at %q", n, path)
			}
			return nil
		})
		std, _ := Normalize(data)
		if (err == nil) != json.Valid(std) {
			t.Fatalf("Walk: %v; normalized: %q", err, std)
		}
		shallow := bytes.Count(data, []byte("["))+bytes.Count(data, []byte("{")) <= MaxDepth
		if shallow && json.Valid(data) && !bytes.Equal(std, data) {
			t.Fatalf("standard JSON became %q", std)
		}
	})
}
