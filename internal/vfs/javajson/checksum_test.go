package javajson

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

const offsetsText = `{"dataVersion":{"counter":3},"offsetTable":{"T@G":{0:10,1:90},"T@<ä>":{}},"list":[1,"1",null,[]]}`

// The hash is part of the format, so a file that was saved earlier must still match.
func TestChecksumIsStable(t *testing.T) {
	want := `{"gantryChecksum":"1f89897db43a1f29",` + offsetsText[1:]
	if got := string(AddChecksum([]byte(offsetsText))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestVerifyReturnsWhatWasSaved(t *testing.T) {
	for _, text := range []string{
		offsetsText, `{}`, "{\n}\n", "{\n\t\"a\": 1\n}\n", `null`, `[1]`, ``, `{"torn`,
		`{"gantryChecksum":{"password":"of a user with that name"}}`, `{"topicConfigTable":{"T":{"attributes":{"gantryChecksum":"x"}}}}`,
	} {
		if got, _, err := Verify(AddChecksum([]byte(text))); err != nil || string(got) != text {
			t.Errorf("%s: got %s, %v", text, got, err)
		}
	}
}

func TestNoFlippedBitChangesTheContent(t *testing.T) {
	entry := AddEntryChecksum("New", []byte(`{"readQueueNums":4}`))
	withRoom := bytes.Replace(AddChecksum([]byte(`{"topicConfigTable":{"Old":{"readQueueNums":8}  }}`)), []byte("  "), append([]byte(`,"New":`), entry...), 1)
	for _, saved := range [][]byte{AddChecksum([]byte(offsetsText)), withRoom} {
		decode := func(data []byte) (v map[string]any, err error) {
			if data, _, err = Verify(data); err == nil {
				err = Unmarshal(data, &v)
			}
			return v, err
		}
		want, err := decode(saved)
		if err != nil {
			t.Fatalf("%s: %v", saved, err)
		}
		for bit := range 8 * len(saved) {
			flipped := bytes.Clone(saved)
			flipped[bit/8] ^= 1 << (bit % 8)
			got, err := decode(flipped)
			for name := range got {
				if len(name) >= len(ChecksumMember) && want[name] == nil && bit/8 <= 1+len(ChecksumMember) { // the checksum has got another name
					delete(got, name)
				}
			}
			if err == nil && !reflect.DeepEqual(got, want) {
				t.Errorf("%s passes", flipped)
			}
		}
	}
}

func TestSwappedValuesDoNotMatch(t *testing.T) {
	swapped := strings.Replace(string(AddChecksum([]byte(offsetsText))), "0:10,1:90", "0:90,1:10", 1)
	if _, _, err := Verify([]byte(swapped)); !errors.Is(err, ErrChecksum) {
		t.Errorf("got %v", err)
	}
}

func TestEditorsKeepTheChecksumValid(t *testing.T) {
	saved := AddChecksum([]byte(offsetsText))
	var tree, want any
	if err := errors.Join(Unmarshal(saved, &tree), Unmarshal([]byte(offsetsText), &want)); err != nil {
		t.Fatal(err)
	}
	sorted, _ := json.MarshalIndent(tree, "", "    ") // it also quotes the numeric names, and escapes the <
	crlf := strings.ReplaceAll(string(sorted), "\n", "\r\n") + "\r\n"
	wide := []byte{0xFF, 0xFE}
	for _, unit := range utf16.Encode([]rune(crlf)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	last := strings.TrimSuffix(offsetsText, "}") + "," + string(saved[1:ChecksumSize]) + "}"
	for _, edited := range []string{string(sorted), "\ufeff" + crlf, string(wide), last} {
		var got any
		content, hasChecksum, err := Verify([]byte(edited))
		if err != nil || !hasChecksum || Unmarshal(content, &got) != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %s, %v, %v", edited, content, hasChecksum, err)
		}
	}
}

func FuzzChecksum(f *testing.F) {
	f.Add([]byte(offsetsText))
	f.Add(AddChecksum([]byte(offsetsText)))
	f.Add([]byte(`{"topicConfigTable":{"T":{"gantryChecksum":"0"}},"gantryChecksum":"1","gantryChecksum":"2"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _, _ = Verify(data)
		saved := AddChecksum(data)
		if bytes.Equal(saved, data) {
			return
		}
		if _, hasChecksum, err := Verify(saved); !hasChecksum || err != nil {
			t.Errorf("%q: %v, %v", saved, hasChecksum, err)
		}
	})
}
