package ops

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestPullFilters: tags and SQL92, from the request and from the heartbeat, and
// what does not apply to retry topics.
func TestPullFilters(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	// Aa and BB have the same hash.
	for _, tags := range []string{"a", "Aa", "BB", "c", ""} {
		props := []string{"tag", tags + "!", "n", "5"}
		if tags != "" {
			props = append(props, message.PropTags, tags)
		}
		r.sendTo("T", 0, "body of "+tags, props...)
	}
	for _, c := range []struct{ name, kind, text, want string }{
		{"all", "TAG", "*", "a Aa BB c "},
		{"nothing means all", "TAG", "", "a Aa BB c "},
		{"no type means tags", "", "a", "a"},
		{"two", "TAG", "a || c", "a c"},
		{"same hash", "TAG", "Aa", "Aa"},
		{"same hash, other", "TAG", " BB ", "BB"},
		{"none has it", "TAG", "z", "-"},
		{"SQL", "SQL92", "TAGS IN ('a', 'c') AND n BETWEEN 1 AND 9", "a c"},
		{"SQL, null", "SQL92", "TAGS IS NULL", ""},
		{"SQL, no match", "SQL92", "n > 5", "-"},
		{"SQL, not a boolean", "SQL92", "nothere = 1", "-"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := pullAt("T", 0, 0)
			h.ExpressionType, h.Expression = c.kind, c.text
			resp := r.pull(h)
			var got []string
			for _, m := range records(resp.Records) {
				got = append(got, strings.TrimPrefix(string(m.Body), "body of "))
			}
			text := strings.Join(got, " ")
			if resp.Status == PullNoMatch {
				text = "-"
			}
			if text != c.want {
				t.Errorf("got %q (%v), want %q", text, resp, c.want)
			}
			if next := resp.Next; next != 5 {
				t.Errorf("next %d, want 5", next)
			}
		})
	}

	t.Run("heartbeat", func(t *testing.T) {
		c := consumerOf("G", "T", "%RETRY%G")
		for i := range c.Subscriptions {
			s := &c.Subscriptions[i]
			s.ExpressionType, s.SubString = remoting.ExpressionSQL92, "TAGS = 'c'"
		}
		r.joinAs(c)
		h := pullAt("T", 0, 0)
		h.OwnSubscription, h.SubVersion = false, 1
		if got := records(r.pull(h).Records); len(got) != 1 || got[0].Tags() != "c" {
			t.Errorf("got %v", got)
		}
		r.sendTo("%RETRY%G", 0, "again", message.PropTags, "a")
		h.Topic = "%RETRY%G"
		if got := records(r.pull(h).Records); len(got) != 1 {
			t.Errorf("what was chosen once is not tried again: %v", got)
		}
		defer r.set("filterSupportRetry", "true")()
		if resp := r.pull(h); resp.Status != PullNoMatch {
			t.Errorf("with filterSupportRetry: %v", resp)
		}
	})
}
