package jsonscan

import (
	"errors"
	"strings"
	"testing"
)

// reassemble writes v again from the parts that Members and Elements yield.
func reassemble(t *testing.T, v []byte) string {
	if !isContainer(v, 0) {
		return string(v)
	}
	var parts []string
	asObject := Members(v, func(name, value []byte) error {
		parts = append(parts, reassemble(t, name)+":"+reassemble(t, value))
		return nil
	})
	asList := Elements(v, func(value []byte) error {
		parts = append(parts, reassemble(t, value))
		return nil
	})
	if (asObject == nil) == (asList == nil) {
		t.Fatalf("%s as an object: %v; as a list: %v", v, asObject, asList)
	}
	return string(v[:1]) + strings.Join(parts, ",") + string(v[len(v)-1:])
}

// The parts of an accepted value are all of it but white space.
func FuzzValue(f *testing.F) {
	f.Add(` {"t" : {{"queueId":0}:[1, -2.5e3, "a\"]"], 7:{ }},"n":null}` + "\r\n")
	f.Add(strings.Repeat("{", 100))
	noSpace := strings.NewReplacer(" ", "", "\t", "", "\r", "", "\n", "").Replace
	f.Fuzz(func(t *testing.T, text string) {
		v, err := Value([]byte(text))
		if err != nil {
			if e, ok := errors.AsType[*Error](err); !ok || e.Offset < 0 || e.Offset > len(text) {
				t.Fatalf("error %v", err)
			}
		} else if got := reassemble(t, v); noSpace(got) != noSpace(text) {
			t.Fatalf("reassembled to %s", got)
		}
	})
}

func TestWholeObject(t *testing.T) {
	for text, want := range map[string]string{
		` {"a" : [1] , "\u0062":"\n"} `: `a=[1];b="\n";`,
		`{}`:                            "",
		``:                              "no object",
		`[]`:                            "no object",
		`{1:2}`:                         "a number instead of a name",
		`{"a":1} x`:                     "a=1;data behind the value",
		`{"a":[[]]}`:                    TooDeep,
		`{"\q":1}`:                      `unknown escape \q`,
	} {
		got := ""
		err := WholeObject([]byte(text), MaxDepth-2, func(name, value []byte) error {
			got += string(name) + "=" + string(value) + ";"
			return nil
		})
		if e, ok := errors.AsType[*Error](err); ok {
			got += e.Reason
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestHasControl(t *testing.T) {
	for at := range 19 {
		for c := range 256 {
			text := []byte(strings.Repeat("\xff ~", 7)[:19])
			if text[at] = byte(c); HasControl(text) != (c < ' ') {
				t.Errorf("%q", text)
			}
		}
	}
}
