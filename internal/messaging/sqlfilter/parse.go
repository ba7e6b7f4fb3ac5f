package sqlfilter

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
)

// Bounds of an expression. An expression of MaxLength bytes compiles to at most
// a few megabytes.
const (
	MaxLength = 64 << 10 // bytes
	MaxDepth  = 256      // of parentheses and prefix operators, and of the tree
	MaxList   = 4096     // strings in one IN
)

// Compile compiles an expression. The error is a *SyntaxError.
func Compile(expression string) (_ *Expr, err error) {
	if len(expression) > MaxLength {
		return nil, refused(MaxLength, runtimeError, fmt.Sprintf("expression of %d bytes is longer than %d", len(expression), MaxLength))
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *SyntaxError:
			err = r
		default:
			panic(r)
		}
	}()
	p := parser{lexer: newLexer(expression)}
	p.advance()
	root := p.or()
	if !p.atEnd() {
		panic(p.unexpected())
	}
	requireCondition(root, 0)
	return &Expr{root: root}, nil
}

// parser is a recursive descent over the grammar of the package comment. Each
// method begins at its first token and ends at the first token behind it.
//
// The first error ends the parse: it is a panic with a *SyntaxError, which Compile recovers.
type parser struct {
	lexer
	tok    token
	ahead  token // the one behind tok, if it was looked at
	looked bool
	want   tokenSet // what tok was compared with, for errors
	depth  int      // of parentheses and prefix operators around tok
}

func (p *parser) advance() {
	p.tok = p.peek()
	p.looked, p.want = false, 0
}

// peek returns the token behind the current one.
func (p *parser) peek() token {
	if !p.looked {
		t, err := p.next()
		if err != nil {
			panic(err)
		}
		p.ahead, p.looked = t, true
	}
	return p.ahead
}

// at reports whether the current token is of kind k, and adds k to the expected
// kinds.
func (p *parser) at(k kind) bool {
	p.want |= 1 << k
	return p.tok.kind == k
}

// atEnd is at(tokEOF), and true before a comment that no line end follows. To
// the lexer its -- is two signs, as in "a > --5"; upstream takes them so, and
// ignores them like all text behind the expression.
func (p *parser) atEnd() bool {
	return p.at(tokEOF) || p.tok.kind == tokMinus && strings.HasPrefix(p.src[p.tok.pos:], "--")
}

// expect consumes a token of kind k.
func (p *parser) expect(k kind) {
	if !p.at(k) {
		panic(p.unexpected())
	}
	p.advance()
}

func (p *parser) unexpected() *SyntaxError { return unexpected(p.src, p.tok, p.want) }

func (p *parser) or() *node { return p.chain(tokOr, opOr, p.and) }

func (p *parser) and() *node { return p.chain(tokAnd, opAnd, p.equality) }

// chain parses operands between tokens of kind k into one node of kind o.
func (p *parser) chain(k kind, o op, operand func() *node) *node {
	pos := p.tok.pos
	left := operand()
	for p.at(k) {
		p.advance()
		rightPos := p.tok.pos
		right := operand()
		requireCondition(left, pos)
		requireCondition(right, rightPos)
		if left.op == o && right.depth < MaxDepth {
			left.args = append(left.args, right)
			left.depth = max(left.depth, right.depth+1)
		} else {
			left = newNode(o, pos, left, right)
		}
	}
	return left
}

func (p *parser) equality() *node {
	pos := p.tok.pos
	left := p.comparison()
	for {
		switch {
		case p.at(tokEqual):
			left = p.equal(opEqual, left, pos)
		case p.at(tokNotEqual):
			left = p.equal(opNotEqual, left, pos)
		case p.at(tokIs):
			left = p.isNull(left, pos)
		default:
			return left
		}
	}
}

func (p *parser) equal(o op, left *node, pos int) *node {
	p.advance()
	rightPos := p.tok.pos
	right := p.comparison()
	switch {
	case left.op == opUnknown:
		panic(refused(pos, runtimeError, "'NULL' cannot be compared."))
	case right.op == opUnknown:
		panic(refused(rightPos, runtimeError, "'NULL' cannot be compared."))
	case (left.op == opTrue || left.op == opFalse) && right.isConstant() && !right.op.isCondition():
		panic(refused(rightPos, runtimeError, fmt.Sprintf("'%s' cannot be compared with '%s'", clip(left.String()), clip(right.String()))))
	}
	return newNode(o, pos, left, right)
}

func (p *parser) isNull(left *node, pos int) *node {
	p.advance()
	o := opIsNull
	if p.at(tokNot) {
		o = opIsNotNull
		p.advance()
	}
	p.expect(tokNull)
	return newNode(o, pos, left)
}

// ordering maps the tokens that need numbers.
var ordering = [...]op{
	tokGreater: opGreater, tokGreaterEqual: opGreaterEqual, tokLess: opLess, tokLessEqual: opLessEqual,
}

// textual maps the tokens that a string must follow.
var textual = [...]op{
	tokContains: opContains, tokStartsWith: opStartsWith, tokEndsWith: opEndsWith,
}

func (p *parser) comparison() *node {
	pos := p.tok.pos
	left := p.unary()
	for {
		switch {
		case p.at(tokGreater), p.at(tokGreaterEqual), p.at(tokLess), p.at(tokLessEqual):
			left = p.order(ordering[p.tok.kind], left, pos)
		case p.at(tokContains), p.at(tokStartsWith), p.at(tokEndsWith):
			left = p.textOperator(textual[p.tok.kind], left, pos)
		case p.at(tokBetween):
			left = p.between(opBetween, left, pos)
		case p.at(tokIn):
			left = p.in(opIn, left, pos)
		case p.at(tokNot):
			left = p.notOperator(left, pos)
		default:
			return left
		}
	}
}

// notOperator parses an operator that begins with NOT, such as NOT IN.
func (p *parser) notOperator(left *node, pos int) *node {
	behind := p.peek()
	switch behind.kind {
	case tokContains, tokStartsWith, tokEndsWith, tokBetween, tokIn:
	default:
		// As upstream does it: the error is at NOT, and lists what may stand
		// here instead of it or behind it.
		p.want &^= 1 << tokNot
		panic(p.unexpected())
	}
	p.advance()
	switch p.tok.kind {
	case tokBetween:
		return p.between(opNotBetween, left, pos)
	case tokIn:
		return p.in(opNotIn, left, pos)
	}
	return p.textOperator(textual[p.tok.kind]+1, left, pos) // NOT is the next op
}

func (p *parser) order(o op, left *node, pos int) *node {
	p.advance()
	rightPos := p.tok.pos
	right := p.unary()
	requireOrdered(left, pos)
	requireOrdered(right, rightPos)
	return newNode(o, pos, left, right)
}

// requireOrdered rejects an operand that cannot be a number.
func requireOrdered(n *node, pos int) {
	if n.op == opText || n.op.isCondition() {
		panic(refused(pos, runtimeError, fmt.Sprintf("Value '%s' cannot be compared.", clip(n.String()))))
	}
}

func (p *parser) between(o op, value *node, pos int) *node {
	p.advance()
	lowPos := p.tok.pos
	low := p.unary()
	p.expect(tokAnd)
	highPos := p.tok.pos
	high := p.unary()
	if o == opBetween && low.isConstant() && high.isConstant() {
		if low.op == opUnknown || high.op == opUnknown {
			panic(refused(lowPos, runtimeError, "Illegal values of between, values can not be null!"))
		}
		if l, h := constant(low), constant(high); isNumber(l) && isNumber(h) && compareNumbers(h, l) < 0 {
			panic(refused(lowPos, runtimeError, fmt.Sprintf(
				"Illegal values of between, left value(%s) must less than or equal to right value(%s)", low, high)))
		}
	}
	requireOrdered(value, pos)
	requireOrdered(low, lowPos)
	requireOrdered(high, highPos)
	return newNode(o, pos, value, low, high)
}

func (p *parser) textOperator(o op, left *node, pos int) *node {
	p.advance()
	text := p.str()
	n := newNode(o, pos, left)
	n.text = text
	return n
}

func (p *parser) in(o op, left *node, pos int) *node {
	p.advance()
	p.expect(tokOpen)
	var list []string
	for {
		if len(list) == MaxList {
			panic(refused(p.tok.pos, runtimeError, fmt.Sprintf("list of more than %d strings", MaxList)))
		}
		list = append(list, p.str())
		if !p.at(tokComma) {
			break
		}
		p.advance()
	}
	p.expect(tokClose)
	if left.op != opProperty {
		panic(refused(pos, runtimeError, "Expected a property for In expression, got: "+clip(left.String())))
	}
	n := newNode(o, pos, left)
	n.list = list
	if len(list) > maxLinear {
		n.set = base.SetOf(list)
	}
	return n
}

// str consumes a string and returns its value.
func (p *parser) str() string {
	t := p.tok
	p.expect(tokString)
	return strings.ReplaceAll(p.src[t.pos+1:t.end-1], "''", "'")
}

func (p *parser) unary() *node {
	if p.depth++; p.depth > MaxDepth {
		panic(tooDeep(p.tok.pos))
	}
	defer func() { p.depth-- }()
	pos := p.tok.pos
	switch {
	case p.at(tokMinus):
		return newNode(opNegate, pos, p.prefixed())
	case p.at(tokPlus):
		return p.prefixed()
	case p.at(tokNot):
		return p.not()
	}
	return p.primary()
}

// prefixed consumes a prefix operator and returns its operand.
func (p *parser) prefixed() *node {
	p.advance()
	return p.unary()
}

func (p *parser) not() *node {
	pos := p.tok.pos
	n := p.prefixed()
	requireCondition(n, pos)
	n = newNode(opNot, pos, n)
	switch p.tok.kind {
	case tokEqual, tokNotEqual, tokGreater, tokGreaterEqual, tokLess, tokLessEqual,
		tokIs, tokIn, tokBetween, tokContains, tokStartsWith, tokEndsWith, tokNot:
		panic(refused(pos, runtimeError, fmt.Sprintf(
			"Value '%s' cannot be compared. Put what NOT stands before into parentheses: NOT (... %s ...)",
			clip(n.String()), p.src[p.tok.pos:p.tok.end])))
	}
	return n
}

func (p *parser) primary() *node {
	text, pos := p.src[p.tok.pos:p.tok.end], p.tok.pos
	switch {
	case p.at(tokTrue):
		return p.leaf(&node{op: opTrue})
	case p.at(tokFalse):
		return p.leaf(&node{op: opFalse})
	case p.at(tokNull):
		return p.leaf(&node{op: opUnknown})
	case p.at(tokInteger):
		return p.leaf(integerNode(text, pos))
	case p.at(tokDecimal):
		return p.leaf(decimalNode(text, pos))
	case p.at(tokName):
		return p.leaf(&node{op: opProperty, text: text})
	case p.at(tokString):
		return &node{op: opText, depth: 1, text: p.str()}
	case p.at(tokOpen):
		p.advance()
		n := p.or()
		p.expect(tokClose)
		return n
	}
	panic(p.unexpected())
}

// leaf consumes the token that n was made of.
func (p *parser) leaf(n *node) *node {
	p.advance()
	n.depth = 1
	return n
}

func integerNode(text string, pos int) *node {
	text = strings.TrimRight(text, "lL")
	i, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		panic(overflow(pos, text))
	}
	return &node{op: opInteger, integer: i}
}

func decimalNode(text string, pos int) *node {
	f, _ := strconv.ParseFloat(text, 64) // an error can only be the range
	switch {
	case math.IsInf(f, 0):
		panic(refused(pos, runtimeError, clip(text)+" is greater than 1.7976931348623157E308"))
	case f == 0 && !isZero(text):
		panic(refused(pos, runtimeError, clip(text)+" is less than 4.9E-324"))
	}
	return &node{op: opDecimal, decimal: f}
}

// isZero reports whether a decimal literal is zero by its digits.
func isZero(text string) bool {
	mantissa, _, _ := strings.Cut(strings.ToLower(text), "e")
	return strings.Trim(mantissa, "0.") == ""
}

// requireCondition rejects an operand of AND, OR or NOT, or a whole expression, that
// is neither a condition nor a property. pos is where it begins.
func requireCondition(n *node, pos int) {
	if !n.op.isCondition() && n.op != opProperty {
		panic(refused(pos, parseException, "Expression will not result in a boolean value: "+clip(n.String())))
	}
}

// newNode makes an inner node. pos is where it begins.
func newNode(o op, pos int, args ...*node) *node {
	n := &node{op: o, depth: 1, args: args}
	for _, arg := range args {
		n.depth = max(n.depth, arg.depth+1)
	}
	if n.depth > MaxDepth {
		panic(tooDeep(pos))
	}
	return n
}

func tooDeep(pos int) *SyntaxError {
	return refused(pos, runtimeError, fmt.Sprintf("expression is nested deeper than %d", MaxDepth))
}
