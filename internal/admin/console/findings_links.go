package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// linkedTopics bounds the topics to which one finding links.
const linkedTopics = 6

// A shownFinding is a finding with the ways to what it concerns and to its fix.
type shownFinding struct {
	doctor.Finding
	Messages []doctor.Message `json:"messages"`

	Lines   []linkedLine `json:"-"`
	Links   []link       `json:"-"`
	Buttons []button     `json:"-"`
}

// A link without an address is a name that has no page.
type link struct {
	Text    phrase.Phrase
	Address string
}

// String lets a link be an argument of a phrase.
func (l link) String() string { return l.Text.String() }

// A linkedLine is a line in the visitor's language, cut at the id of the message of which it tells.
type linkedLine struct{ Before, ID, After, Address string }

// lineOf translates a phrase, and cuts it at the argument that is a link, if it has one.
func (v *visit) lineOf(p phrase.Phrase) linkedLine {
	text := v.language.say(p)
	for _, arg := range p.Args() {
		if l, ok := arg.(link); ok && l.Address != "" {
			before, after, _ := strings.Cut(text, l.String())
			return linkedLine{before, l.String(), after, l.Address}
		}
	}
	return linkedLine{Before: text}
}

func groupLink(name string) string { return "group?name=" + url.QueryEscape(name) }

// messageLink names a message by its place, since a retry or a duplicate has the same id.
func messageLink(q admin.QueueRef, offset int64) string {
	return "message?" + url.Values{"topic": {q.Topic}, "broker": {q.BrokerName}, "queue": {fmt.Sprint(q.QueueID)}, "offset": {fmt.Sprint(offset)}}.Encode()
}

func (v *visit) show(report *doctor.Report, f doctor.Finding) shownFinding {
	shown := shownFinding{Finding: f, Messages: []doctor.Message{}, Links: v.subjects(report, f), Buttons: v.buttons(f.Actions)}
	for _, evidence := range f.Evidence {
		line := linkedLine{Before: v.language.say(evidence)}
		if m, ok := doctor.MessageIn(evidence); ok {
			shown.Messages = append(shown.Messages, m)
			if before, after, found := strings.Cut(line.Before, m.ID); found && m.ID != "" && v.user.allows(remoting.ReqQueryMessage, &remoting.QueryMessageRequest{Topic: m.Topic}) {
				line = linkedLine{before, m.ID, after, messageLink(m.QueueRef, m.Offset)}
				if m.OffsetID != "" {
					line.Address = "message?id=" + url.QueryEscape(m.OffsetID)
				}
			}
		}
		shown.Lines = append(shown.Lines, line)
	}
	return shown
}

// subjects returns the links to the group, the topics and the broker of a finding.
func (v *visit) subjects(report *doctor.Report, f doctor.Finding) (links []link) {
	if f.Group != "" {
		links = append(links, link{phrase.Of("Group %s", f.Group), groupLink(f.Group)})
	}
	var topics []string
	for _, topic := range f.Reveals() {
		if slices.Contains(topics, topic) || len(topics) == linkedTopics {
			continue
		}
		topics = append(topics, topic)
		group, isDLQ := strings.CutPrefix(topic, message.DLQPrefix)
		switch {
		case isDLQ:
			links = append(links, link{phrase.Of("Dead letters"), "dead-letters?group=" + url.QueryEscape(group)})
		case slices.Contains(report.Topics, topic) || strings.HasPrefix(topic, message.RetryPrefix):
			links = append(links, link{phrase.Of("Topic %s", topic), "topic?name=" + url.QueryEscape(topic)})
		default:
			links = append(links, link{Text: phrase.Of("Topic %s", topic)})
		}
	}
	if f.Broker != "" && v.mayList() {
		links = append(links, link{phrase.Of("Broker %s", f.Broker), "brokers"})
	}
	return links
}

// FindingList returns what the template "finding list" needs. open shows the findings unfolded.
func (v *visit) FindingList(findings []shownFinding, open bool) data {
	return data{"V": v, "Findings": findings, "Open": open}
}
