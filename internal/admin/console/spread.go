package console

import (
	"errors"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

type spreadRow struct {
	admin.SpreadItem
	Noun, Verb phrase.Phrase
}

var spreadWords = map[string]phrase.Phrase{
	admin.SpreadUser: phrase.Of("user"), admin.SpreadGroup: phrase.Of("group"), admin.SpreadTopic: phrase.Of("topic"),
	admin.SpreadCreate: phrase.Of("is created"), admin.SpreadComplete: phrase.Of("is completed"),
	admin.SpreadKeep: phrase.Of("stays as it is"), admin.SpreadLeaveOut: phrase.Of("is left out"),
}

// MaySpread reports whether the user may change a whole broker. The brokers judge each request too.
func (v *visit) MaySpread() bool { return v.user.allows(remoting.ReqUpdateBrokerConfig, nil) }

// askSpread previews a spread. The confirmation plans again, since the broker may have got something
// meanwhile, but adds no topic that the preview has not shown.
func (v *visit) askSpread() {
	names := func(field string) []string { return strings.Fields(strings.ReplaceAll(v.Field(field), ",", " ")) }
	s := admin.Spread{Broker: v.required("broker"), Topics: names("topics"), Exclude: names("exclude")}
	if !v.needAll(v.may(remoting.ReqUpdateBrokerConfig, nil)) {
		return
	}
	p, err := v.admin.PlanSpread(v.ctx(), s)
	if _, wrong := errors.AsType[admin.ChoiceError](err); wrong {
		err = invalidf("The choice of topics is refused: %v", err)
	}
	if !v.needAll(err) {
		return
	}
	var rows []spreadRow
	for _, item := range p.Items {
		if item.Action != admin.SpreadNothing {
			rows = append(rows, spreadRow{item, spreadWords[item.Kind], spreadWords[item.Action]})
		}
	}
	again := p.Again()
	again.Force = len(p.Lacks) > 0 // the confirmation accepts what the preview shows
	notes := append(admin.Map(p.Lacks, admin.Lack.Text), p.Notes...)
	c := change{Question: phrase.Of("Spread the cluster to %s?", p.Target.Name), Button: phrase.Of("Spread"), Back: brokerLink(p.Target)}
	c.run = func(v *visit) (done phrase.Phrase, err error) {
		p, err := v.admin.PlanSpread(v.ctx(), again)
		if err == nil {
			err = v.admin.CarryOutSpread(v.ctx(), p)
		}
		if err == nil {
			done = phrase.Of("The spread to %s is complete.", p.Target.Name)
		}
		return done, err
	}
	v.ask("ask spread", "brokers", c, data{"rows": rows, "notes": notes, "lead": p.Lead.Milliseconds(), "work": p.HasWork()})
}
