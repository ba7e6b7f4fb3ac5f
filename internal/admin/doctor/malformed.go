package doctor

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// MalformedRequests are requests that a server has recently rejected for their form.
const MalformedRequests Cause = "malformed-requests"

func malformedRequests(e *exam) {
	var ofProxies []malformed.Series
	for _, s := range e.described() {
		all, err := malformed.Decode(s.runtime[1][ownfield.Malformed])
		if e.failed(err, s.Name, MalformedRequests) {
			continue
		}
		ofProxies = append(ofProxies, only(all, func(r malformed.Series) bool { return r.Proxy != "" })...)
		own := only(all, func(r malformed.Series) bool { return r.Proxy == "" && !e.isOfDeletedQueue(s, r) })
		e.addMalformed(s.Name, textf("Broker %s at %s rejects malformed requests.", s.Name, s.Addr), own)
	}
	for _, l := range e.listings {
		all, err := malformed.Decode(l.Additions.Value(ownfield.Malformed))
		if !e.failed(err, "", MalformedRequests) {
			e.addMalformed("", textf("The name server at %s rejects malformed requests.", l.Addr), all)
		}
	}
	// A proxy may have reported to several brokers in turn. The record keeps the newest of each series.
	slices.SortStableFunc(ofProxies, func(a, b malformed.Series) int { return cmp.Compare(b.Age, a.Age) })
	var newest malformed.Record
	newest.Adopt(ofProxies)
	byProxy := make(map[string][]malformed.Series)
	for _, r := range newest.Recent() {
		byProxy[r.Proxy] = append(byProxy[r.Proxy], r)
	}
	for _, proxy := range slices.Sorted(maps.Keys(byProxy)) {
		e.addMalformed("", textf("The proxy at %s rejects malformed requests.", proxy), byProxy[proxy])
	}
}

// isOfOldRoute reports whether a consumer may only have asked for a queue that was just taken away.
// It continues with that until it has the new route and has rebalanced.
func (e *exam) isOfOldRoute(r malformed.Series) bool {
	reads := slices.Contains([]string{"PULL_MESSAGE", "LITE_PULL_MESSAGE", "POP_MESSAGE"}, r.Request)
	return reads && r.Field == "queueId" && strings.Contains(r.Reason, "] is illegal") && r.Lasted < routeInterval+e.Patience
}

// addMalformed reports the rejections of one server, if it has any, the newest first.
func (e *exam) addMalformed(broker string, summary Text, all []malformed.Series) {
	if len(all) == 0 {
		return
	}
	f := Finding{
		Severity: Warning, Broker: broker, Summary: summary,
		Harm:     textf("These requests have no effect. Many clients drop the response or report success, so messages may be lost or not received without an error."),
		Remedy:   textf("Correct the field in the application, or update its client. The server's log has the lines \"malformed request\". The finding disappears ten minutes after the last one."),
		Commands: []string{e.line("doctor")},
	}
	if !slices.ContainsFunc(all, func(r malformed.Series) bool { return !e.isOfOldRoute(r) }) {
		f.Severity = Note
	}
	slices.SortStableFunc(all, func(a, b malformed.Series) int { return cmp.Compare(a.Age, b.Age) })
	for _, r := range all {
		line := textf("%s of a %s client, version %s, has an invalid value in the field %s. Rejected: %d, the last one %s ago.",
			r.Request, r.Language, admin.Release(r.Version), r.Field, r.Count, span(r.Age))
		if r.Remote.IsValid() {
			line = textf("%s It came from %s, with the client id %s: %s", line, r.Remote.String(), r.Client, r.Reason)
		}
		if r.Topic != "" {
			line = textf("%v Its topic is %s.", line, r.Topic)
		}
		f.Evidence = append(f.Evidence, line)
		if r.Topic != "" && !slices.Contains(f.others, r.Topic) {
			f.others = append(f.others, r.Topic)
		}
		if r.Group != "" {
			f.groups = append(f.groups, r.Group)
		}
		for _, g := range only(e.groups, func(g *group) bool { return g.member(r.Client) != nil }) {
			f.groups = append(f.groups, g.name)
		}
	}
	// A request that does not tell its topic may be about any.
	isUntold := slices.ContainsFunc(all, func(r malformed.Series) bool { return r.Topic == "" })
	f.affects = func(string) bool { return isUntold }
	e.add(f)
}
