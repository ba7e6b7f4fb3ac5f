package console

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/reading"
)

// maxConditions bounds the tags, and the properties, of a filter.
const maxConditions = 32

// match returns the filter in the parameters "tag", "property" and "text".
func (v *visit) match() reading.Match {
	m := reading.Match{Text: v.SearchedText()}
	if err := (&reading.Search{Text: m.Text}).Validate(); m.Text != "" && err != nil {
		v.fail(refusal{http.StatusBadRequest, err})
	}
	if expression := v.Field("tag"); expression != "" && expression != "*" {
		for tag := range strings.SplitSeq(expression, "||") {
			tag = strings.TrimSpace(tag)
			if tag == "" {
				v.fail(invalidf("tag: write one tag, or several as a || b."))
			}
			m.Tags = append(m.Tags, tag)
		}
	}
	for _, condition := range v.PropertyFields() {
		name, value, _ := strings.Cut(condition, "=")
		if name == "" {
			v.fail(invalidf("property: write NAME=VALUE, or NAME for any value."))
		}
		m.Properties = append(m.Properties, reading.PropertyMatch{Name: strings.TrimSpace(name), Value: strings.TrimSpace(value)})
	}
	if max(len(m.Tags), len(m.Properties)) > maxConditions {
		v.fail(invalidf("A filter may have up to %d tags, and as many properties.", maxConditions))
	}
	return m
}

// PropertyFields returns the parameters "property" that are not empty.
func (v *visit) PropertyFields() (conditions []string) {
	for _, field := range v.r.Form["property"] {
		if condition := strings.TrimSpace(field); condition != "" {
			conditions = append(conditions, condition)
		}
	}
	return conditions
}

// Filtered reports whether the page has a filter that needs a search.
func (v *visit) Filtered() bool {
	return v.Field("tag") != "" || v.Field("text") != "" || len(v.PropertyFields()) > 0
}

// filterLabels has the parameters by which pages choose messages, in the order in which they are named.
var filterLabels = []choice{
	{"key", phrase.Of("Key or id")}, {"messageGroup", phrase.Of("Message group")}, {"reason", phrase.Of("Reason")},
	{"tag", phrase.Of("Tag")}, {"property", phrase.Of("Property")}, {"text", phrase.Of("Text")},
	{"from", phrase.Of("From")}, {"to", phrase.Of("To")},
}

// A shownFilter is the filter of a page as its user reads it.
type shownFilter struct {
	Conditions []phrase.Phrase
	Cleared    string // the address of the page without it
}

// Filter returns the filter of a page, or nil if it has none. Times are shown as they were understood.
func (v *visit) Filter() *shownFilter { return v.filterOf(filterLabels) }

func (v *visit) filterOf(fields []choice) *shownFilter {
	from, to := v.period()
	times := map[string]time.Time{"from": from, "to": to}
	var conditions []phrase.Phrase
	cleared := []any{"cursor", "", "at", "", "skip", "", "page", ""}
	for _, field := range fields {
		for _, value := range v.r.Form[field.Value] {
			if strings.TrimSpace(value) != "" {
				conditions = append(conditions, phrase.Of("%s: %s", field.Label, cmp.Or(clock(times[field.Value].UnixMilli()), shorten(value, 100))))
			}
		}
		cleared = append(cleared, field.Value, "")
	}
	if conditions == nil {
		return nil
	}
	return &shownFilter{conditions, v.With(cleared...)}
}

// FilteredLink returns the address of another page with one parameter and the filter of this page.
func (v *visit) FilteredLink(page, name, value string) string {
	q := url.Values{name: {value}, "property": v.PropertyFields()}
	for _, field := range []string{"tag", "text"} {
		if v.Field(field) != "" {
			q.Set(field, v.Field(field))
		}
	}
	return page + "?" + q.Encode()
}

// cursor returns a parameter that is the cursor of a search.
func (v *visit) cursor(name string) reading.SearchCursor {
	c, err := reading.ParseSearchCursor(v.Field(name))
	if err != nil {
		v.fail(refusal{http.StatusBadRequest, err})
	}
	return c
}

// newestSearch returns the search for one page of the messages that pass the filter.
func (v *visit) newestSearch(topic string) reading.NewestSearch {
	s := reading.NewestSearch{Topic: topic, Match: v.match(), Limits: v.c.searchLimits, Trim: keepPreview}
	s.Limits.Hits, s.Limits.Body = messagesPerPage, v.c.maxPlain()
	return s
}

// listTopic lists the newest messages of a topic that pass the filter, if there is one.
func (v *visit) listTopic(topic string) messagePage {
	if !v.Filtered() && v.Field("cursor") == "" {
		return v.listByTime(topic, "")
	}
	s := v.newestSearch(topic)
	s.From, s.To = v.period()
	s.Before = v.cursor("cursor")
	return v.searchPage(s)
}

// searchPage runs a search, unless the visit has failed.
func (v *visit) searchPage(s reading.NewestSearch) messagePage {
	if !v.OK() {
		return messagePage{}
	}
	result, err := reading.SearchNewest(v.ctx(), v.admin, s)
	if !v.need(err) {
		return messagePage{}
	}
	v.Withheld = v.Withheld || result.HasWithheld
	page := messagePage{found: result.Messages, progress: &result.Progress}
	if result.Progress.Cursor != "" {
		page.older = v.With("cursor", result.Progress.Cursor)
	}
	return page
}

// SearchedText returns the field "text" with the spaces around it, because "id 7 " must not find "id 70".
func (v *visit) SearchedText() string {
	if v.Field("text") == "" {
		return ""
	}
	return v.r.Form.Get("text")
}
