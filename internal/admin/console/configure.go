package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// A kind is topics or groups, whose configuration T is shown, created and changed in the same way.
type kind[T any] struct {
	page, section string // the page of one, and that of all
	settings      []setting[T]
	newTitle      phrase.Phrase

	valid    func(name string) error
	defaults func(name string) T
	read     func(a *admin.Admin, ctx context.Context, addr, name string) (T, bool, error)
	// may checks the user's right to write a configuration.
	may   func(*visit, T) error
	write func(v *visit, b admin.Broker, from, to T) error
	// warnings say what harm a change may do. from is nil on a broker that lacks the name.
	warnings func(v *visit, b admin.Broker, from *T, to T) []phrase.Phrase
}

// A placed is the configuration that one broker has, or the defaults.
type placed[T any] struct {
	broker admin.Broker
	config T
	exists bool
}

func (k *kind[T]) readAll(v *visit, brokers []admin.Broker, name string) ([]placed[T], error) {
	return admin.Gather(brokers, func(b admin.Broker) ([]placed[T], error) {
		config, ok, err := k.read(v.admin, v.ctx(), b.Addr, name)
		if !ok {
			config = k.defaults(name)
		}
		return admin.One(placed[T]{b, config, ok}, err)
	})
}

// values returns the settings in which to differs from from, or all if from is nil.
func (k *kind[T]) values(from, to *T) (values []settingValue) {
	for _, s := range k.settings {
		value := settingValue{Name: s.name, Value: s.get(to), Label: s.label, Shown: s.shown(s.get(to))}
		if from != nil {
			value.Previous, value.PreviousShown = new(s.get(from)), s.shown(s.get(from))
		}
		if from == nil || *value.Previous != value.Value {
			values = append(values, value)
		}
	}
	return values
}

// cards returns the settings of a name on the brokers that have it.
func (k *kind[T]) cards(v *visit, brokers []admin.Broker, name string) (cards []settingsCard) {
	all, err := k.readAll(v, brokers, name)
	v.note(err)
	for _, p := range all {
		if p.exists {
			cards = withCard(cards, p.broker.Name, k.values(nil, &p.config))
		}
	}
	return cards
}

type formField struct {
	Name, Value string
	Label, Hint phrase.Phrase
	Choices     []choice
}

type brokerChoice struct {
	admin.Broker
	Chosen, Lacks bool
}

// form shows the settings of the parameter "name" for a change, or without it the defaults for a
// new one. After a mistake it shows what the user has entered.
func (k *kind[T]) form(v *visit) {
	name := v.Field("name")
	isNew := name == "" || v.Field("new") != ""
	brokers, err := v.admin.Brokers(v.ctx())
	v.need(err)
	brokers = admin.Leaders(brokers)
	var present []placed[T]
	config, title := k.defaults(name), k.newTitle
	if !isNew {
		present, err = k.readAll(v, brokers, name)
		present = slices.DeleteFunc(present, func(p placed[T]) bool { return !p.exists })
		if !v.note(err) || len(present) == 0 {
			v.refuse(cmp.Or(err, admin.NotFoundf("no broker has %q", name)))
			return
		}
		config, title = present[0].config, phrase.Of("Settings of %s", name)
	}
	var fields []formField
	for _, s := range k.settings {
		f := formField{s.name, s.get(&config), s.label, s.hint, s.choices}
		if f.Choices != nil && !slices.ContainsFunc(f.Choices, func(c choice) bool { return c.Value == f.Value }) {
			f.Choices = append(slices.Clone(f.Choices), choice{f.Value, phrase.Verbatim(f.Value)})
		}
		if v.r.PostForm.Has(s.name) {
			f.Value = v.Field(s.name)
		}
		fields = append(fields, f)
	}
	var choices []brokerChoice
	for _, b := range brokers {
		has := slices.ContainsFunc(present, func(p placed[T]) bool { return p.broker == b })
		c := brokerChoice{b, has || isNew && b.Cluster == brokers[0].Cluster, !has && !isNew}
		if v.Posted() {
			c.Chosen = slices.Contains(v.r.PostForm["broker"], b.Name)
		}
		choices = append(choices, c)
	}
	v.render("configure", k.section, title, data{"action": k.page + "-settings", "new": isNew, "fields": fields, "brokers": choices})
}

// entered returns config with the values of a form. It leaves the settings that the form lacks.
func (k *kind[T]) entered(config T, form url.Values) (T, error) {
	for _, s := range k.settings {
		text := strings.TrimSpace(form.Get(s.name))
		if !form.Has(s.name) || text == s.get(&config) {
			continue
		}
		if s.choices != nil && !slices.ContainsFunc(s.choices, func(c choice) bool { return c.Value == text }) {
			return config, invalidf("%s: %q is not one of the choices.", s.label, text)
		}
		if err := s.set(&config, text); err != nil {
			return config, invalidf("%s: %v.", s.label, err)
		}
	}
	return config, nil
}

// chosenMasters returns the masters that the form's fields "broker" name.
func (v *visit) chosenMasters() []admin.Broker {
	all, err := v.admin.Brokers(v.ctx())
	v.fail(err)
	chosen := slices.DeleteFunc(admin.Leaders(all), func(b admin.Broker) bool { return !slices.Contains(v.r.PostForm["broker"], b.Name) })
	if v.OK() && (len(chosen) == 0 || len(chosen) < len(v.r.PostForm["broker"])) {
		v.fail(invalidf("Choose at least one broker, and only brokers that are registered."))
	}
	v.fail(requireMasters(chosen))
	return chosen
}

// requireMasters refuses a change that only some of the brokers could take.
func requireMasters(brokers []admin.Broker) error {
	for _, b := range admin.Leaders(brokers) {
		if b.ID != 0 {
			return refusef(http.StatusConflict, "The broker %s has no master. Nothing was changed.", b.Name)
		}
	}
	return nil
}

// A brokerEdit has the values of a form that differ from what a broker had at the preview.
type brokerEdit struct {
	broker string
	exists bool
	values url.Values
}

func (k *kind[T]) ask(v *visit) {
	name, isNew := v.required("name"), v.Field("new") != ""
	if err := k.valid(name); v.OK() && err != nil {
		v.fail(invalidf("%v", err))
	}
	if v.OK() {
		v.fail(k.may(v, k.defaults(name)))
	}
	var present []placed[T]
	if brokers := v.chosenMasters(); v.OK() {
		var err error
		present, err = k.readAll(v, brokers, name)
		v.fail(err)
	}
	var (
		cards    []settingsCard
		warnings []phrase.Phrase
		edits    []brokerEdit
	)
	for _, p := range present {
		to, err := k.entered(p.config, v.r.PostForm)
		v.fail(err)
		var from *T
		if p.exists {
			from = &p.config
		}
		if p.exists && isNew {
			v.fail(refusef(http.StatusConflict, "%s exists on %s already.", name, p.broker.Name))
		}
		if values := k.values(from, &to); v.OK() && len(values) > 0 {
			edit := brokerEdit{p.broker.Name, p.exists, url.Values{}}
			for _, value := range values {
				edit.values.Set(value.Name, value.Value)
			}
			cards, edits = withCard(cards, p.broker.Name, values), append(edits, edit)
			warnings = append(warnings, k.warnings(v, p.broker, from, to)...)
		}
	}
	if v.OK() && len(edits) == 0 {
		v.fail(invalidf("These are the present settings, so there is nothing to change."))
	}
	if !v.OK() {
		k.form(v)
		return
	}
	c := change{
		Question: phrase.Of("Change the settings of %s?", name), Button: phrase.Of("Change"), Back: k.page + "?name=" + url.QueryEscape(name),
		details: fmt.Sprint(edits), run: func(v *visit) (phrase.Phrase, error) { return k.apply(v, name, edits) },
	}
	if isNew {
		c.Question, c.Button, c.cancel = phrase.Of("Create %s?", name), phrase.Of("Create"), k.section
	}
	warnings = slices.CompactFunc(warnings, func(a, b phrase.Phrase) bool { return a.String() == b.String() })
	v.ask("ask settings", k.section, c, data{"Settings": cards, "Warnings": warnings})
}

// apply makes the edits on the brokers as they are now: since the preview a master may have
// changed, and so may the settings that the user has left alone.
func (k *kind[T]) apply(v *visit, name string, edits []brokerEdit) (done phrase.Phrase, err error) {
	brokers, err := v.admin.Brokers(v.ctx())
	if err != nil {
		return done, err
	}
	var saved []string
	err = admin.Each(edits, func(edit brokerEdit) error {
		i := slices.IndexFunc(brokers, func(b admin.Broker) bool { return b.Name == edit.broker && b.ID == 0 })
		if i < 0 {
			return phrase.Errorf("broker %s has no master and was left out", edit.broker)
		}
		written, err := k.applyAt(v, brokers[i], name, edit)
		if written {
			saved = append(saved, edit.broker)
		}
		return err
	})
	if len(saved) > 0 {
		done = phrase.Of("%s is saved on %s.", name, strings.Join(saved, ", "))
	}
	return done, err
}

func (k *kind[T]) applyAt(v *visit, b admin.Broker, name string, edit brokerEdit) (written bool, err error) {
	now, err := k.readAll(v, []admin.Broker{b}, name)
	if err != nil {
		return false, err
	}
	if now[0].exists != edit.exists {
		return false, refusef(http.StatusConflict, "%s was created or deleted on %s since the preview, and was left as it is.", name, b.Name)
	}
	to, err := k.entered(now[0].config, edit.values)
	if err == nil {
		err = k.write(v, b, now[0].config, to)
	}
	if err != nil {
		return false, err
	}
	// A broker of an earlier RocketMQ accepts the settings of a later one, and drops them.
	kept, _, err := k.read(v.admin, v.ctx(), b.Addr, name)
	if dropped := k.values(&kept, &to); err == nil && len(dropped) > 0 {
		err = phrase.Errorf("%s has not kept the setting “%s”; its version may lack it.", b.Name, dropped[0].Label)
	}
	return true, err
}
