package cli

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// importFile imports a file into a new store and returns what that holds then.
func importFile(t *testing.T, name, text string, flags ...string) (got outcome, stored string) {
	t.Helper()
	name = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	b := newBench(t)
	got = b.run(append(append([]string{"store", "import", "/s", "--in", name}, smallSizes...), flags...)...)
	if _, err := b.fs.List("/s"); err != nil {
		return got, "no store"
	}
	type row struct {
		Topic, Body string
		QueueID     int
		Properties  struct{ Tags, Keys string }
	}
	return got, fmt.Sprint(jsonLines[row](t, b.run("store", "export", "/s").stdout))
}

func asUTF16(text string) string {
	wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text)))
	return string(wide)
}

func TestImportAsPeopleSaveIt(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	const (
		head  = "topic,queueId,tags,keys,body\n"
		row1  = "T,0,new,k1,5\" Zürich\n"
		row2  = "T,1,paid,k2 k3,\"a}\nb\"\n"
		table = head + row1 + row2
		one   = `{"topic":"T","tags":"new","keys":"k1","body":"5\" Zürich"}`
		two   = `{"topic":"T","queueId":1,"properties":{"TAGS":"paid","KEYS":"k2 k3"},"body":"a}\nb"}`
		want  = "[{T 5\" Zürich 0 {new k1}} {T a}\nb 1 {paid k2 k3}}]"
	)
	eachRow := func(before, after string) (text string) {
		for _, row := range []string{head, row1, row2} {
			text += before + row[:len(row)-1] + after + "\n"
		}
		return text
	}
	for _, tc := range []struct{ file, text, note string }{
		{"IMPORT.CSV", table, ""},
		{"semicolons.csv", strings.ReplaceAll(table, ",", ";"), ""},
		{"tabs.tsv", strings.ReplaceAll(table, ",", "\t"), ""},
		{"unicode text.txt", asUTF16(strings.NewReplacer(",", "\t", "\n", "\r\n").Replace(table)), ""},
		{"old mac.csv", strings.ReplaceAll(table, "\n", "\r"), ""},
		{"blanks.csv", strings.ReplaceAll(eachRow("", " "), ",", " , "), ""},
		{"header.csv", "\ufeff\"Topic \",Queue ID,TAG,key,Body\n" + row1 + row2, ""},
		{"further column.csv", eachRow("", ",remark"), `not imported: ["remark"]`},
		{"empty last column.csv", eachRow("", ","), ""},
		{"title.csv", "sep=,\nOrders by \"topic,,\n\n" + table, "the header is line 4"},
		{"dashes.csv", head + "-----,---,---\n" + row1 + ",,,,\n" + row2 + "=====", ""},
		{"joined.csv", head + row1 + "\ufeff" + head + row2, ""},
		{"decimals.csv", strings.Replace(table, ",1,", ",1.0,", 1), ""},
		{"marks.ndjson", "\ufeff" + one + " \r\n\ufeff" + two, ""},
		{"old mac.ndjson", one + "\r" + two + "\r", ""},
		{"powershell.ndjson", asUTF16(one + "\r\n" + two), ""},
		{"array.json", "[" + one + "," + two + "]", ""},
		{"indented array.json", "\ufeff[\r\n  " + one + ",\r\n  " + two + "\r\n]\r\n", ""},
		{"indented.json", strings.ReplaceAll(one+"\n"+two, "{", "{\n  "), ""},
	} {
		got, stored := importFile(t, tc.file, tc.text)
		if got.code != exitOK || stored != want || !strings.Contains(got.stderr, tc.note) || tc.note == "" && got.stderr != "" {
			t.Errorf("%s: %+v, stored %q", tc.file, got, stored)
		}
	}
}

func TestImportNamesTheCause(t *testing.T) {
	const good, kept = `{"topic":"T","body":"b"}`, "[{T b 0 { }}]"
	for _, tc := range []struct {
		file, text    string
		code          int
		cause, stored string
	}{
		{"a.csv", "T,b\n", exitFailed, "a.csv: no header names the columns topic and body", "no store"},
		{"a.csv", "topic,body,Body\n", exitFailed, "line 1: two columns are named body", "no store"},
		{"a.csv", "topic,body,propertys\n", exitFailed, "write properties", "no store"},
		{"a.csv", "PK\x03\x04…", exitFailed, "CSV UTF-8", "no store"},
		{"a.csv", "topic,body,\nT,1,5 kg\nT,b", exitFound, "line 2 rejected: 3 cells in 2 columns: put quotes", kept},
		{"a.csv", "topic,body\nT,\"a\"b\nT,b", exitFound, "cell 2 begins with a quote", kept},
		{"a.csv", "topic,body\nT,b\nT,\"b\nT,c\n", exitFailed, "a quote in line 3 is not closed", kept},
		{"a.csv", "topic,body,bornTimestamp\nT,b,1.7E+12", exitFound, "rounded by a spreadsheet", "[]"},
		{"a.csv", "topic,body,flag\nT,b,1.000", exitFound, "digits only", "[]"},
		{"a.csv", "topic;body;tags;properties\nT;b;x;{\"TAGS\":\"y\"}", exitFound, `tags: "x", but the properties have TAGS "y"`, "[]"},
		{"a.json", `[{"body":"b"},7,` + good + "]", exitFound, "object 2 rejected", kept},
		{"a.json", `[{"body":"` + strings.Repeat("x", lineLimit(10)) + `"},` + good + "]", exitFound, "longer than the limit", kept},
		{"a.json", "[" + good + ",", exitFailed, "object 2: the JSON is cut off", kept},
	} {
		got, stored := importFile(t, tc.file, tc.text, "--set", "maxMessageSize=10")
		if got.code != tc.code || !strings.Contains(got.stderr, tc.cause) || stored != tc.stored {
			t.Errorf("%.60q: %+v, stored %q", tc.text, got, stored)
		}
	}
}

func TestImportKeepsBlanksOfBodies(t *testing.T) {
	if _, stored := importFile(t, "a.csv", "topic ,body\nT , a\rb \n"); stored != "[{T  a\rb  0 { }}]" {
		t.Errorf("stored %q", stored)
	}
}

func TestImportGoesOnInAnArray(t *testing.T) {
	if _, stored := importFile(t, "a.json", `[{"topic":"T","body":"a"},{"topic":"T","body":"b"}]`, "--from-line", "2"); stored != "[{T b 0 { }}]" {
		t.Errorf("stored %q", stored)
	}
}

func TestImportDropsNoFieldSilently(t *testing.T) {
	b := newBench(t)
	b.mustIn(exitOK, `{"topic":"T","body":"b","tag":"new","keys":["k","order 7"],"messageGroup":"alice"}`, append([]string{"store", "import", "/s"}, smallSizes...)...)
	const want = `{"TAGS":"new","KEYS":"k order 7","GANTRY_KEYS":"k\torder 7","__SHARDINGKEY":"alice"}`
	if got := b.must(exitOK, "store", "export", "/s"); !strings.Contains(got, want) {
		t.Errorf("stored %s", got)
	}
	for _, tc := range []struct {
		fields string
		code   int
		says   string
	}{
		{`"price":5,"colour":"red"`, exitOK, `fields that are not imported: ["colour" "price"]` + "\n"},
		{`"tag":null,"keys":[],"delay":null`, exitOK, ""},
		{`"tags":["new"]`, exitFound, "line 2 rejected: tags: "},
		{`"tag":"a","tags":"b"`, exitFound, "remove one"},
		{`"keys":7`, exitFound, "keys: write a string, or an array"},
		{`"keys":["k",7]`, exitFound, "keys: key 2 is no string"},
		{`"messageGroup":7`, exitFound, "messageGroup: a number"},
		{`"delay":"1h"`, exitFound, "cannot be imported"},
	} {
		got, _ := importFile(t, "a.ndjson", strings.Repeat(`{"topic":"T","body":"b",`+tc.fields+"}\n", 2))
		if got.code != tc.code || !strings.Contains(got.stderr, tc.says) || tc.says == "" && got.stderr != "" {
			t.Errorf("%s: %+v", tc.fields, got)
		}
	}
}
