package console

import (
	"errors"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/compare"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/spread"
	"github.com/gantrymq/gantry/remoting"
)

type spreadRow struct {
	spread.Item
	Noun, Verb phrase.Phrase
}

var spreadWords = map[string]phrase.Phrase{
	spread.KindUser: phrase.Of("user"), spread.KindGroup: phrase.Of("group"), spread.KindTopic: phrase.Of("topic"),
	spread.Create: phrase.Of("is created"), spread.Complete: phrase.Of("is completed"),
	spread.Keep: phrase.Of("stays as it is"), spread.LeaveOut: phrase.Of("is left out"),
}

// MaySpread reports whether the user may change a whole broker. The brokers judge each request too.
func (v *visit) MaySpread() bool { return v.user.allows(remoting.ReqUpdateBrokerConfig, nil) }

// askSpread previews a spread. The confirmation plans again, since the broker may have got something
// meanwhile, but adds nothing that the preview has not shown.
func (v *visit) askSpread() {
	names := func(field string) []string { return strings.Fields(strings.ReplaceAll(v.Field(field), ",", " ")) }
	s := spread.Request{Broker: v.required("broker"), Topics: names("topics"), Exclude: names("exclude")}
	if !v.needAll(v.may(remoting.ReqUpdateBrokerConfig, nil)) {
		return
	}
	p, err := spread.Prepare(v.ctx(), spread.EnvOf(v.admin), s)
	if _, wrong := errors.AsType[spread.ChoiceError](err); wrong {
		err = invalidf("The choice of topics is rejected: %v", err)
	}
	if !v.needAll(err) {
		return
	}
	var rows []spreadRow
	for _, item := range p.Items {
		if item.Action != spread.Nothing {
			rows = append(rows, spreadRow{item, spreadWords[item.Kind], spreadWords[item.Action]})
		}
	}
	again := p.Again()
	again.Force = len(p.Lacks) > 0 // the confirmation accepts what the preview shows
	notes := append(admin.Map(p.Lacks, compare.Lack.Text), p.Notes...)
	c := change{Question: phrase.Of("Spread the cluster to %s?", p.Target.Name), Button: phrase.Of("Spread"), Back: brokerLink(p.Target)}
	c.run = func(v *visit) (done phrase.Phrase, err error) {
		now, err := spread.Prepare(v.ctx(), spread.EnvOf(v.admin), again)
		if err == nil && !p.Covers(now) {
			err = outdatedPreview()
		}
		if err == nil {
			err = spread.CarryOut(v.ctx(), spread.EnvOf(v.admin), now)
		}
		if err == nil {
			done = phrase.Of("The spread to %s is complete.", p.Target.Name)
		}
		return done, err
	}
	v.ask("ask spread", "brokers", c, data{"rows": rows, "notes": notes, "lead": p.Lead.Milliseconds(), "work": p.HasWork()})
}
