package logwalk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
)

const testTime = 1_700_000_000_000

// record returns a record of size bytes for position pos. Its body begins with prefix.
func record(t testing.TB, enc message.Encoder, pos, size int, prefix []byte) []byte {
	t.Helper()
	enc.MaxMessageSize = 2 * LargeRecord
	m := &message.Message{Topic: "T", Properties: message.NewProperties("TAGS", "a")}
	rec, err := enc.Append(nil, m)
	if err == nil {
		m.Body = bytes.Repeat([]byte("x"), size-len(rec))
		copy(m.Body, prefix)
		rec, err = enc.Append(nil, m)
	}
	if err != nil {
		t.Fatal(err)
	}
	enc.Patch(rec, 0, message.PhysicalOffset(pos), testTime+int64(pos/100))
	return rec
}

// fourRecords returns a file of 2000 bytes with four records of 400.
func fourRecords(t testing.TB, enc message.Encoder) []byte {
	log := make([]byte, 2000)
	for pos := 0; pos < 1600; pos += 400 {
		copy(log[pos:], record(t, enc, pos, 400, nil))
	}
	return log
}

func fileOf(b []byte) *File { return &File{Src: bytes.NewReader(b), Size: int64(len(b))} }

func walkerOf(log []byte) *Walker {
	w := &Walker{Options: Options{Check: Checksums}}
	w.Reset(fileOf(log), 0, int64(len(log)))
	return w
}

// transcript lists the items of a file by the initial of their kind and their position.
func transcript(t testing.TB, w *Walker) string {
	var items []string
	for {
		it := w.Next(t.Context())
		items = append(items, fmt.Sprintf("%c%d", "RBDELF"[it.Kind], it.From))
		if it.Kind != Record && it.Kind != Damage {
			return strings.Join(items, " ")
		}
	}
}

func TestNext(t *testing.T) {
	be := binary.BigEndian
	plain, sealed := message.Encoder{}, message.Encoder{PropertyCRC: true}
	nest := func(b []byte) { copy(b[400:], record(t, plain, 400, 400, record(t, plain, 488, 120, nil))) }
	const all, second = "R0 R400 R800 R1200 E1600", "R0 D400 R800 R1200 E1600"
	for _, tc := range []struct {
		name   string
		enc    message.Encoder
		damage func(b []byte)
		want   string
	}{
		{"intact", plain, func([]byte) {}, all},
		{"blank", plain, func(b []byte) { copy(b[1600:], message.AppendBlank(nil, 400)) }, "R0 R400 R800 R1200 B1600"},
		{"blank of a wrong size", plain, func(b []byte) { be.PutUint32(b[404:], message.MagicBlank) }, second},
		{"body", plain, func(b []byte) { b[600]++ }, second},
		{"two bodies", plain, func(b []byte) { b[600]++; b[1000]++ }, "R0 D400 R1200 E1600"},
		{"no body CRC", plain, func(b []byte) { clear(b[408:412]) }, all},
		{"size leads to a later record", plain, func(b []byte) { be.PutUint32(b[400:], 800) }, second},
		{"record inside a damaged body", plain, func(b []byte) { nest(b); b[700]++ }, second},
		{"record inside one without magic", plain, func(b []byte) { nest(b); b[404]++ }, second},
		{"torn properties", plain, func(b []byte) { clear(b[1595:]) }, "R0 R400 R800 E1200"},
		{"zero properties before a record", plain, func(b []byte) { clear(b[795:800]) }, all},
		{"stale records", plain, func(b []byte) { be.PutUint64(b[456:], testTime+500); copy(b[440:448], b[456:]); b[804]++ }, "R0 R400 E800"},
		{"one late store time", plain, func(b []byte) { be.PutUint64(b[456:], testTime+500); b[804]++ }, "R0 R400 D800 R1200 E1600"},
		{"damaged time before damage", plain, func(b []byte) { b[457]++; b[804]++ }, "R0 R400 D800 R1200 E1600"},
		{"property CRC", sealed, func(b []byte) { b[416]++ }, second},
		{"first property CRC", sealed, func(b []byte) { b[16]++ }, "D0 R400 R800 R1200 E1600"},
		{"property CRC of a sender", plain, func(b []byte) { copy(b[400:], record(t, sealed, 400, 400, nil)); b[416]++ }, all},
	} {
		log := fourRecords(t, tc.enc)
		tc.damage(log)
		if got := transcript(t, walkerOf(log)); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestLimit(t *testing.T) {
	for _, limit := range []int64{800, 804, 1199} {
		w := walkerOf(fourRecords(t, message.Encoder{}))
		w.Limit = limit
		if got, want := transcript(t, w), "R0 R400 L800"; got != want {
			t.Errorf("limit %d: got %s, want %s", limit, got, want)
		}
	}
}

func TestRunLeavesTheLastRecordToNext(t *testing.T) {
	log := fourRecords(t, message.Encoder{})
	clear(log[1595:])
	w := walkerOf(log)
	for _, want := range [][]byte{log[:800], log[800:1200], nil} {
		if got := w.Run(make([]byte, 1000)); !bytes.Equal(got, want) {
			t.Fatalf("a run of %d bytes, want %d", len(got), len(want))
		}
	}
	if it := w.Next(t.Context()); it.Reason != ErrTorn || w.History.last != testTime+8 {
		t.Errorf("%+v after %+v", it, w.History)
	}
}

// FuzzNext checks that items cover a file without gap or overlap, and that a
// valid record follows each corrupt range.
func FuzzNext(f *testing.F) {
	for _, at := range []int{0, 3, 404, 435, 487, 600, 1599} {
		log := fourRecords(f, message.Encoder{PropertyCRC: at%2 == 0})
		log[at] ^= 2
		f.Add(log)
	}
	f.Fuzz(func(t *testing.T, log []byte) {
		w := walkerOf(log)
		for prev := (Item{}); prev.Kind == Record || prev.Kind == Damage; {
			it := w.Next(t.Context())
			if it.From != prev.To || it.To > int64(len(log)) || prev.Kind == Damage && it.Kind != Record {
				t.Fatalf("%+v after %+v", it, prev)
			}
			if prev = it; it.Kind != Record {
				continue
			}
			if _, err := message.Check(log[it.From:it.To], message.PhysicalOffset(it.From), message.CheckOptions{BodyCRC: true, AllowMissingBodyCRC: true}); err != nil {
				t.Fatalf("%+v: %v", it, err)
			}
		}
	})
}
