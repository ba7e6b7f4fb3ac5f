package console

import (
	"fmt"
	"html/template"
	"math"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/remoting"
)

// formats are the functions of the templates. They return plain strings, which the
// templates escape.
var formats = template.FuncMap{
	"count":   humanize.Comma,
	"int":     func(n int) string { return humanize.Comma(int64(n)) },
	"amount":  amount,
	"span":    span,
	"clock":   clock,
	"ago":     ago,
	"text":    msgtext.Printable,
	"percent": func(ratio float64) string { return fmt.Sprintf("%.0f %%", 100*ratio) },
	"minus":   func(a, b int64) int64 { return a - b },
	"limit":   func(perm int32) string { return limits[perm&(remoting.PermRead|remoting.PermWrite)] },
	"tone":    func(event string) string { return tones[event] },
}

var limits = map[int32]string{0: "closed", remoting.PermRead: "read-only", remoting.PermWrite: "write-only"}

// tones are the style classes of the events and states of a trace.
var tones = map[string]string{
	"stored": "good", "committed": "good", "consumed": "good",
	"retry scheduled": "warn", "retried": "warn", "not consumed": "warn", "dead letter": "bad",
}

// amount rounds a rate or a count for reading.
func amount(f float64) string {
	if f < 10 {
		return humanize.Ftoa(math.Round(f*100) / 100)
	}
	return humanize.Commaf(math.Round(f))
}

// span gives a duration in its largest unit that has at least two.
func span(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(d, 0)/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

func clock(ms int64) string {
	if ms <= 0 {
		return ""
	}
	return time.UnixMilli(ms).Format("2006-01-02 15:04:05.000")
}

func ago(ms int64) string {
	if ms <= 0 {
		return ""
	}
	return span(time.Since(time.UnixMilli(ms))) + " ago"
}

// counted returns "1 message" or "2 messages".
func counted(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return humanize.Comma(n) + " " + noun
}

// shorten cuts s behind n characters.
func shorten(s string, n int) string {
	for i := range s {
		if n--; n < 0 {
			return s[:i] + "…"
		}
	}
	return s
}
