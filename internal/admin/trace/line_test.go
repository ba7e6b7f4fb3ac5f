package trace

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// body turns | into the end of a field and ; into the end of a line.
func body(s string) []byte {
	return []byte(strings.NewReplacer("|", fieldEnd, ";", lineEnd).Replace(s))
}

func pub(keys, offsetID string, success bool) Line {
	return Line{Kind: Pub, Timestamp: 7, Group: "P", Topic: "T", MsgID: "A", Tags: "t", Keys: keys, StoreHost: "b:1", Cost: 624, OffsetID: offsetID, Success: success}
}

var parseCases = []struct {
	name, body string
	want       []Line
}{
	{"send", "Pub|7|R|P|T|A|t|k1 k2|b:1|5|624|0|O|true;", []Line{pub("k1 k2", "O", true)}},
	{"send of client-go", "Pub|7|R|P|T|A|t||b:1|5|624|0|O|false|10.0.0.1;", []Line{pub("", "O", false)}},
	{"send of 13 fields", "Pub|7|R|P|T|A|t|null|b:1|5|624|0|false;", []Line{pub("", "", false)}},
	{"send of 12 fields", "Pub|7|R|P|T|A|t|k|b:1|5|624|0;", []Line{pub("k", "", true)}},
	{"byte 1 in a key", "Pub|7|R|P|T|A|t|k|x|b:1|5|624|0|O|true;", []Line{pub("k\x01x", "O", true)}},
	{"byte 2 in a key", "Pub|7|R|P|T|A|t|k;x|b:1|5|624|0|O|true;", []Line{pub("k\x02x", "O", true)}},
	{"begin with empty keys", "SubBefore|7|null|C|Q|A|2|;", []Line{{Kind: SubBefore, Timestamp: 7, Group: "C", RequestID: "Q", MsgID: "A", Retries: 2, Success: true}}},
	{"end", "SubAfter|Q|A|3|false|k|x|2|7|C;", []Line{{Kind: SubAfter, Timestamp: 7, Group: "C", RequestID: "Q", MsgID: "A", Cost: 3, Keys: "k\x01x", Result: "exception"}}},
	{"end of 6 fields", "SubAfter|Q|A|3|true|k", []Line{{Kind: SubAfter, RequestID: "Q", MsgID: "A", Cost: 3, Keys: "k", Success: true}}},
	{"transaction", "EndTransaction|7|R|P|T|A|t|k|b:1|2|X|COMMIT_MESSAGE|true;", []Line{
		{Kind: EndTransaction, Timestamp: 7, Group: "P", Topic: "T", MsgID: "A", Tags: "t", Keys: "k", StoreHost: "b:1", Result: "COMMIT_MESSAGE", FromCheck: true, Success: true},
	}},
	{"bad lines before a recall", "New|1|2|3|4|5;;Pub|7;Recall|x|R|P|T|A|true;", []Line{{Kind: Recall, Group: "P", Topic: "T", MsgID: "A", Success: true}}},
}

func TestParse(t *testing.T) {
	for _, tc := range parseCases {
		if d := cmp.Diff(tc.want, Parse(body(tc.body), "")); d != "" {
			t.Errorf("%s: %s", tc.name, d)
		}
	}
}

// FuzzParse checks that no corruption hides the line behind it.
func FuzzParse(f *testing.F) {
	for _, tc := range parseCases {
		f.Add(body(tc.body))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		lines := Parse(append(data, body(";"+parseCases[0].body)...), "")
		if len(lines) == 0 || lines[len(lines)-1] != parseCases[0].want[0] {
			t.Errorf("got %+v", lines)
		}
	})
}
