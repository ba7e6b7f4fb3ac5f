package jsonscan

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
)

// TestUnquoteRoom: what a string stands for does not depend on the room for it, nor
// on what is there already.
func TestUnquoteRoom(t *testing.T) {
	parts := []string{"a", "bcdefgh", strings.Repeat("x", 17), `\u0001`, `\\`, `\"`, "é", "\xff", `\ud83d\ude00`}
	rng := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		var q strings.Builder
		for range rng.IntN(6) {
			q.WriteString(parts[rng.IntN(len(parts))])
		}
		quoted := []byte(`"` + q.String() + `"`)
		want, err := Unquote(nil, quoted)
		if err != nil {
			t.Fatal(err)
		}
		had := []byte("had")[:rng.IntN(4)]
		for _, room := range []int{0, 1, 7, 8, 9, 20, 1000} {
			dst := append(make([]byte, 0, len(had)+room), had...)
			if got, err := Unquote(dst, quoted); err != nil || string(got) != string(had)+string(want) {
				t.Fatalf("%s with room for %d behind %q: %q, %v; want %q", quoted, room, had, got, err, want)
			}
		}
	}
}

// Any text survives quoting, and encoding/json reads the same.
func FuzzAppendQuoted(f *testing.F) {
	f.Add("plain text of some length \x00\x1f\n\"\\ é😀\xff")
	f.Fuzz(func(t *testing.T, s string) {
		quoted, want := AppendQuoted(nil, s), string([]rune(s))
		var std string
		if got, err := Text(quoted); err != nil || got != want || json.Unmarshal(quoted, &std) != nil || std != want {
			t.Errorf("%s reads as %q (%v), by encoding/json as %q", quoted, got, err, std)
		}
	})
}
