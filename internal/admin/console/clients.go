package console

import (
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

type clientRow struct {
	remoting.Connection
	Group, Role string
}

var consumerKinds = map[remoting.ConsumeType]string{remoting.ConsumeActively: "pull ", remoting.ConsumePassively: "push ", remoting.ConsumePop: "POP "}

func consumerRows(groups ...admin.Consumers) (rows []clientRow) {
	for _, g := range groups {
		role := consumerKinds[g.Type] + "consumer"
		if g.Model == remoting.Broadcasting {
			role += ", broadcasting"
		}
		for _, c := range g.Connections {
			rows = append(rows, clientRow{c, g.Group, role})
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
			rows = append(rows, clientRow{p.Connection, p.Group, "producer"})
		}
	}
	rows, pages := pageOf(v, matching(v, rows, func(c clientRow) string {
		return strings.Join([]string{c.ClientID, c.ClientAddr, c.Group, c.Role}, " ")
	}))
	v.render("clients", "Clients", "Clients", data{"Rows": rows, "Pages": pages})
}
