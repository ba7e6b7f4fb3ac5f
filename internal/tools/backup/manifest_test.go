package backup

import (
	"bytes"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
)

// The first release wrote this manifest, and the frames of "content" under the name "name".
const (
	firstManifest = `{"version":1,"number":2,"id":"b","previous":"a","time":5,"ran":4,"since":1,"logStart":4096,"logEnd":8400,` +
		`"last":{"position":8192,"storeTime":5,"hash":"00"},"shape":{"logFileSize":4096},"blockSize":3000,` +
		`"runs":[{"name":"log/0000000000000000001-a/","from":4096,"to":8192}],"tail":[{"from":8192,"to":8400,"pack":"p","offset":0,"size":99}],` +
		`"tables":[{"name":"users.json","length":2,"sha256":"00","private":true,"pack":"p","offset":99,"size":30}]}`
	firstQuickFrame = "4742533100000007574923b80718636f6e74656e74"
	firstFrame      = "47424b3100000007574923b828b52ffd0000390000636f6e74656e74"
)

func TestFormatOfTheFirstRelease(t *testing.T) {
	k := newCodec()
	for _, text := range []string{firstFrame, firstQuickFrame} {
		frame, _ := hex.DecodeString(text)
		if got, err := k.decodeFrame("name", frame, 7); err != nil || string(got) != "content" {
			t.Errorf("%s: got %q, %v", text, got, err)
		}
	}
	c, err := parseManifest([]byte(firstManifest), 2)
	must(t, err)
	var got []string
	for _, p := range c.pieces(c.LogStart, c.LogEnd) {
		got = append(got, p.Object)
	}
	wantLines(t, append(got, manifestName(1234), c.packName()), []string{
		"log/0000000000000000001-a/0000000000000004096", "log/0000000000000000001-a/0000000000000007096", "p",
		"copies/0000000000000000001/0000000000000001234", "packs/0000000000000000000/0000000000000000002-b",
	})
}

func TestBadManifests(t *testing.T) {
	for _, change := range [][2]string{
		{`"users.json"`, `"../users.json"`}, {`"number":2`, `"number":3`}, {`"blockSize":3000`, `"blockSize":0`}, {`"to":8192`, `"to":7096`},
		{`"to":8400`, `"to":8399`}, {`"logStart":4096`, `"logStart":0`}, {`"size":30`, `"size":-1`}, {`"length":2`, `"length":9999999999`},
	} {
		if _, err := parseManifest([]byte(strings.Replace(firstManifest, change[0], change[1], 1)), 2); err == nil {
			t.Errorf("%s is accepted", change[1])
		}
	}
	if _, err := parseManifest([]byte(`{"version":2,"runs":7}`), 2); !errors.Is(err, errVersion) {
		t.Errorf("a later version: %v", err)
	}
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(firstManifest))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := parseManifest(data, 2)
		if err != nil {
			return
		}
		for _, pos := range []int64{c.LogStart, c.LogStart + (c.LogEnd-c.LogStart)/2, c.LogEnd - 1} {
			if p, err := c.pieceAt(pos); c.LogStart < c.LogEnd && (err != nil || pos < p.From || pos >= p.To || p.To-p.From > maxBlockSize) {
				t.Fatalf("position %d is in %+v: %v", pos, p, err)
			}
		}
	})
}

func FuzzFrame(f *testing.F) {
	k := newCodec()
	f.Add(k.appendFrame(nil, "name", bytes.Repeat([]byte("content"), 50)))
	f.Add(appendQuickFrame(nil, "name", bytes.Repeat([]byte("content"), 50)))
	f.Fuzz(func(t *testing.T, data []byte) {
		if content, err := k.decodeFrame("name", data, 1000); err == nil && len(content) > 1000 {
			t.Fatalf("%d bytes", len(content))
		}
		for _, frame := range [][]byte{k.appendFrame(nil, "name", data), appendQuickFrame(nil, "name", data)} {
			if got, err := k.decodeFrame("name", frame, int64(len(data))); err != nil || !bytes.Equal(got, data) || int64(len(frame)) > maxFrameSize(int64(len(data))) {
				t.Fatalf("round trip through %d bytes: %v", len(frame), err)
			}
		}
	})
}
