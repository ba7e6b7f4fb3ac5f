package console

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

func (v *visit) sendForm() {
	v.render("send", "messages", phrase.Of("Send a test message"), data{"body": v.r.PostForm.Get("body")})
}

func (v *visit) askSend() {
	m := v.typedMessage()
	if !v.OK() {
		v.sendForm()
		return
	}
	_, err := v.admin.Route(v.ctx(), m.Topic) // the send reports any other error
	isNew := errors.Is(err, admin.ErrNotFound)
	c := change{
		Question: phrase.Of("Send this message to %s?", m.Topic), Button: phrase.Of("Send"), Back: "messages?topic=" + url.QueryEscape(m.Topic),
		run: func(v *visit) (phrase.Phrase, error) { return v.send(m) },
	}
	if isNew {
		c.cancel = "topics"
	} else {
		c.check = func(v *visit) error { // the send would create a topic that has been deleted since
			if _, err := v.admin.Route(v.ctx(), m.Topic); errors.Is(err, admin.ErrNotFound) {
				return outdatedPreview()
			}
			return nil
		}
	}
	v.ask("ask send", "messages", c, data{"Properties": propertiesOf(m), "Body": string(m.Body), "NewTopic": isNew, "Trimmed": v.hasTrimmedLabels()})
}

// hasTrimmedLabels reports whether typedMessage has removed spaces from around the tag, the keys, the message group or a property.
func (v *visit) hasTrimmedLabels() bool {
	form := v.r.PostForm
	texts := []string{form.Get("tag"), form.Get("keys"), form.Get("messageGroup")}
	for line := range strings.Lines(form.Get("properties")) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "="); ok {
			texts = append(texts, name, value)
		}
	}
	return slices.ContainsFunc(texts, func(text string) bool { return text != strings.TrimSpace(text) })
}

// typedMessage returns the message in the form, and fails the visit if it is invalid.
func (v *visit) typedMessage() *message.Message {
	// Browsers send every line end as CRLF.
	m := &message.Message{Topic: v.Field("topic"), Body: []byte(strings.ReplaceAll(v.r.PostForm.Get("body"), "\r\n", "\n"))}
	if err := metadata.ValidTopic(m.Topic); err != nil {
		v.fail(invalidf("%v", err))
	}
	if len(m.Body) == 0 {
		v.fail(invalidf("The body is empty; brokers reject such a message."))
	}
	set := func(name, value string) {
		if err := message.CheckProperty(name, value); err != nil {
			v.fail(invalidf("%v", err))
		} else if len(m.Properties) <= message.MaxPropertiesSize {
			m.Properties = m.Properties.Set(name, value)
		}
	}
	if tag := v.Field("tag"); tag != "" {
		set(message.PropTags, tag)
	}
	if keys := v.Field("keys"); keys != "" {
		set(message.PropKeys, keys)
	}
	if group := v.Field("messageGroup"); group != "" {
		set(message.PropShardingKey, group)
	}
	for i, line := range strings.Split(v.Field("properties"), "\n") {
		if name, value, ok := strings.Cut(line, "="); ok {
			set(strings.TrimSpace(name), strings.TrimSpace(value))
		} else if strings.TrimSpace(line) != "" {
			v.fail(invalidf("Line %d of the properties is not NAME=VALUE.", i+1))
		}
	}
	if len(m.Properties) > message.MaxPropertiesSize {
		v.fail(invalidf("Tag, keys and properties may have %d bytes together.", message.MaxPropertiesSize))
	}
	return m
}

func (v *visit) send(m *message.Message) (done phrase.Phrase, err error) {
	sent, err := sending.Send(v.ctx(), v.admin, m)
	if err != nil {
		return done, err
	}
	if sent.Status != client.SendOK {
		err = phrase.Errorf("the message is stored but not acknowledged: %v", sent.Status)
	}
	id := link{Text: phrase.Verbatim(sent.MsgID)}
	if v.mayRead(m.Topic) == nil {
		id.Address = "message?" + url.Values{"topic": {m.Topic}, "id": {sent.OffsetMsgID}}.Encode() // which also finds a delayed message
	}
	if sent.Duplicate {
		return phrase.Of("Not stored again: the message %s of %s has the same dedup key.", id, m.Topic), err
	}
	return phrase.Of("Sent to %s on %s, with the id %s.", m.Topic, sent.Queue.BrokerName, id), err
}
