package msgtext

import (
	"encoding/csv"
	"errors"
	"io"
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/gantrymq/gantry/message"
)

// readCSV reads all messages of a CSV file.
func readCSV(t testing.TB, text string) (all []message.Ext) {
	t.Helper()
	c, err := NewCSV(NewLines(strings.NewReader(text), 1<<20))
	if err != nil {
		t.Fatal(err)
	}
	for {
		rec, err := c.Next()
		if err == io.EOF {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		m, err := c.Parse(rec)
		if err != nil {
			t.Fatalf("%q: %v", rec, err)
		}
		all = append(all, m)
	}
}

// TestCSV: the columns are a contract, and every field survives.
func TestCSV(t *testing.T) {
	want := `topic,queueId,queueOffset,commitLogOffset,storeSize,magic,sysFlag,flag,bodyCRC,bornTimestamp,bornHost,storeTimestamp,storeHost,reconsumeTimes,preparedTransactionOffset,msgId,properties,propertiesBase64,body,bodyBase64,bodyCompression,bodyRaw,json` + "\n" +
		`Orders,3,9223372036854775807,4096,120,daa320a7,24,-2147483648,2147483647,1700000000000,[2001:db8::1]:40000,1700000000500,10.0.0.2:10911,2,1152921504606846976,0A00000200002A9F0000000000001000,` +
		`"{""TAGS"":""new"",""KEYS"":""a b"",""a"":""<&>\u2028\""\\""}",,<b>&,,,,` + "\n"
	m := testMessage()
	if got := CSVHeader() + string(AppendCSV(nil, &m, false)); got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	var all []message.Ext
	text := CSVHeader()
	for _, change := range []func(m *message.Ext){
		func(*message.Ext) {},
		func(m *message.Ext) { m.Body = []byte("two\nlines, \"quoted\"\n\n") },
		func(m *message.Ext) { m.Body = []byte(" blanks ") },
		func(m *message.Ext) { m.Body = []byte("\r\n") },
		func(m *message.Ext) { m.Body = []byte{0, 0xFF} },
		func(m *message.Ext) { m.Body = []byte{} },
		func(m *message.Ext) { m.Body = []byte("\"") },
		func(m *message.Ext) { m.Body = []byte(`\.`) },
		func(m *message.Ext) { m.Topic = "Ord\"ers, 名" },
		func(m *message.Ext) { m.Topic = "a\r\nb" },
		func(m *message.Ext) { m.Topic = "space " },
		func(m *message.Ext) { m.Body = []byte("space ") },
		func(m *message.Ext) { m.Topic = "no UTF-8: \xcd" },
		func(m *message.Ext) { m.Properties = "" },
		func(m *message.Ext) { m.Properties = "a\x011\x02b\x012\x02a\x013\x02" },
		func(m *message.Ext) { m.Properties = "a\x01line\r\nend\x02" },
		func(m *message.Ext) { m.Body, m.SysFlag = []byte("no zlib"), message.Compressed },
	} {
		m := testMessage()
		change(&m)
		text += string(AppendCSV(nil, &m, false))
		m.StoreSize, m.Magic, m.BodyCRC = 0, 0, 0 // given anew
		all = append(all, m)
	}
	if d := cmp.Diff(all, readCSV(t, text), cmpopts.EquateComparable(netip.AddrPort{}), cmpopts.EquateEmpty()); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
	// Other programs write other ends of lines, blank lines, and a mark in front.
	if got := readCSV(t, "\ufeffbody,topic\r\n\r\n\"a\nb\",T\r\n"); len(got) != 1 || got[0].Topic != "T" || string(got[0].Body) != "a\nb" {
		t.Errorf("got %+v", got)
	}
	if got := readCSV(t, ""); len(got) != 0 {
		t.Errorf("an empty file has %d messages", len(got))
	}
}

func TestCSVErrors(t *testing.T) {
	if _, err := NewCSV(NewLines(strings.NewReader("topic,bdy\n"), 100)); err == nil || !strings.Contains(err.Error(), "bdy") {
		t.Errorf("unknown column: %v", err)
	}
	c, err := NewCSV(NewLines(strings.NewReader("topic,body,flag\nT\nT,b,x\nT,b,9999999999\n,b,1\nT,\xcd,1\n"+strings.Repeat("x", 60)+"\n\"a\n"+strings.Repeat("y", 48)+"\",b,1\nT,\"open\n"), 50))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"1 cell in 3 columns", `flag: "x" is not a number`, `flag: "9999999999" is not a number`, "topic is missing", "no UTF-8 text"} {
		rec, err := c.Next()
		if err == nil {
			_, err = c.Parse(rec)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("record %d: %v, want %s", i, err, want)
		}
	}
	for range 2 {
		if _, err := c.Next(); !errors.Is(err, ErrLineTooLong) {
			t.Errorf("a long record: %v", err)
		}
	}
	if _, err := c.Next(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("an open quote: %v", err)
	}
}

func FuzzCSV(f *testing.F) {
	f.Add("topic,body\nT,b\n")
	m := testMessage()
	f.Add(CSVHeader() + string(AppendCSV(nil, &m, false)))
	f.Add("json\n\"{\"\"topic\"\":\"\"T\"\",\"\"body\"\":\"\"x\"\"}\"\n")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := NewCSV(NewLines(strings.NewReader(text), 1<<16))
		if err != nil {
			return
		}
		for range 100 {
			rec, err := c.Next()
			if errors.Is(err, ErrLineTooLong) {
				continue
			}
			if err != nil {
				return
			}
			m, err := c.Parse(rec)
			if err != nil {
				continue
			}
			for _, host := range []*netip.AddrPort{&m.BornHost, &m.StoreHost} {
				if !host.IsValid() { // a stored message has both
					*host = netip.MustParseAddrPort("0.0.0.0:0")
				}
			}
			m.StoreSize, m.BodyCRC = math.MaxInt32, 1
			again := readCSV(t, CSVHeader()+string(AppendCSV(nil, &m, true)))
			if len(again) != 1 {
				t.Fatalf("%d messages", len(again))
			}
			m.StoreSize, m.BodyCRC = 0, 0
			if again[0].Properties == m.Properties+"\x02" {
				again[0].Properties = m.Properties // some releases leave the last separator out
			}
			if d := cmp.Diff(m, again[0], cmpopts.EquateComparable(netip.AddrPort{}), cmpopts.EquateEmpty()); d != "" {
				t.Fatalf("(-first +again)\n%s", d)
			}
		}
	})
}

func FuzzCSVHasNoFormula(f *testing.F) {
	for _, s := range []string{"=1+1", "-orders", "'-orders", "'=1", "@A1", "\t=1", " =1", "\r=1", "a;=1", "a\n+1", `a;"=1`, "＝1", "\xf8\x00", "\x1b[2J", "\ufffd"} {
		f.Add(s)
	}
	formula := regexp.MustCompile(`(^|[;\t\r\n])[\s"]*[-=+@＝]`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, topic := range []string{"T", text + "x"} {
			m := testMessage()
			m.Topic, m.Body, m.Flag, m.Properties = topic, []byte(text), 0, message.Properties(text+"k\x01"+text+"\x02")
			file := CSVHeader() + string(AppendCSV(nil, &m, false))
			records, err := csv.NewReader(strings.NewReader(file)).ReadAll()
			if err != nil {
				t.Fatal(err)
			}
			if i := slices.IndexFunc(records[1], formula.MatchString); i >= 0 {
				t.Errorf("%s is %q", records[0][i], records[1][i])
			}
			if got := readCSV(t, file)[0]; got.Topic != topic || string(got.Body) != text || got.Properties != m.Properties {
				t.Errorf("%q came back as %q, %q, %q", text, got.Topic, got.Body, got.Properties)
			}
		}
	})
}

// Earlier releases wrote each text as it is, so an apostrophe belongs to a body without Base64.
func TestCSVBodyColumns(t *testing.T) {
	c, err := NewCSV(NewLines(strings.NewReader("topic,body,bodyBase64\n"), 100))
	if err != nil {
		t.Fatal(err)
	}
	for row, want := range map[string]string{
		"T,=1,": "=1", "T,'=1,": "'=1", "T,,+A==": "\xf8", "T,,'+A==": "\xf8", "T,'=1,PTE=": "=1", "T,=1,PTE=": "=1", "T,edited,PTE=": "",
	} {
		if m, err := c.Parse([]byte(row)); string(m.Body) != want || (err != nil) != (want == "") {
			t.Errorf("%s: body %q, %v, want %q", row, m.Body, err, want)
		}
	}
}
