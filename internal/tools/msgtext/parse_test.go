package msgtext

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	zone := time.FixedZone("UTC+2", 2*3600)
	now := time.Date(2026, 11, 29, 12, 0, 0, 0, zone)
	ms := func(t time.Time) int64 { return t.UnixMilli() }
	for in, want := range map[string]int64{
		"0":                             0,
		"1700000000000":                 1_700_000_000_000,
		"9223372036854775807":           1<<63 - 1,
		"now":                           ms(now),
		"-2h":                           ms(now.Add(-2 * time.Hour)),
		"-90m":                          ms(now.Add(-90 * time.Minute)),
		"-1h30m":                        ms(now.Add(-90 * time.Minute)),
		"-1.5h":                         ms(now.Add(-90 * time.Minute)),
		"-250ms":                        ms(now) - 250,
		"-7d":                           ms(now.Add(-7 * 24 * time.Hour)),
		"-1d12h":                        ms(now.Add(-36 * time.Hour)),
		"2026-11-29T10:00:00Z":          ms(time.Date(2026, 11, 29, 10, 0, 0, 0, time.UTC)),
		"2026-11-29T10:00:00+08:00":     ms(time.Date(2026, 11, 29, 2, 0, 0, 0, time.UTC)),
		"2026-11-29T10:00:00.123456Z":   ms(time.Date(2026, 11, 29, 10, 0, 0, 123e6, time.UTC)),
		"2026-11-29 10:00:00":           ms(time.Date(2026, 11, 29, 10, 0, 0, 0, zone)),
		"2026-11-29 10:00:00.5":         ms(time.Date(2026, 11, 29, 10, 0, 0, 500e6, zone)),
		"2026-11-29T10:00:00":           ms(time.Date(2026, 11, 29, 10, 0, 0, 0, zone)),
		"2026-11-29 10:00":              ms(time.Date(2026, 11, 29, 10, 0, 0, 0, zone)),
		"2026-11-29":                    ms(time.Date(2026, 11, 29, 0, 0, 0, 0, zone)),
		"20261129":                      ms(time.Date(2026, 11, 29, 0, 0, 0, 0, zone)),
		"202611291005":                  ms(time.Date(2026, 11, 29, 10, 5, 0, 0, zone)),
		"20261129100507":                ms(time.Date(2026, 11, 29, 10, 5, 7, 0, zone)),
		"20261129100507089":             ms(time.Date(2026, 11, 29, 10, 5, 7, 89e6, zone)),
		"2026-11-29#10:05:07:089":       ms(time.Date(2026, 11, 29, 10, 5, 7, 89e6, zone)),
		"2026-11-29#10:05:07:5":         ms(time.Date(2026, 11, 29, 10, 5, 7, 5e6, zone)),
		"2026-11-29 10:05:07,089":       ms(time.Date(2026, 11, 29, 10, 5, 7, 89e6, zone)),
		"2026-11-29#10:05:07":           ms(time.Date(2026, 11, 29, 10, 5, 7, 0, zone)),
		" NOW ":                         ms(now),
		"1795946400":                    1_795_946_400_000,
		"946684800":                     946_684_800_000,
		"946684800000":                  946_684_800_000,
		"1000":                          1000,
		"2000000000000":                 2_000_000_000_000,
		"99999999999999":                99_999_999_999_999,
		"1960-01-01":                    ms(time.Date(1960, 1, 1, 0, 0, 0, 0, zone)),
		"0001-01-01T00:00:00.000+00:00": ms(time.Time{}),
	} {
		got, err := ParseTime(in, now)
		if err != nil || got != want {
			t.Errorf("ParseTime(%q) = %d, %v, want %d", in, got, err, want)
		}
	}
	for _, in := range []string{
		"", " ", "-", "-5", "--2h", "-+2h", "-2x", "-d", "-1d2d", "-99999999d", "2h", "+2h", "yesterday", "2026-13-01", "2026-11-31",
		"10:00", "9223372036854775808", "1e3", "now-2h", "-65535d2500000h",
		"2026", "202611", "2026112910", "20261131", "20261129250000", "202611291060", "1795946400000000", "1795946400000000000",
		"2026-11-29#10:05:07:", "2026-11-29#", "2026-11-29 10:05:07:x",
	} {
		if got, err := ParseTime(in, now); err == nil {
			t.Errorf("ParseTime(%q) = %d, want an error", in, got)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, s := range []string{"now", "-1d2h", "20261129100507", "1795946400", "2026-11-29#10:05:07:089", "2026-11-29T10:00:00+08:00"} {
		f.Add(s, uint32(1_795_946_400))
	}
	now := time.Date(2026, 11, 29, 12, 0, 0, 0, time.FixedZone("UTC+2", 2*3600))
	f.Fuzz(func(t *testing.T, s string, seconds uint32) {
		if ms, err := ParseTime(s, now); err == nil && strings.HasPrefix(s, "-") && ms > now.UnixMilli() {
			t.Errorf("%q is %d, which is after now", s, ms)
		}
		// However a moment is spelt, it is read as that moment. Only seconds may be rejected.
		at := time.Unix(max(int64(seconds), 1e9), 0).In(now.Location())
		inSeconds := strconv.FormatInt(at.Unix(), 10)
		for _, text := range []string{
			inSeconds, inSeconds + "000", at.Format("20060102150405"), at.Format("2006-01-02#15:04:05:") + "000", at.Format(time.RFC3339),
		} {
			if ms, err := ParseTime(text, now); ms != at.UnixMilli() && (err == nil || text != inSeconds) {
				t.Errorf("ParseTime(%q) = %d, %v, want %d", text, ms, err, at.UnixMilli())
			}
		}
	})
}

func TestTypedNumberIsNoTimeIn1970(t *testing.T) {
	now := time.Date(2026, 11, 29, 12, 0, 0, 0, time.UTC)
	for text, isValid := range map[string]bool{"1120": false, "112000": false, "11200000": false, "0": true, "19700102": true, "1795946400": true, "1795946400000": true, "-2h": true} {
		if _, err := ParseTypedTime(text, now); (err == nil) != isValid {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestTypedTimeNamesAPeriod(t *testing.T) {
	now := time.Date(2026, 11, 29, 12, 0, 0, 0, time.FixedZone("EET", 2*3600))
	for text, want := range map[string][2]string{
		"2026-11-28":                {"28 00:00:00.000", "28 23:59:59.999"},
		"20261128":                  {"28 00:00:00.000", "28 23:59:59.999"},
		"2026-11-28 11:23":          {"28 11:23:00.000", "28 11:23:59.999"},
		"202611281123":              {"28 11:23:00.000", "28 11:23:59.999"},
		"11:23":                     {"29 11:23:00.000", "29 11:23:59.999"},
		" 9:05:07":                  {"29 09:05:07.000", "29 09:05:07.999"},
		"2026-11-28 11:23:07.000":   {"28 11:23:07.000", "28 11:23:07.000"},
		"20261128112307089":         {"28 11:23:07.089", "28 11:23:07.089"},
		"2026-11-28 11:23:07 EET":   {"28 11:23:07.000", "28 11:23:07.999"},
		"2026-11-28 11:23 UTC":      {"28 13:23:00.000", "28 13:23:59.999"},
		"2026-11-28T11:23:07+01:00": {"28 12:23:07.000", "28 12:23:07.999"},
		"-2h":                       {"29 10:00:00.000", "29 10:00:00.000"},
	} {
		first, firstErr := ParseTypedTime(text, now)
		last, lastErr := ParseTypedEnd(text, now)
		show := func(ms int64) string { return time.UnixMilli(ms).In(now.Location()).Format("02 15:04:05.000") }
		if got := [2]string{show(first), show(last)}; got != want || firstErr != nil || lastErr != nil {
			t.Errorf("%q is %v (%v, %v), want %v", text, got, firstErr, lastErr, want)
		}
	}
	for _, text := range []string{"", "25:00", "2026-11-28 11:23:07 PST"} {
		if ms, err := ParseTypedEnd(text, now); err == nil {
			t.Errorf("%q is %d, want an error", text, ms)
		}
	}
}
