package msgtext

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/human"
)

// ParseTime reads a point in time for all commands and the console, and returns it in ms since 1970:
//
//   - "now", or a duration before now, like "-2h" or "-7d"
//   - RFC 3339
//   - "2026-11-29 10:00:00"; a T or a # may stand for the space, and the seconds or the whole time of
//     day may be missing. Milliseconds follow a point, a comma or, as in mqadmin, a colon.
//   - "2026-11-29 10:00:00 CET", with UTC or a name of the zone of now
//   - yyyyMMdd, yyyyMMddHHmm, yyyyMMddHHmmss and yyyyMMddHHmmssSSS
//   - seconds or ms since 1970
//
// A time without a zone is in the zone of now. A number with two likely meanings is rejected.
func ParseTime(s string, now time.Time) (ms int64, err error) {
	p, err := parsePeriod(s, now)
	return p.first, err
}

// A period is the time that a text names: a whole day if it has no time of day, a minute if it has no
// seconds, and so on. Both ends are included, and are in ms.
type period struct{ first, last int64 }

func instant(ms int64) period { return period{ms, ms} }

// periodOf returns the period that begins at t, which was read from a text with a layout.
func periodOf(t time.Time, text, layout string) period {
	next := t.Add(time.Second)
	switch {
	case strings.ContainsAny(text, ".,"):
		return instant(t.UnixMilli())
	case !strings.Contains(layout, "15"):
		next = t.AddDate(0, 0, 1)
	case !strings.Contains(layout, "05"):
		next = t.Add(time.Minute)
	}
	return period{t.UnixMilli(), next.UnixMilli() - 1}
}

func parsePeriod(s string, now time.Time) (period, error) {
	s = strings.TrimSpace(s)
	if n, err := strconv.ParseUint(s, 10, 63); err == nil {
		return parseDigits(s, int64(n), now)
	}
	if ago, ok := strings.CutPrefix(s, "-"); ok {
		d, err := human.ParseDuration(ago)
		if err != nil {
			return period{}, fmt.Errorf("%q is not a time before now, like -2h or -90m", s)
		}
		return instant(now.Add(-d).UnixMilli()), nil
	}
	if strings.EqualFold(s, "now") {
		return instant(now.UnixMilli()), nil
	}
	if t, err := time.Parse(time.RFC3339Nano, s); err == nil {
		return periodOf(t, s, time.RFC3339), nil
	}
	for _, layout := range []string{time.DateTime + " MST", toMinute + " MST"} {
		// For the name of any other zone, package time makes up a location with the offset 0.
		if t, err := time.ParseInLocation(layout, s, now.Location()); err == nil && (t.Location() == now.Location() || t.Location() == time.UTC) {
			return periodOf(t, s, layout), nil
		}
	}
	text := strings.NewReplacer("#", " ", "T", " ").Replace(s)
	if parts := strings.Split(text, ":"); len(parts) == 4 && parts[3] != "" { // Java reads ":5" as 5 ms
		text = fmt.Sprintf("%s.%03s", strings.Join(parts[:3], ":"), parts[3])
	}
	for _, layout := range []string{time.DateTime, toMinute, time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return periodOf(t, text, layout), nil
		}
	}
	return period{}, fmt.Errorf("%q is not a time: give ms since 1970, RFC 3339, \"2006-01-02 15:04:05\", or -2h for two hours ago", s)
}

const toMinute, digitsToSecond = "2006-01-02 15:04", "20060102150405"

// ParseTypedTime is ParseTime for a time that a person has typed for a running cluster. A time of day alone is one
// of today. A number that would count the milliseconds to a day in the 1970s, such as 1120 for 11:20, or an
// offset, is rejected. 0 is the beginning.
func ParseTypedTime(s string, now time.Time) (ms int64, err error) {
	p, err := parseTypedPeriod(s, now)
	return p.first, err
}

// ParseTypedEnd is ParseTypedTime for the end of a range. It returns the last ms of the day, the
// minute or the second that s names.
func ParseTypedEnd(s string, now time.Time) (ms int64, err error) {
	p, err := parseTypedPeriod(s, now)
	return p.last, err
}

func parseTypedPeriod(s string, now time.Time) (period, error) {
	s = strings.TrimSpace(s)
	if p, err := parsePeriod(now.Format(time.DateOnly)+" "+s, now); err == nil && s != "" {
		return p, nil
	}
	p, err := parsePeriod(s, now)
	if err != nil {
		return period{}, err
	}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && n == p.first && n > 0 && time.UnixMilli(n).Year() < 1980 {
		return period{}, fmt.Errorf("%q would be a time in %d; give a time such as %q, or -2h for two hours ago", s, time.UnixMilli(n).UTC().Year(), now.Format(toMinute))
	}
	return p, nil
}

// parseDigits reads the number n, which is written as s. Its length tells what it is: in this century
// seconds have 10 digits and ms have 13, and a date begins with its year.
func parseDigits(s string, n int64, now time.Time) (period, error) {
	date, isDate := digitsAsDate(s, now.Location())
	beginsWithYear := len(s) >= 4 && s[:4] >= "1900" && s[:4] < "2200"
	isRecent := func(ms int64) bool {
		year := time.UnixMilli(ms).Year()
		return year >= now.Year()-10 && year <= now.Year()+10
	}
	switch len(s) {
	case 8, 12, 14, 17:
		if beginsWithYear && !isDate {
			return period{}, fmt.Errorf("%q looks like %s, but there is no such date", s, "yyyyMMddHHmmssSSS"[:len(s)])
		}
		if beginsWithYear && len(s) > len(digitsToSecond) {
			return instant(date.UnixMilli()), nil
		}
		if beginsWithYear {
			return periodOf(date, s, digitsToSecond[:len(s)]), nil
		}
	case 4, 6, 10:
		if isDate && isRecent(date.UnixMilli()) {
			return period{}, fmt.Errorf("%q may be a date or count from 1970; write it as %q, or give ms since 1970", s, date.Format(time.DateTime))
		}
	case 15, 16, 18, 19:
		if isRecent(n/1e3) || isRecent(n/1e6) {
			return period{}, fmt.Errorf("%q looks like microseconds or nanoseconds; give ms since 1970", s)
		}
	}
	if len(s) == 9 || len(s) == 10 {
		return instant(n * 1000), nil
	}
	return instant(n), nil
}

// digitsAsDate reads yyyyMMddHHmmssSSS, or a beginning of it.
func digitsAsDate(s string, zone *time.Location) (_ time.Time, ok bool) {
	if len(s) > len(digitsToSecond) {
		s = s[:len(digitsToSecond)] + "." + s[len(digitsToSecond):]
	}
	t, err := time.ParseInLocation(digitsToSecond[:min(len(s), len(digitsToSecond))], s, zone)
	return t, err == nil
}
