package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// bodyLimits say how much of a body is shown. Producers choose bodies, so all work on one is bounded by these.
type bodyLimits struct {
	bytes  int // that are looked at
	nodes  int // of a tree
	binary int // bytes of a hex dump
}

var (
	inRow  = bodyLimits{bytes: 16 << 10, nodes: 300, binary: 256}
	onPage = bodyLimits{bytes: 256 << 10, nodes: 5000, binary: shownBinary}
)

const (
	maxTreeDepth  = 32
	previewLength = 240 // characters of a closed row
)

// A node is a value of JSON or a field of Protobuf. The templates escape its texts.
type node struct {
	Name     string
	Value    string
	Class    string // chooses the colour of Value
	Note     string // the wire type, or another reading of the value
	Open     string // the bracket before Children, if the value is a container
	Close    string
	Children []node
}

var quoteEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// quoted returns a string of a tree. Unlike strconv.Quote, it leaves all that a reader can see as it is.
func quoted(s string) string { return `"` + msgtext.Printable(quoteEscaper.Replace(s)) + `"` }

// A nodeBudget counts the nodes that a tree may still get.
type nodeBudget struct {
	left  int
	spent bool // a node was left out
}

func (b *nodeBudget) take() bool {
	b.left--
	b.spent = b.left < 0
	return !b.spent
}

// A bodyView is a body as a page shows it: as Tree, or else as Text.
type bodyView struct {
	Kind    phrase.Phrase
	Preview phrase.Phrase // on one line
	Tree    *node
	Text    string
	Binary  bool
	Cut     bool // only the beginning is shown
}

// beginningOf returns the decompressed body up to one byte beyond limit, so that a caller can tell
// whether there is more. A corrupt body is returned as stored.
func beginningOf(m *message.Message, limit int) (body []byte, damaged bool) {
	body, err := msgtext.Inflate(m.Body, m.SysFlag.CompressionType(), int64(limit))
	if err != nil && len(body) <= limit {
		body, damaged = m.Body, true
	}
	return body[:min(len(body), limit+1)], damaged
}

// viewOf guesses the format of a body.
func viewOf(m *message.Message, limits bodyLimits) bodyView {
	body, damaged := beginningOf(m, limits.bytes)
	length, cut := phrase.Verbatim(human.Size(int64(len(body)))), len(body) > limits.bytes
	if cut {
		end := limits.bytes
		for end > limits.bytes-utf8.UTFMax && !utf8.RuneStart(body[end]) {
			end--
		}
		body, length = body[:end], phrase.Of("more than %s", human.Size(int64(limits.bytes)))
	}
	budget := &nodeBudget{left: limits.nodes}
	switch {
	case damaged:
		return binaryView(body, phrase.Of("%s, cannot be decompressed", length), limits)
	case isText(body) && (!isPrintableProtobuf(body) || json.Valid(body)):
		preview := phrase.Verbatim(shorten(strings.Join(strings.Fields(string(body)), " "), previewLength))
		if len(body) == 0 {
			preview = phrase.Of("(empty)")
		}
		if tree := jsonTree(bytes.TrimPrefix(body, []byte("\ufeff")), cut, budget); tree != nil {
			return bodyView{Kind: phrase.Of("%s of JSON", length), Preview: preview, Tree: tree, Cut: cut || budget.spent}
		}
		return bodyView{Kind: phrase.Of("%s of text", length), Preview: preview, Text: string(body), Cut: cut}
	case isProtobuf(body, cut):
		tree := protobufTree(body, 1, budget)
		preview := phrase.Verbatim(tree.line())
		return bodyView{Kind: phrase.Of("%s, read as Protobuf without a schema", length), Preview: preview, Tree: &tree, Binary: true, Cut: cut || budget.spent}
	}
	return binaryView(body, phrase.Of("%s of binary data", length), limits)
}

func binaryView(body []byte, kind phrase.Phrase, limits bodyLimits) bodyView {
	shown := body[:min(len(body), limits.binary)]
	return bodyView{Kind: kind, Preview: phrase.Of("(%s)", kind), Text: hex.Dump(shown), Binary: true, Cut: len(shown) < len(body)}
}

// line returns the beginning of the value of n on one line.
func (n *node) line() string {
	var fields []string
	for _, child := range n.Children {
		fields = append(fields, child.Name+": "+child.line())
	}
	return shorten(n.Value+n.Open+strings.Join(fields, ", ")+n.Close, previewLength)
}
