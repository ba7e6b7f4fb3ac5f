package console

import (
	"net/http"
	"time"

	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// The browser loads a tail again after tailInterval, or after ten times as long as the page took to
// make, so that a topic with many queues does not keep the brokers busy. Reloading needs no script,
// and holds neither memory nor a connection in between.
const (
	tailInterval        = 2 * time.Second
	longestTailInterval = 30 * time.Second
)

// tail shows the newest messages of a topic as they arrive. It commits nothing.
func (v *visit) tail() {
	began, topic := time.Now(), v.required("topic")
	if !v.OK() || !v.need(v.mayRead(topic)) {
		return
	}
	found := v.newest(topic, "", time.Time{}, time.Time{}, messagesPerPage)
	// A tail outlasts a broker's restart, and waits for a topic that its first message will create.
	if v.status == http.StatusForbidden || v.status == http.StatusBadRequest {
		return
	}
	interval := min(max(tailInterval, 10*time.Since(began)), longestTailInterval)
	d := data{"Topic": topic, "Messages": v.listing(found, ""), "newSince": began.Add(-2 * interval).UnixMilli()}
	if v.Field("paused") == "" {
		d["refresh"] = int(interval / time.Second)
	}
	v.render("tail", "messages", phrase.Of("Live tail"), d)
}
