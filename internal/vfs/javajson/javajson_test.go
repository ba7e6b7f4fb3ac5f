package javajson

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestUnmarshal(t *testing.T) {
	type offsets struct {
		OffsetTable map[string]map[int32]int64 `json:"offsetTable"`
	}
	want := offsets{map[string]map[int32]int64{"Orders@g1": {0: 12, 1: 7}}}
	for name, in := range map[string]string{
		"bare keys":        `{"offsetTable":{"Orders@g1":{0:12,1:7}}}`,
		"quoted keys":      `{"offsetTable":{"Orders@g1":{"0":12,"1":7}}}`,
		"spread out":       "{\n\t\"offsetTable\":{\n\t\t\"Orders@g1\":{\n0:12,\n\t1 :7\n\t\t}\n\t}\n}",
		"unknown fields":   `{"dataVersion":{"counter":1},"list":[1,2,{3:4}],"offsetTable":{"Orders@g1":{0:12,1:7}}}`,
		"digits in string": `{"note":"{0:1,2:3}\"{4:5}","offsetTable":{"Orders@g1":{0:12,1:7}}}`,
	} {
		t.Run(name, func(t *testing.T) {
			var got offsets
			if err := Unmarshal([]byte(in), &got); err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf("(-want +got)\n%s", d)
			}
		})
	}
}

func TestUnmarshalRefuses(t *testing.T) {
	for name, in := range map[string]string{
		"empty":         ``,
		"cut":           `{"offsetTable":{"a`,
		"open string":   `{"a`,
		"closing first": `}`,
		"two values":    `{} {}`,
		"too deep":      strings.Repeat("[", 1000),
		"bare word key": `{a:1}`,
	} {
		t.Run(name, func(t *testing.T) {
			var v map[string]any
			if err := Unmarshal([]byte(in), &v); err == nil {
				t.Errorf("decoded %q as %v", in, v)
			}
		})
	}
}

func FuzzUnmarshal(f *testing.F) {
	f.Add([]byte(`{"offsetTable":{"Orders@g1":{0:12,-1:7}},"x":[1,{2:3}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var v any
		if Unmarshal(data, &v) != nil {
			return
		}
		again, err := jsonscan.Normalize(data)
		if err != nil {
			t.Fatal(err)
		}
		twice, err := jsonscan.Normalize(again)
		if err != nil || string(twice) != string(again) {
			t.Fatalf("normalising is not stable: %q, %q, %v", again, twice, err)
		}
	})
}

// A file that an editor has saved reads like a clean one, and not from its .bak.
func TestLoadEditedFile(t *testing.T) {
	const text = "{\n\t\"é😀\":{0:12\n}\n}\n"
	wide := func(order binary.AppendByteOrder) (b []byte) {
		for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
			b = order.AppendUint16(b, u)
		}
		return b
	}
	for name, data := range map[string][]byte{
		"UTF-8 mark": []byte("\ufeff" + text),
		"UTF-16LE":   wide(binary.LittleEndian),
		"UTF-16BE":   wide(binary.BigEndian),
		"CRLF":       []byte(strings.ReplaceAll(text, "\n", "\r\n")),
		"CR, blanks": []byte(strings.ReplaceAll("\n"+text, "\n", " \t\r")),
	} {
		fsys := memfs.New()
		if err := errors.Join(Save(fsys, "/f.json", []byte("{}")), Save(fsys, "/f.json", data)); err != nil {
			t.Fatal(err)
		}
		var got int
		used, cause, err := Load(fsys, "/f.json", func(v map[string]map[int]int) { got = v["é😀"][0] })
		if used != "/f.json" || got != 12 {
			t.Errorf("%s: read %d from %q: %v, %v", name, got, used, cause, err)
		}
	}
}

// The .bak is older than a file that merely cannot be opened for now.
func TestLoadTakesNoBackupForLackOfDescriptors(t *testing.T) {
	fsys := faultfs.New(memfs.New())
	if err := errors.Join(Save(fsys, "/t.json", []byte("1")), Save(fsys, "/t.json", []byte("2"))); err != nil {
		t.Fatal(err)
	}
	fsys.Fail(faultfs.OpOpen, "t.json", faultfs.ErrNoDescriptor)
	_, _, err := Load(fsys, "/t.json", func(n int) { t.Errorf("loaded %d", n) })
	if !errors.Is(err, faultfs.ErrNoDescriptor) {
		t.Errorf("got %v", err)
	}
}
