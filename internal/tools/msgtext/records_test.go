package msgtext

import (
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// FuzzRecords checks that reading ends, and that an array is cut as package json cuts it.
func FuzzRecords(f *testing.F) {
	f.Add(`[{"a":"]\"\\"}, [1,{}], "x y", 7]`)
	f.Add("title\rtopic;body\rT;\"a\rb\"\r")
	f.Add("{\n \"topic\":\"T\"}}")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := NewRecords(strings.NewReader(text), "", len(text)+1)
		if err != nil {
			return
		}
		var got []string
		for len(got) <= 2*len(text) {
			record, err := r.Next()
			if err != nil && !errors.Is(err, ErrLineTooLong) {
				break
			}
			got = append(got, string(record))
			_, _ = r.Parse(record) // must not panic
		}
		if len(got) > 2*len(text) {
			t.Fatal("reading does not end")
		}
		var want []json.RawMessage
		if r.Unit == "object" && json.Unmarshal([]byte(text), &want) == nil &&
			!slices.EqualFunc(got, want, func(a string, b json.RawMessage) bool { return a == string(b) }) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

// endless repeats a text for ever.
type endless string

func (e endless) Read(p []byte) (int, error) { return copy(p, e), nil }

func TestEndlessRecordIsGivenUp(t *testing.T) {
	filler := endless(strings.Repeat("x", 4000))
	for head, rest := range map[string]endless{"": filler, `[{"body":"`: filler, "topic,body\nT,\"": filler + "\n"} {
		r, err := NewRecords(io.MultiReader(strings.NewReader(head), rest), "", 10_000)
		if err == nil {
			_, err = r.Next()
		}
		if !errors.Is(err, ErrEndless) {
			t.Errorf("after %q: %v", head, err)
		}
	}
}
