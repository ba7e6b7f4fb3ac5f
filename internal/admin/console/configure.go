package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

// A kind is topics or groups, whose configuration T is shown, created and changed in the same way.
type kind[T catalog.Config] struct {
	*catalog.Kind[T]
	section  string // the page of all; that of one is named Noun
	newTitle phrase.Phrase
	// request stands for the writing of a configuration when the user's rights are checked.
	request func(name string) *remoting.Command
}

var topicKind = &kind[remoting.TopicConfig]{catalog.TopicKind, "topics", phrase.Of("New topic"), func(name string) *remoting.Command {
	return remoting.NewRequest(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{Topic: name})
}}

var groupKind = &kind[remoting.GroupConfig]{catalog.GroupKind, "groups", phrase.Of("New group"), func(name string) *remoting.Command {
	req := remoting.NewRequest(remoting.ReqUpdateAndCreateSubscriptionGroup, nil)
	req.Body = remoting.EncodeBody(new(remoting.NewGroupConfig(name)))
	return req
}}

// existing returns the configuration of each broker that has the name.
func (k *kind[T]) existing(v *visit, brokers []admin.Broker, name string) []catalog.Copy[T] {
	all, err := k.CopiesAt(v.ctx(), v.admin, brokers, name)
	v.note(err)
	return catalog.Existing(all)
}

func (k *kind[T]) cardsOf(copies []catalog.Copy[T]) (cards []settingsCard) {
	for _, c := range copies {
		cards = withCard(cards, c.Broker.Name, k.values(nil, &c.Config))
	}
	return cards
}

// The prefixes of a form's hidden fields. They have the part of each setting that the user has
// not asked for, and that is therefore not sent.
const (
	// shownPrefix is for brokers that have the name. The form shows one broker's copy at one time,
	// so a value that the user has left alone would undo what is different elsewhere or later.
	shownPrefix = "shown_"
	// dormantPrefix is for brokers that lack the name, which get all the rest of the form.
	dormantPrefix = "dormant_"
)

type formField struct {
	Name, Value string
	Word        string // in the commands
	Label, Hint phrase.Phrase
	Choices     []choice
	Hidden      []pair
}

// formFields returns the fields for a configuration, or after a mistake the fields as they were posted.
func (k *kind[T]) formFields(v *visit, config T) (fields []formField) {
	posted := func(name, otherwise string) pair {
		if v.r.PostForm.Has(name) {
			return pair{name, v.Field(name)}
		}
		return pair{name, otherwise}
	}
	field := func(name, text string, label, hint phrase.Phrase) formField {
		shown := posted(shownPrefix+name, text)
		return formField{Name: name, Value: posted(name, shown.Value).Value, Label: label, Hint: hint, Hidden: []pair{shown}}
	}
	for _, p := range k.fields() {
		text := p.Text(config)
		f := field(fieldName(p), text, p.Label, p.Help)
		f.Word = p.Word
		if text != p.Text(k.Portable(config)) || v.r.PostForm.Has(dormantPrefix+f.Name) {
			f.Hidden = append(f.Hidden, posted(dormantPrefix+f.Name, text))
		}
		texts := p.Choices
		for _, own := range []string{f.Hidden[0].Value, f.Value} {
			if texts != nil && !slices.Contains(texts, own) {
				texts = append(slices.Clip(texts), own)
			}
		}
		f.Choices = admin.Map(texts, func(text string) choice { return choice{text, catalog.Translatable(text)} })
		fields = append(fields, f)
	}
	return append(fields, field(attributesField, k.otherAttributes(config), attributesLabel, phrase.Of("NAME=VALUE, separated by commas")))
}

type brokerChoice struct {
	admin.Broker
	Chosen, Lacks, Differs, Vanished bool
}

// reach returns that of a change of a name in the clusters of some brokers.
func (k *kind[T]) reach(brokers []admin.Broker, name string) admin.Reach {
	if k.Noun == "topic" {
		return admin.Reach{Brokers: brokers, Topic: name}
	}
	return admin.Reach{Brokers: brokers}
}

// form shows the settings of the parameter "name" for a change, or without it the defaults for a
// new one. They are those on the broker of the parameter "from", or on the first that has them.
func (k *kind[T]) form(v *visit) {
	name := v.Field("name")
	isNew := name == "" || v.Field("new") != ""
	brokers, err := v.admin.Brokers(v.ctx())
	v.need(err)
	brokers = admin.Leaders(brokers)
	var present []catalog.Copy[T]
	shown, title := catalog.Copy[T]{Config: k.Initial(name)}, k.newTitle
	home := brokers[:min(len(brokers), 1)] // brokers of the clusters that the form is for
	if !isNew {
		present, err = k.CopiesAt(v.ctx(), v.admin, brokers, name)
		present = catalog.Existing(present)
		if !v.note(err) || len(present) == 0 {
			v.fail(cmp.Or(err, admin.NotFoundf("no broker has %q", name)))
			return
		}
		i := slices.IndexFunc(present, func(c catalog.Copy[T]) bool { return c.Broker.Name == v.Field("from") })
		shown, title, home = present[max(i, 0)], phrase.Of("Settings of %s", name), catalog.BrokersOf(present)
	}
	var draining []string
	if isNew && k.Noun == "topic" {
		draining = drain.Among(v.ctx(), drain.EnvOf(v.admin), brokers)
	}
	var choices []brokerChoice
	for _, b := range brokers {
		i := slices.IndexFunc(present, func(c catalog.Copy[T]) bool { return c.Broker == b })
		has := i >= 0
		choices = append(choices, brokerChoice{
			Broker: b, Chosen: (has || isNew && b.Cluster == brokers[0].Cluster) && !slices.Contains(draining, b.Name),
			Lacks: !has && !isNew, Differs: has && k.values(&shown.Config, &present[i].Config) != nil,
		})
	}
	// A broker that has vanished is chosen too. So the change is rejected unless the user leaves it out.
	reach := k.reach(home, name)
	reach.Named = isNew && k.Noun == "topic"        // as for the command, a new topic need not be on every broker
	vanished, _ := v.admin.Vanished(v.ctx(), reach) // Brokers has reported a name server that fails
	for _, b := range vanished {
		choices = append(choices, brokerChoice{Broker: admin.Broker{Cluster: b.Cluster, Name: b.Name}, Chosen: true, Vanished: true})
	}
	for i := range choices {
		if v.Posted() {
			choices[i].Chosen = slices.Contains(v.r.PostForm["broker"], choices[i].Name)
		}
	}
	v.render("configure", k.section, title, data{
		"action": k.Noun + "-settings", "new": isNew, "from": shown.Broker.Name, "fields": k.formFields(v, shown.Config), "brokers": choices,
	})
}

// entered returns what a form asks of a copy. It leaves the settings that the form lacks, and those
// that it has unchanged from its hidden fields. A field may also have the name of the command's flag.
func (k *kind[T]) entered(c catalog.Copy[T], form url.Values) (w catalog.Wanted[T], err error) {
	prefix := dormantPrefix
	if c.Exists {
		prefix = shownPrefix
	}
	// changed returns the text of a field before and after. present is what the copy has.
	changed := func(name, present string) (before, text string, ok bool) {
		before, text = present, strings.TrimSpace(form.Get(name))
		if form.Has(prefix + name) {
			before = strings.TrimSpace(form.Get(prefix + name))
		}
		return before, text, form.Has(name) && text != before
	}
	listed := k.withShownAttributes(c, form)
	for _, p := range k.fields() {
		present := p.Text(c.Config)
		if p.Text(listed) != present { // the list implies a value, as keep.unread.topics does, so the field must be sent
			present = ""
		}
		for _, name := range slices.Compact([]string{fieldName(p), p.Word}) {
			before, text, ok := changed(name, present)
			isFromJSON := before == p.Text(c.Config) && text == p.Stored(c.Config) // which has the stored forms
			text = cmp.Or(text, p.Empty)
			stored, err := p.Parse(text)
			if isRespelt := err == nil && p.Show(stored) == before; !ok || isRespelt || isFromJSON {
				continue
			}
			if err := w.Set(p, text); err != nil {
				return w, invalidf("%s: %v.", p.Label, err)
			}
		}
	}
	if before, text, ok := changed(attributesField, k.scriptAttributes(c.Config)); ok {
		if err := wantAttributes(&w, before, text); err != nil {
			return w, invalidf("%s: %v.", attributesLabel, err)
		}
	}
	return w, nil
}

// withShownAttributes returns what a copy that does not exist would be with the list of attributes that the form has shown.
func (k *kind[T]) withShownAttributes(c catalog.Copy[T], form url.Values) T {
	var w catalog.Wanted[T]
	if !c.Exists && wantAttributes(&w, "", form.Get(shownPrefix+attributesField)) == nil {
		if steps, err := k.Steps([]catalog.Copy[T]{c}, w.Apply); err == nil { // edits reports a list that is rejected
			return steps[0].After
		}
	}
	return c.Config
}

// edits returns the Edit that a form has for each broker, by its name. It leaves out the brokers where
// nothing would change. With the field "like", a new copy gets the settings of that broker.
func (k *kind[T]) edits(v *visit, name string, copies []catalog.Copy[T]) (map[string]catalog.Edit[T], error) {
	model, err := k.model(v, name)
	if err != nil {
		return nil, err
	}
	edits, isNew := make(map[string]catalog.Edit[T]), len(catalog.Existing(copies)) == 0
	for _, c := range copies {
		if c.Exists && v.Field("new") != "" {
			return nil, refusef(http.StatusConflict, "%s exists on %s already.", name, c.Broker.Name)
		}
		start, isLikeModel := c, model != nil && !c.Exists
		if isLikeModel { // a field may ask for the default where the model has another value
			start.Config = k.Portable(*model)
		} else if isNew {
			start.Config = k.Initial(name)
		}
		w, err := k.entered(start, v.r.PostForm)
		if err != nil {
			return nil, err
		}
		edit := catalog.Edit[T](w.Apply)
		if isLikeModel {
			edit = w.Like(*model)
		} else if isNew {
			edit = w.Creating(nil)
		}
		steps, err := k.Steps([]catalog.Copy[T]{c}, edit)
		if err != nil {
			return nil, invalidf("%v", err)
		}
		if len(k.changesOf(steps[0])) > 0 {
			edits[c.Broker.Name] = edit
		}
	}
	if len(edits) == 0 {
		return nil, invalidf("These are the present settings, so there is nothing to change.")
	}
	return edits, nil
}

func (k *kind[T]) changesOf(s catalog.Revision[T]) []settingValue {
	if !s.Exists {
		return k.values(nil, &s.After)
	}
	return k.values(&s.Config, &s.After)
}

// model returns the settings on the broker of the field "like", or nil without that field.
func (k *kind[T]) model(v *visit, name string) (*T, error) {
	broker := v.Field("like")
	if broker == "" {
		return nil, nil
	}
	all, err := v.admin.Brokers(v.ctx())
	if err != nil {
		return nil, err
	}
	model, err := k.CopiesAt(v.ctx(), v.admin, slices.DeleteFunc(admin.Leaders(all), func(b admin.Broker) bool { return b.Name != broker }), name)
	if len(model) == 0 || !model[0].Exists {
		return nil, cmp.Or(err, admin.NotFoundf("broker %s does not have %q", broker, name))
	}
	return &model[0].Config, nil
}

// copiesOn returns what the masters with some names have. It fails if one of them is missing.
func (k *kind[T]) copiesOn(v *visit, names []string, name string) ([]catalog.Copy[T], error) {
	all, err := v.admin.Brokers(v.ctx())
	if err != nil {
		return nil, err
	}
	chosen := slices.DeleteFunc(admin.Leaders(all), func(b admin.Broker) bool { return !slices.Contains(names, b.Name) })
	reach := admin.Reach{Brokers: chosen, Named: len(chosen) == len(names)}
	if err := v.admin.RequireAll(v.ctx(), reach); err != nil {
		return nil, err
	}
	if len(chosen) == 0 || !reach.Named {
		return nil, invalidf("Choose at least one broker, and only brokers that are registered.")
	}
	return k.CopiesAt(v.ctx(), v.admin, chosen, name)
}

// plan returns what edits would do to those of the copies that they are for.
func (k *kind[T]) plan(v *visit, copies []catalog.Copy[T], edits map[string]catalog.Edit[T]) (catalog.Plan[T], error) {
	copies = slices.DeleteFunc(copies, func(c catalog.Copy[T]) bool { return edits[c.Broker.Name] == nil })
	plan, err := k.Plan(v.ctx(), v.admin, copies, func(c catalog.Copy[T]) (T, error) { return edits[c.Broker.Name](c) })
	if err != nil {
		return plan, invalidf("%v", err)
	}
	return plan, nil
}

// preview returns the edits of the posted form, and what they would do.
func (k *kind[T]) preview(v *visit, name string) (edits map[string]catalog.Edit[T], plan catalog.Plan[T], err error) {
	if err := k.Valid(name); err != nil {
		return nil, plan, invalidf("%v", err)
	}
	copies, err := k.copiesOn(v, v.r.PostForm["broker"], name)
	if err == nil {
		edits, err = k.edits(v, name, copies)
	}
	if err == nil {
		plan, err = k.plan(v, copies, edits)
	}
	return edits, plan, err
}

func (k *kind[T]) ask(v *visit) {
	name := v.required("name")
	if !v.OK() {
		k.form(v)
		return
	}
	edits, plan, err := k.preview(v, name)
	if !v.needAll(err) {
		k.form(v)
		return
	}
	var cards []settingsCard
	var details []string
	for _, s := range plan.Steps {
		cards = withCard(cards, s.Broker.Name, k.changesOf(s))
		details = append(details, fmt.Sprint(s.Broker.Name, catalog.Differences(s.Config, s.After)))
	}
	c := change{
		Question: phrase.Of("Change the settings of %s?", name), Button: phrase.Of("Change"), Back: k.Noun + "?name=" + url.QueryEscape(name),
		details: strings.Join(details, " "), run: func(v *visit) (phrase.Phrase, error) { return k.apply(v, name, edits, plan) },
	}
	if v.Field("new") != "" {
		c.Question, c.Button, c.cancel = phrase.Of("Create %s?", name), phrase.Of("Create"), k.section
	}
	v.ask("ask settings", k.section, c, data{"Settings": cards, "Warnings": append(warningsOf(plan.Stakes), plan.Notes...)})
}

// warningsOf returns the words with which a command rejects the same change.
func warningsOf(stakes harms.Stakes) []phrase.Phrase { return admin.Map(stakes, harms.Stake.Phrase) }

// apply makes the edits on the brokers as they are now: since the preview a master may have
// changed, and so may the settings that the user has left alone. It does no harm that the preview has not named.
func (k *kind[T]) apply(v *visit, name string, edits map[string]catalog.Edit[T], previewed catalog.Plan[T]) (done phrase.Phrase, err error) {
	copies, err := k.copiesOn(v, slices.Collect(maps.Keys(edits)), name)
	if err != nil {
		return done, err
	}
	for _, c := range copies {
		if slices.ContainsFunc(previewed.Steps, func(s catalog.Revision[T]) bool { return s.Broker.Name == c.Broker.Name && s.Exists != c.Exists }) {
			return done, refusef(http.StatusConflict, "%s was created or deleted on %s since the preview, and was left as it is.", name, c.Broker.Name)
		}
	}
	plan, err := k.plan(v, copies, edits)
	if err != nil {
		return done, err
	}
	if err := checkWarned(previewed.Stakes, plan.Stakes); err != nil {
		return done, err
	}
	steps, err := k.CarryOut(v.ctx(), v.admin, plan.Steps)
	saved := admin.Map(steps, func(s catalog.Revision[T]) string { return s.Broker.Name })
	if len(saved) > 0 {
		done = phrase.Of("%s is saved on %s.", name, strings.Join(saved, ", "))
	}
	return done, err
}
