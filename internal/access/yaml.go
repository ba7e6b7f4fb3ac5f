package access

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/human/yamltext"
	"github.com/gantrymq/gantry/internal/vfs"
)

// maxFileSize bounds each file that this package reads or writes.
const maxFileSize = 64 << 20

// decodeYAML reads a file of one document.
func decodeYAML[T any](data []byte) (T, error) {
	return yamltext.Parse(data, func(text []byte) (v T, err error) {
		err = decodeText(text, &v)
		return v, err
	})
}

func decodeText(text []byte, v any) error {
	// Comments may be in any encoding; Account.compile rejects replaced bytes in keys.
	text = bytes.ToValidUTF8(text, []byte("\uFFFD"))
	d := yaml.NewDecoder(bytes.NewReader(trailingBlanks.ReplaceAll(text, []byte("$1"))))
	err := d.Decode(v)
	for err == nil {
		var more any
		if err = d.Decode(&more); more != nil {
			return errors.New("a second document begins at a line ---: join the two")
		}
	}
	if err == io.EOF {
		return nil
	}
	return withoutValues(err)
}

var (
	trailingBlanks = regexp.MustCompile(`[ \t]+([\r\n]|$)`) // YAML refuses a line that is only a tab
	syntaxError    = regexp.MustCompile(`^yaml: (line \d+: )?(did not|could not|found|mapping|block|control)`)
)

// withoutValues rewords the errors of the YAML decoder that quote the file.
func withoutValues(err error) error {
	if e, ok := errors.AsType[*yaml.TypeError](err); ok {
		line, problem, _ := strings.Cut(e.Errors[0], ": ")
		return fmt.Errorf("%s: %s", line, adviceOn(problem))
	}
	if line, ok := strings.CutSuffix(err.Error(), "found character that cannot start any token"); ok {
		return fmt.Errorf("not YAML: %sa tab, `, @ or %% begins a value; put it in quotes", strings.TrimPrefix(line, "yaml: "))
	}
	const needsQuotes = "put values that begin with *, &, !, [ or { in quotes"
	// YAML takes a star, as in the address * or *.*.*.*, for the beginning of an alias.
	if line, ok := strings.CutSuffix(err.Error(), "did not find expected alphabetic or numeric character"); ok {
		return fmt.Errorf("not YAML: %s%s", strings.TrimPrefix(line, "yaml: "), needsQuotes)
	}
	if syntaxError.MatchString(err.Error()) {
		return fmt.Errorf("not YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
	}
	return errors.New("not YAML: " + needsQuotes)
}

// adviceOn returns the fix for a problem of the decoder, such as "cannot unmarshal !!seq into string".
func adviceOn(problem string) string {
	found, _ := strings.CutPrefix(problem, "cannot unmarshal ")
	wanted := problem[strings.LastIndexByte(problem, ' ')+1:]
	switch {
	case found == problem:
		return "a key is given twice; each account begins with a dash"
	case wanted == "string" && strings.HasPrefix(found, "!!seq"):
		return "give a single value, not a list; separate the addresses of whiteRemoteAddress by commas, and put a value that begins with [ in quotes"
	case wanted == "string":
		return "give a single value; put one that has a colon or begins with { in quotes"
	case wanted == "bool":
		return "admin is true or false"
	case wanted == "int64":
		return "give a whole number"
	case strings.HasPrefix(wanted, "[]"):
		return "give a list, with a dash and a space before each entry"
	}
	return "give fields of the form name: value, with a space after each colon"
}

// A flag is a boolean that may be written in quotes, as Java accepts it.
type flag bool

func (f *flag) UnmarshalYAML(n *yaml.Node) error {
	plain := *n
	plain.Tag, plain.Style = "", 0
	return plain.Decode((*bool)(f))
}

// ReadCredentials reads accessKey and secretKey from a file like mqadmin's tools.yml.
// A file with neither gives zero Credentials.
func ReadCredentials(name string) (Credentials, error) {
	data, err := vfs.ReadFile(vfs.OS(), name, maxFileSize)
	if err != nil {
		return Credentials{}, err
	}
	keys, err := decodeYAML[struct {
		AccessKey     string `yaml:"accessKey"`
		SecretKey     string `yaml:"secretKey"`
		SecurityToken string `yaml:"securityToken"`
	}](data)
	if err != nil {
		return Credentials{}, fmt.Errorf("%s: %w", name, err)
	}
	if (keys.AccessKey == "") != (keys.SecretKey == "") {
		return Credentials{}, fmt.Errorf("%s: accessKey and secretKey go together", name)
	}
	return Credentials{AccessKey: keys.AccessKey, SecretKey: keys.SecretKey, SecurityToken: keys.SecurityToken}, nil
}
