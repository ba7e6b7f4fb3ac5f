package console

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// This file decides what a user is shown: the buttons that the user may press, and the topics and
// groups that the user may know.

// A changeRight is what a page that leads to a change asks of its user.
type changeRight struct {
	// subjects are the parameters that name what is changed.
	subjects []string
	// requests stand for the change when rights are checked. They get a name for each subject.
	requests func(names ...string) []*remoting.Command
	// known has names to try for a form in which the user has yet to type the subject.
	known func(*visit) []string
}

func oneRequest(request func(name string) *remoting.Command) func(...string) []*remoting.Command {
	return func(names ...string) []*remoting.Command { return []*remoting.Command{request(names[0])} }
}

func ofCluster(code int32) changeRight {
	return changeRight{requests: func(...string) []*remoting.Command { return []*remoting.Command{remoting.NewRequest(code, nil)} }}
}

func sendRequest(topic string) *remoting.Command {
	return remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{Topic: topic})
}

func deleteTopicRequest(topic string) *remoting.Command {
	return remoting.NewRequest(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: topic})
}

// changeRights has the rights by the name of the page.
var changeRights = map[string]changeRight{
	"send":           {[]string{"topic"}, oneRequest(sendRequest), (*visit).knownTopicNames},
	"topic-settings": {[]string{"name"}, oneRequest(topicKind.request), (*visit).knownTopicNames},
	"group-settings": {[]string{"name"}, func(names ...string) []*remoting.Command {
		return []*remoting.Command{groupKind.request(names[0]), remoting.NewRequest(remoting.ReqGetAllSubscriptionGroupConfig, nil)} // to read them first
	}, (*visit).knownGroupNames},
	"delete-topic": {subjects: []string{"name"}, requests: oneRequest(deleteTopicRequest)},
	"delete-group": {subjects: []string{"name"}, requests: func(names ...string) []*remoting.Command {
		ofGroup := remoting.NewRequest(remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: names[0]})
		return []*remoting.Command{ofGroup, deleteTopicRequest(metadata.DLQTopic(names[0]))}
	}},
	"reset": {subjects: []string{"group", "topic"}, requests: func(names ...string) []*remoting.Command {
		return []*remoting.Command{resetRequest(names[0], names[1])}
	}},
	"resend": {subjects: []string{"group"}, requests: oneRequest(func(group string) *remoting.Command {
		return sendRequest(metadata.RetryTopic(group))
	})},
	"purge-dead-letters": {subjects: []string{"group"}, requests: oneRequest(func(group string) *remoting.Command {
		return deleteTopicRequest(metadata.DLQTopic(group))
	})},
	"broker-setting": ofCluster(remoting.ReqUpdateBrokerConfig),
	"switch":         ofCluster(remoting.ReqElectMaster),
	"user-settings":  ofCluster(access.ReqUpdateUser),
}

// anyName stands for the names that only a wildcard matches.
const anyName = "-"

// May reports whether a page offers the change of another page, for the names of its subjects. With the
// name "" it asks whether the user may make that change for some name.
func (v *visit) May(page string, names ...string) bool {
	right := changeRights[page]
	allows := func(names ...string) bool {
		return !slices.ContainsFunc(right.requests(names...), func(req *remoting.Command) bool { return !v.user.permits(req) })
	}
	switch {
	case v.c.opts.ReadOnly:
		return false
	case right.known != nil && names[0] == "":
		return allows(anyName) || slices.ContainsFunc(right.known(v), func(name string) bool { return allows(name) })
	}
	return allows(names...)
}

// checkRight rejects the form and the preview of a change like the change. The page itself reports a missing parameter.
func (v *visit) checkRight() error {
	right, ok := changeRights[strings.TrimPrefix(v.r.URL.Path, "/")]
	names := admin.Map(right.subjects, v.Field)
	if !ok || slices.Contains(names, "") {
		return nil
	}
	return cmp.Or(admin.Map(right.requests(names...), v.user.check)...)
}

// MaySeek reports whether the user may seek a group in some topic.
func (v *visit) MaySeek(group string) bool {
	allows := func(topic string) bool { return v.May("reset", group, topic) }
	return allows(anyName) || slices.ContainsFunc(v.knownTopicNames(), allows)
}

// MayList is mayList for templates.
func (v *visit) MayList() bool { return v.mayList() }

// MayReadLetters reports whether the user may read the dead letters of a group.
func (v *visit) MayReadLetters(group string) bool {
	return v.user.allows(remoting.ReqQueryMessage, &remoting.QueryMessageRequest{Topic: metadata.DLQTopic(group)})
}

// listFor returns a list that only a user with rights to the cluster may ask for. For another user it is
// read with the server's own credentials, and has only the items that the user may know.
func listFor[T any](v *visit, list func(*admin.Admin) ([]T, error), mayKnow func(T) bool) ([]T, error) {
	if v.mayList() {
		return list(v.admin)
	}
	own, err := client.New(v.c.opts.Client)
	if err != nil {
		return nil, err
	}
	defer own.Close()
	all, err := list(admin.New(own))
	return slices.DeleteFunc(all, func(item T) bool { return !mayKnow(item) }), err
}

func (v *visit) knownTopics() ([]admin.Topic, error) {
	return listFor(v,
		func(a *admin.Admin) ([]admin.Topic, error) { return a.Topics(v.ctx()) },
		func(t admin.Topic) bool { return v.user.mayKnowTopic(t.Name) })
}

func (v *visit) knownTopicNames() []string {
	topics, _ := v.knownTopics() // the callers work without them
	return admin.Map(slices.DeleteFunc(topics, isInternal), func(t admin.Topic) string { return t.Name })
}

// groupSummaries returns the groups that the user may know, with their lag in the topics that the user may know.
func (v *visit) groupSummaries() ([]lags.GroupSummary, error) {
	groups, err := listFor(v,
		func(a *admin.Admin) ([]lags.GroupSummary, error) {
			return lags.GroupSummaries(v.ctx(), a, v.sortsBy("", "oldestWaitsMs"))
		},
		func(g lags.GroupSummary) bool { return v.user.mayKnowGroup(g.Name) })
	if v.mayList() || admin.Failed(err) {
		return groups, err
	}
	groups, ownErr := admin.Gather(groups, func(g lags.GroupSummary) ([]lags.GroupSummary, error) {
		if !slices.ContainsFunc(g.Topics, func(topic string) bool { return !v.user.mayKnowTopic(topic) }) {
			return []lags.GroupSummary{g}, nil
		}
		visible, err := lags.OfGroup(v.ctx(), v.admin, g.Name, "")
		if admin.Failed(err) {
			return nil, err
		}
		return []lags.GroupSummary{visible.Summary()}, err
	})
	return groups, errors.Join(err, ownErr)
}

func (v *visit) knownGroupNames() []string {
	groups, _ := v.groupSummaries() // the callers work without them
	return admin.Map(groups, func(g lags.GroupSummary) string { return g.Name })
}

// A notPermitted is the error for a request that the console does not send for its user.
type notPermitted struct{ error }

func (e notPermitted) Unwrap() error { return e.error }

// refusalsIn returns the texts of all notPermitted errors within err.
func refusalsIn(err error) (texts []string) {
	switch e := err.(type) {
	case notPermitted:
		return []string{e.Error()}
	case interface{ Unwrap() error }:
		return refusalsIn(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			texts = append(texts, refusalsIn(part)...)
		}
	}
	return texts
}
