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
