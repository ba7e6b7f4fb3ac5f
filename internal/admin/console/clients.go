package console

import (
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

type clientRow struct {
	ID       string        `json:"clientId"`
	Role     phrase.Phrase `json:"role"`
	Group    string        `json:"group"`
	Addr     string        `json:"clientAddr"`
	Language string        `json:"language"`
	Consumes bool          `json:"-"`
}

func clientRowOf(c remoting.Connection, group string, role phrase.Phrase, consumes bool) clientRow {
	return clientRow{c.ClientID, role, group, c.ClientAddr, fmt.Sprint(c.Language), consumes}
}

var consumerKinds = map[remoting.ConsumeType]phrase.Phrase{
	remoting.ConsumeActively: phrase.Of("pull consumer"), remoting.ConsumePassively: phrase.Of("push consumer"), remoting.ConsumePop: phrase.Of("POP consumer"),
}

func consumerRows(groups ...admin.Consumers) (rows []clientRow) {
	for _, g := range groups {
		role, known := consumerKinds[g.Type]
		if !known {
			role = phrase.Of("consumer")
		}
		if g.Model == remoting.Broadcasting {
			role = phrase.Of("%s, broadcasting", role)
		}
		for _, c := range g.Connections {
			rows = append(rows, clientRowOf(c, g.Group, role, true))
		}
	}
	return rows
}

func (v *visit) clients() {
	consumers, err := v.admin.AllConsumers(v.ctx())
	v.need(err)
	rows := consumerRows(consumers...)
	producers, err := v.admin.Producers(v.ctx())
	v.note(err)
	for _, p := range producers {
		if p.Group != "CLIENT_INNER_PRODUCER" { // every Java client has one
			rows = append(rows, clientRowOf(p.Connection, p.Group, phrase.Of("producer"), false))
		}
	}
	rows = matching(v, rows, func(c clientRow) string {
		return strings.Join([]string{c.ID, c.Addr, c.Group, c.Role.String(), v.language.say(c.Role)}, " ")
	})
	v.render("clients", "clients", phrase.Of("Clients"), data{"Clients": tableOf(v, "", rows)})
}
