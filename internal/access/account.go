package access

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Account is an entry of plain_acl.yml (upstream: PlainAccessConfig).
type Account struct {
	AccessKey          string   `json:"accessKey" yaml:"accessKey"`
	SecretKey          string   `json:"secretKey,omitempty" yaml:"secretKey"`
	WhiteRemoteAddress string   `json:"whiteRemoteAddress,omitempty" yaml:"whiteRemoteAddress,omitempty"`
	Admin              flag     `json:"admin" yaml:"admin"`
	DefaultTopicPerm   string   `json:"defaultTopicPerm,omitempty" yaml:"defaultTopicPerm,omitempty"`
	DefaultGroupPerm   string   `json:"defaultGroupPerm,omitempty" yaml:"defaultGroupPerm,omitempty"`
	TopicPerms         []string `json:"topicPerms,omitzero" yaml:"topicPerms,omitempty"`
	GroupPerms         []string `json:"groupPerms,omitzero" yaml:"groupPerms,omitempty"`

	Unknown map[string]any `json:"-" yaml:",inline"` // kept when the file is rewritten
}

// permWords are the permissions of ACL 1.0. In a file, any other word means DENY.
var permWords = map[string]Action{"DENY": 0, "PUB": Pub, "SUB": Sub, "PUB|SUB": Pub | Sub, "SUB|PUB": Pub | Sub}

// A grant is one permission of an account, for a name or as the default.
type grant struct {
	resource resource
	actions  Action
	text     string // as written
	known    bool   // the word is one of permWords
}

// grants returns the listed permissions, then the defaults that are given.
func (a *Account) grants() ([]grant, error) {
	var grants []grant
	add := func(r resource, word, text string) {
		actions, known := permWords[strings.TrimSpace(word)]
		grants = append(grants, grant{r, actions, text, known})
	}
	for _, list := range []struct {
		need    func(string, Action) Need
		entries []string
	}{{Topic, a.TopicPerms}, {Group, a.GroupPerms}} {
		for _, text := range list.entries {
			name, word, _ := strings.Cut(text, "=")
			if strings.Count(text, "=") != 1 || isBlank(name) || isBlank(word) {
				return nil, fmt.Errorf("the permission %q is not of the form NAME=PUB|SUB", shorten(text))
			}
			n := list.need(strings.TrimSpace(name), 0)
			add(resource{n.name, literal, n.kind}, word, text)
		}
	}
	if a.DefaultTopicPerm != "" {
		add(resource{"", anyName, topicKind}, a.DefaultTopicPerm, "defaultTopicPerm="+a.DefaultTopicPerm)
	}
	if a.DefaultGroupPerm != "" {
		add(resource{"", anyName, groupKind}, a.DefaultGroupPerm, "defaultGroupPerm="+a.DefaultGroupPerm)
	}
	return grants, nil
}

// compile validates an account. unknown lists the permissions with an unknown word.
func (a *Account) compile() (p *principal, unknown []string, err error) {
	const minKey = 7 // Java characters
	if min(len(utf16.Encode([]rune(a.AccessKey))), len(utf16.Encode([]rune(a.SecretKey)))) < minKey {
		return nil, nil, errors.New("accessKey and secretKey cannot be null and must be longer than 6 characters")
	}
	if strings.ContainsRune(a.AccessKey+a.SecretKey, utf8.RuneError) {
		return nil, nil, errors.New("accessKey or secretKey has bytes that are not UTF-8: save the file as UTF-8")
	}
	if isVariable(a.SecretKey) {
		return nil, nil, errors.New("secretKey is a variable, and this file has none: write the secret itself")
	}
	p = &principal{name: a.AccessKey, secret: a.SecretKey, admin: bool(a.Admin)}
	if p.white, err = parseAddresses(a.WhiteRemoteAddress); err != nil {
		return nil, nil, fmt.Errorf("whiteRemoteAddress: %w", err)
	}
	grants, err := a.grants()
	if err != nil {
		return nil, nil, err
	}
	perms := make(permissions)
	for _, g := range grants {
		if perms[g.resource] = g.actions; !g.known {
			unknown = append(unknown, shorten(g.text))
		}
	}
	if !p.admin || len(a.TopicPerms)+len(a.GroupPerms) > 0 { // a list binds an administrator too
		p.rights = perms
	}
	return p, unknown, nil
}

// permissions are the rights of an account.
type permissions map[resource]Action

func (p permissions) refusal(who *principal, n Need, _ netip.Addr) string {
	wanted := n.actions & (Pub | Sub)
	switch {
	case n.kind == topicKind && n.name == traceTopic && wanted&Pub != 0:
		return ""
	case wanted != 0 && n.kind != clusterKind:
	case who.admin:
		return ""
	case n.actions&(Get|List) != 0 && n.kind != clusterKind:
		wanted = Pub | Sub
	default:
		return needAdmin(n.code, who.name)
	}
	has, listed := p[resource{n.name, literal, n.kind}]
	if !listed && (!n.explicit || who.admin) {
		has = p[resource{"", anyName, n.kind}]
	}
	if has&wanted != 0 {
		return ""
	}
	return fmt.Sprintf("No default permission for %s:%s", strings.ToLower(kindNames[n.kind]), n.shownName())
}

func (p permissions) denies(n Need, _ netip.Addr) bool {
	has, listed := p[resource{n.name, literal, n.kind}]
	return listed && has&n.actions == 0
}

func (p permissions) deniesSomeTopic(netip.Addr) bool {
	for r, has := range p {
		if r.Kind == topicKind && r.Pattern == literal && has&Sub == 0 {
			return true
		}
	}
	return false
}

func (p permissions) names(n Need, _ netip.Addr) bool {
	_, listed := p[resource{n.name, literal, n.kind}]
	return listed
}
