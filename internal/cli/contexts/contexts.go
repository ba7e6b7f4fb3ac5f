// Package contexts keeps the named contexts of the command line: for each cluster its name
// servers, credentials and TLS. They are in one YAML file that only its owner can read.
//
// A change replaces the file whole, under a lock on a file beside it. Readers therefore need no
// lock, and of two commands that change the file at once neither loses its change.
package contexts

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/human/yamltext"
)

// A Context says how to reach one cluster. The names of its files are absolute.
type Context struct {
	NameServers string `yaml:"namesrv" json:"namesrv"`

	AccessKey       string `yaml:"accessKey,omitempty" json:"accessKey,omitempty"`
	SecretKey       string `yaml:"secretKey,omitempty" json:"-"`
	CredentialsFile string `yaml:"credentials,omitempty" json:"credentials,omitempty"`

	TLS             bool   `yaml:"tls,omitempty" json:"tls"`
	CA              string `yaml:"tlsCa,omitempty" json:"tlsCa,omitempty"`
	SkipVerify      bool   `yaml:"tlsSkipVerify,omitempty" json:"tlsSkipVerify,omitempty"`
	AnyName         bool   `yaml:"tlsAnyName,omitempty" json:"tlsAnyName,omitempty"`
	Cert            string `yaml:"tlsCert,omitempty" json:"tlsCert,omitempty"`
	Key             string `yaml:"tlsKey,omitempty" json:"tlsKey,omitempty"`
	KeyPasswordFile string `yaml:"tlsKeyPasswordFile,omitempty" json:"tlsKeyPasswordFile,omitempty"`
}

// A Set is the content of the file.
type Set struct {
	Current  string             `yaml:"current,omitempty"` // "": commands use no context unless they name one
	Contexts map[string]Context `yaml:"contexts"`
}

// ErrUnknown matches the error for a context that does not exist.
var ErrUnknown = errors.New("no such context")

// Names returns the names of the contexts in order.
func (s *Set) Names() []string { return slices.Sorted(maps.Keys(s.Contexts)) }

// Get returns a context.
func (s *Set) Get(name string) (Context, error) {
	c, ok := s.Contexts[name]
	switch {
	case ok:
		return c, nil
	case len(s.Contexts) == 0:
		return c, fmt.Errorf("%w: %q; \"gantry context add\" makes one", ErrUnknown, name)
	}
	return c, fmt.Errorf("%w: %q; there are: %s", ErrUnknown, name, strings.Join(s.Names(), ", "))
}

func isValidName(name string) bool {
	isOther := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsNumber(r) && !strings.ContainsRune("_.@:-", r)
	}
	return name != "" && utf8.RuneCountInString(name) <= 64 && strings.IndexAny(name, "_.@:-") != 0 && !strings.ContainsFunc(name, isOther)
}

// CheckName returns an error unless name can be that of a context.
func CheckName(name string) error {
	if !isValidName(name) {
		return fmt.Errorf("%q is not a valid name for a context: it has up to 64 letters, digits and _.@:- and begins with a letter or digit", name)
	}
	return nil
}

func (c *Context) check() error {
	switch {
	case strings.Trim(c.NameServers, "; \t") == "": // its credentials would go to the default name server
		return errors.New("it has no namesrv")
	case (c.AccessKey == "") != (c.SecretKey == ""):
		return errors.New("accessKey and secretKey go together")
	case c.AccessKey != "" && c.CredentialsFile != "":
		return errors.New("credentials does not go with accessKey")
	}
	return nil
}

var lineOfError = regexp.MustCompile(`line \d+`)

// parse reads the file. It rejects an unknown key: a misspelt tls would send in the clear.
func parse(data []byte) (Set, error) { return yamltext.Parse(data, parseText) }

func parseText(text []byte) (s Set, err error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(&s); err != nil && err != io.EOF {
		// The decoder's own text quotes values, which may be secrets.
		if line := lineOfError.FindString(err.Error()); line != "" {
			return Set{}, fmt.Errorf("%s: wrong YAML, a value of the wrong type, or an unknown or repeated key", line)
		}
		return Set{}, errors.New("it is not YAML")
	}
	var more any
	if err := d.Decode(&more); err != io.EOF && (err != nil || more != nil) {
		return Set{}, errors.New(`it has a second document; remove the line "---"`)
	}
	return s, s.check()
}

func (s *Set) check() error {
	for _, name := range s.Names() {
		if err := CheckName(name); err != nil {
			return err
		}
		if err := new(s.Contexts[name]).check(); err != nil {
			return fmt.Errorf("context %s: %w", name, err)
		}
	}
	return nil
}
