package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/grant"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/human/yamltext"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
)

// A manifest is the file of apply. A field that is left out keeps the value that the broker has.
type manifest struct {
	Topics []entry[remoting.TopicConfig]
	Groups []entry[remoting.GroupConfig]
	Users  []wantedUser
}

type wantedUser struct {
	Name         string         `yaml:"name"`
	PasswordFile string         `yaml:"passwordFile"`
	Super        bool           `yaml:"super"`
	Policies     []wantedPolicy `yaml:"policies"`

	password string
}

type wantedPolicy struct {
	Resources []string `yaml:"resources"`
	Actions   []string `yaml:"actions"`
	Decision  string   `yaml:"decision"`
	SourceIPs []string `yaml:"sourceIps"`
}

var (
	userActions = []string{"All", "Pub", "Sub", "Create", "Update", "Delete", "Get", "List"}
	// resourceForm is the spelling in which servers list resources, so that the two can be compared.
	resourceForm = regexp.MustCompile(`^(\*|(Cluster|Namespace|Topic|Group):\S+)$`)
)

// maxManifestSize has room for some 50 000 topics. Parsed YAML takes many times its size in memory.
const maxManifestSize = 4 << 20

// readManifest reads a manifest and the passwords that it names. The name "-" is the standard input.
func (s *session) readManifest(ctx context.Context, name string, adapt func(*manifest)) (m manifest, err error) {
	var data []byte
	if name == "-" {
		name = "standard input"
		in := s.Input(ctx, "the file")
		defer in.Close()
		data, err = base.ReadAtMost(in, name, maxManifestSize)
		if err == nil && len(data) == 0 { // the command before it in a pipe has probably failed
			err = verbs.Usagef("the standard input is empty")
		}
	} else {
		data, err = vfs.ReadSmallFile(name, maxManifestSize)
	}
	if err != nil {
		return m, err
	}
	if m, err = parseManifest(name, data); err != nil {
		return m, verbs.Usagef("%v", err)
	}
	adapt(&m)
	for i := range m.Users {
		u := &m.Users[i]
		if u.password, err = settings.ReadValue(u.PasswordFile); err != nil {
			return m, fmt.Errorf("the password of user %s: %w", u.Name, err)
		}
	}
	return m, nil
}

func parseManifest(file string, data []byte) (manifest, error) {
	m, err := yamltext.Parse(data, func(text []byte) (manifest, error) { return manifestOf(file, text) })
	if _, lacksFile := errors.AsType[*yamltext.Error](err); lacksFile {
		err = fmt.Errorf("%s: %w", file, err)
	}
	return m, err
}

func manifestOf(file string, text []byte) (m manifest, err error) {
	root, err := parseYAML(file, text)
	if err != nil {
		return m, err
	}
	err = root.eachField([]string{"topics", "groups", "users"}, func(name string, list part) (err error) {
		switch name {
		case "topics":
			m.Topics, err = readEntries(catalog.TopicKind, list)
		case "groups":
			m.Groups, err = readEntries(catalog.GroupKind, list, "consumeModes")
		case "users":
			m.Users, err = readUsers(list)
		}
		return err
	})
	return m, err
}

// named returns an item of a list with a path such as `topic "Orders"`. An item without a name keeps its path.
func named(kind string, item part) part {
	_ = item.eachField(nil, func(field string, value part) error { // the caller's own reading reports errors
		if field == "name" {
			item.path = fmt.Sprintf("%s %q: ", kind, value.Value)
		}
		return nil
	})
	return item
}

func readUsers(list part) (users []wantedUser, err error) {
	seen := make(map[string]bool)
	err = list.eachItem(func(item part) error {
		var u wantedUser
		item = named("user", item)
		if err := item.read(&u); err != nil {
			return err
		}
		if seen[u.Name] {
			return item.errorf("it is listed twice")
		}
		seen[u.Name], users = true, append(users, u)
		return item.wrap(u.check())
	})
	return users, err
}

// checkBrokers rejects an entry for a broker that is not among all masters of the cluster.
func checkBrokers[T catalog.Config](entries []entry[T], masters []admin.Broker) error {
	for _, e := range entries {
		for _, name := range e.brokers {
			if !slices.ContainsFunc(masters, func(b admin.Broker) bool { return b.Name == name }) {
				return e.at.wrap(admin.NotFoundf("brokers: broker %s has not registered", name))
			}
		}
	}
	return nil
}

func (u wantedUser) check() error {
	if u.Name == "" || u.PasswordFile == "" {
		return errors.New("a user needs a name and a passwordFile")
	}
	var resources []string
	for _, p := range u.Policies {
		switch {
		case len(p.Resources) == 0 || len(p.Actions) == 0:
			return errors.New("a policy needs resources and actions")
		case slices.ContainsFunc(p.Actions, func(a string) bool { return !slices.Contains(userActions, a) }):
			return fmt.Errorf("actions must be among %s", strings.Join(userActions, ", "))
		case !slices.Contains([]string{"", "Allow", "Deny"}, p.Decision):
			return errors.New("decision must be Allow or Deny")
		}
		for _, r := range p.Resources {
			if !resourceForm.MatchString(r) {
				return fmt.Errorf("resource %q is not of the form Topic:Orders, Group:bill*, Cluster:* or *", r)
			}
			if slices.Contains(resources, r) {
				return fmt.Errorf("resource %s is in two policies, and a server keeps one entry for each: join them", r)
			}
			resources = append(resources, r)
		}
	}
	return admin.Each(u.entries(), func(e access.EntryInfo) error { return cmp.Or(e.Check(), grant.CheckBinds(u.info(), e)) })
}

// info returns the user as servers take it.
func (u wantedUser) info() access.UserInfo {
	if u.Super {
		return access.UserInfo{Name: u.Name, Password: u.password, Type: "Super"}
	}
	return access.UserInfo{Name: u.Name, Password: u.password, Type: "Normal"}
}

// entries returns the user's policies as servers take them.
func (u wantedUser) entries() (entries []access.EntryInfo) {
	for _, p := range u.Policies {
		for _, r := range p.Resources {
			entries = append(entries, access.EntryInfo{Resource: r, Actions: p.Actions, Decision: cmp.Or(p.Decision, "Allow"), SourceIPs: p.SourceIPs})
		}
	}
	return entries
}
