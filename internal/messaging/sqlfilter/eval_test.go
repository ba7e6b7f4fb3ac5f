package sqlfilter

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	_ "github.com/gantrymq/gantry/internal/testkit/tier" // fixes the seed of properties
	"github.com/gantrymq/gantry/message"
)

// TestEval: results are upstream's, see interop/sqlfilter; those that are not
// are in TestDifferences.
func TestEval(t *testing.T) {
	get := props(
		"one", "1", "five", "5", "ten", "10", "neg", "-3", "plus", "+5", "zero", "0", "half", "0.5", "fivehalf", "5.5",
		"big", "3000000000", "max", "9223372036854775807", "min", "-9223372036854775808", "precise", "9007199254740993",
		"red", "red", "RED", "RED", "quote", "it's", "sp", " 5 ", "yes", "true", "Yes", "TrUe", "no", "false",
		"nan", "NaN", "inf", "Infinity", "hex", "0x1.8p1", "suffix", "5d", "wide", "２５", "arab", "٣", "e", "1e3", "uni", "é中",
	)
	for _, tt := range []struct {
		text string
		want Truth
	}{
		// Numbers.
		{"five = 5", True}, {"five <> 5", False}, {"five = 5.0", True}, {"five > 4", True}, {"five >= 5", True}, {"five < 5", False}, {"five <= 5", True},
		{"5 = five", True}, {"5 < ten", True}, {"10.5 > ten", True}, {"neg = -3", True}, {"neg < 0", True}, {"neg < -2", True}, {"plus = 5", True},
		{"zero = 0", True}, {"zero = -0", True}, {"big = 3000000000", True}, {"big > 2147483648", True}, {"max = 9223372036854775807", True},
		{"max > 9223372036854775806", True}, {"min < -9223372036854775807", True}, {"half = .5", True}, {"half < 0.6", True},
		{"fivehalf > 5.4", True}, {"e = 1000.0", True}, {"5 = 5.0", True}, {"5 < 5.5", True}, {"- 5 < -4.5", True}, {"5 = 6", False}, {"5 >= 6", False},
		{"precise = 9007199254740992.0", True}, {"precise = 9007199254740992", False},
		{"one between 1 and 5", True}, {"one between 2 and 5", False}, {"five between one and ten", True}, {"half between 0.1 and 0.9", True},
		{"one not between 2 and 5", True}, {"five not between one and ten", False}, {"five not between 5 and 1", True}, {"neg between -5 and -1", True},
		// Texts of numbers, as Java reads them.
		{"hex = 3.0", True}, {"suffix = 5.0", True}, {"sp = 5.0", True}, {"nan > 1e300", True}, {"nan = nan", True}, {"inf > 1e308", True}, {"-inf < 0", Unknown},
		{"wide > 24", True}, {"wide = 25", True}, {"arab = 3", True},
		// Two properties: = compares texts, the others decimals.
		{"five = five", True}, {"five = plus", False}, {"five >= plus", True}, {"ten > five", True}, {"five < ten", True}, {"precise > big", True},
		// No number where one is needed.
		{"red > 5", Failed}, {"red = 5", Failed}, {"5 = red", Failed}, {"red <> 5", Failed}, {"red < five", Failed}, {"five < red", Failed}, {"red = 5.0", Failed},
		{"red between 1 and 2", Failed}, {"'x' = 5", Failed}, {"wide = 25.0", Failed}, {"arab > five", Failed},
		{"red > 5 or five = 5", Failed}, {"five = 5 or red > 5", True}, {"five = 6 and red > 5", False}, {"red > 5 and five = 6", Failed},
		{"not (red > 5)", Failed}, {"(red > 5) is null", Failed}, {"(red > 5) is not null", Failed}, {"(red > 5) = TRUE", Failed}, {"TRUE = (red > 5)", Failed},
		{"(red > 5) contains 'x'", Failed}, {"missing and red > 5", Failed}, {"five > -(red > 5)", Failed}, {"-(red > 5) < 5", Failed}, {"missing > -(red > 5)", Unknown},
		// Strings.
		{"red = 'red'", True}, {"red = 'RED'", False}, {"red <> 'RED'", True}, {"'red' = red", True}, {"quote = 'it''s'", True}, {"uni = 'é中'", True}, {"'5' = 5", True}, {"five = '5'", True},
		{"red in ('blue', 'red')", True}, {"red in ('blue')", False}, {"red not in ('blue')", True}, {"red not in ('red')", False},
		{"five in ('5.0')", False}, {"red in ('1','2','3','4','5','6','7','8','9','red')", True}, {"red in ('1','2','3','4','5','6','7','8','9','10')", False},
		{"red not in ('1','2','3','4','5','6','7','8','9','10')", True},
		{"red contains 'e'", True}, {"red contains 'x'", False}, {"red not contains 'x'", True}, {"red not contains 'e'", False},
		{"red startswith 're'", True}, {"red startswith 'e'", False}, {"red not startswith 'e'", True}, {"red not startswith 'r'", False},
		{"red endswith 'ed'", True}, {"red endswith 'e'", False}, {"red not endswith 'e'", True}, {"red not endswith 'd'", False},
		{"'abc' contains 'b'", True}, {"uni endswith '中'", True},
		{"red contains ''", False}, {"red not contains ''", False}, {"red startswith ''", False}, {"red not endswith ''", False}, {"(red > 5) contains ''", False},
		{"5 contains '5'", False}, {"5 not contains '6'", False}, {"TRUE not startswith 'x'", False}, {"(five = 5) endswith 'e'", False},
		// Booleans.
		{"yes = TRUE", True}, {"Yes = TRUE", True}, {"yes = FALSE", False}, {"yes <> FALSE", True}, {"no = FALSE", True}, {"red = FALSE", True}, {"red = TRUE", False},
		{"five = 5 = TRUE", True}, {"(five = 5) = (ten = 10)", True}, {"5 = TRUE", False}, {"5 <> TRUE", True}, {"(five = 5) = 5", False}, {"TRUE = TRUE", True}, {"TRUE <> FALSE", True},
		{"TRUE", True}, {"FALSE", False}, {"NULL", Unknown}, {"NOT FALSE", True}, {"NOT NULL", Unknown},
		// A property alone is never true.
		{"yes", False}, {"not yes", True}, {"missing", Unknown}, {"not missing", Unknown}, {"yes or five = 5", True},
		// Missing properties.
		{"missing = 5", Unknown}, {"missing <> 5", Unknown}, {"missing > 5", Unknown}, {"5 > missing", Unknown}, {"missing between 1 and 2", Unknown}, {"missing not between 1 and 2", Unknown},
		{"five between missing and 9", Unknown}, {"five between 6 and missing", False}, {"five between missing and 4", False}, {"five not between missing and 4", True}, {"five not between 6 and missing", True},
		{"missing in ('x')", Unknown}, {"missing not in ('x')", Unknown}, {"missing contains 'x'", False}, {"missing not contains 'x'", False}, {"missing not startswith 'x'", False}, {"missing endswith 'x'", False},
		{"missing is null", True}, {"missing is not null", False}, {"five is null", False}, {"five is not null", True}, {"(missing = 5) is null", True}, {"(five = 5) is null", False}, {"NULL is null", True},
		{"-missing is null", True}, {"-five is null", True}, {"-five > 1", Unknown}, {"five = -red", False}, {"5 is null", False},
		// Kept from upstream: equality with null is not symmetric.
		{"5 = missing", False}, {"5 <> missing", True}, {"missing = missing", True}, {"missing <> other", False}, {"five = missing", False}, {"missing = five", Unknown},
		{"TRUE = missing", False}, {"missing = TRUE", Unknown},
		// Operators together.
		{"five = 5 and red = 'red' and missing is null", True}, {"five = 6 or red = 'blue' or ten = 10", True}, {"five = 6 or ten = 10 and red = 'blue'", False},
		{"(five = 6 or ten = 10) and red = 'red'", True}, {"missing = 5 and five = 5", Unknown}, {"missing = 5 and five = 6", False}, {"missing = 5 or five = 5", True}, {"missing = 5 or five = 6", Unknown},
		{"not (missing = 5 and five = 6)", True}, {"not (red in ('blue'))", True},
	} {
		t.Run(tt.text, func(t *testing.T) {
			e := compile(t, tt.text)
			if got := e.Eval(get); got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}
			if got := e.Matches(get); got != (tt.want == True) {
				t.Errorf("matches: %t", got)
			}
			if got := compile(t, e.String()).Eval(get); got != tt.want {
				t.Errorf("as %s: %s, want %s", e, got, tt.want)
			}
		})
	}
}

// TestDifferences: results of differences 3 to 5, where upstream rejects the
// expression or throws.
func TestDifferences(t *testing.T) {
	get := props("half", "10.5", "zero", "0", "negzero", "-0.0", "ms", "1700000000000", "huge", "99999999999999999999", "low", "-3000000000",
		"sp", " 7", "exp", "1e3", "nan", "NaN", "inf", "Infinity", "yes", "true", "no", "false", "red", "red")
	for _, tt := range []struct {
		text string
		want Truth
	}{
		{"half > 10", True}, {"half < 10", False}, {"half = 10", False}, {"half <> 10", True}, {"10 < half", True}, {"half between 10 and 11", True}, {"half not between 10 and 11", False},
		{"ms > 1000", True}, {"ms = 5", False}, {"low < 5", True}, {"-5 > low", True}, {"huge > 5", True}, {"huge > 9223372036854775807", True},
		{"sp = 7", True}, {"exp = 1000", True}, {"inf > 5", True}, {"nan > 5", Failed}, {"nan = 5", Failed},
		{"half > 0.0", True}, {"zero = 0.0", True}, {"negzero = 0.0", True}, {"negzero >= 0.0", True}, {"negzero = 0", True}, {"zero = -0.0", True}, {"0 = -0.0", True}, {"0.0 = 0", True},
		{"TRUE = yes", True}, {"TRUE = no", False}, {"TRUE <> no", True}, {"FALSE = no", True}, {"FALSE = red", True}, {"(half > 10) = yes", True}, {"(half > 10) = red", False}, {"(half > 10) = 'true'", True},
	} {
		t.Run(tt.text, func(t *testing.T) {
			if got := compile(t, tt.text).Eval(get); got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}
		})
	}
}

func TestTruthString(t *testing.T) {
	for truth, want := range map[Truth]string{False: "FALSE", True: "TRUE", Unknown: "UNKNOWN", Failed: "FAILED"} {
		if got := truth.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// The rank of a truth value: AND is the lowest operand, OR the highest, NOT
// turns the order around.
var ranks = map[Truth]int{False: 0, Unknown: 1, True: 2}

func byRank(rank int) Truth {
	for t, r := range ranks {
		if r == rank {
			return t
		}
	}
	panic(rank)
}

var literals = map[Truth]string{False: "FALSE", Unknown: "NULL", True: "TRUE"}

func TestTruthTables(t *testing.T) {
	eval := func(text string) Truth { return compile(t, text).Eval(props()) }
	for a, left := range literals {
		if got, want := eval("NOT "+left), byRank(2-ranks[a]); got != want {
			t.Errorf("NOT %s is %s, want %s", left, got, want)
		}
		for b, right := range literals {
			if got, want := eval(left+" AND "+right), byRank(min(ranks[a], ranks[b])); got != want {
				t.Errorf("%s AND %s is %s, want %s", left, right, got, want)
			}
			if got, want := eval(left+" OR "+right), byRank(max(ranks[a], ranks[b])); got != want {
				t.Errorf("%s OR %s is %s, want %s", left, right, got, want)
			}
		}
	}
}

// TestThreeValuedLogic: any nesting of AND, OR, NOT and IS NULL over conditions
// of each truth value.
func TestThreeValuedLogic(t *testing.T) {
	get := props("p", "1")
	leaves := map[Truth][]string{
		True:    {"TRUE", "p = 1", "m IS NULL", "p IN ('1')", "p BETWEEN 1 AND 2"},
		False:   {"FALSE", "p = 2", "p", "m CONTAINS 'x'", "p NOT IN ('1')"},
		Unknown: {"NULL", "m", "m = 1", "m > 1", "m NOT IN ('1')", "p BETWEEN m AND 2"},
	}
	rapid.Check(t, func(t *rapid.T) {
		var gen func(depth int) (string, Truth)
		gen = func(depth int) (string, Truth) {
			kind := 0
			if depth > 0 {
				kind = rapid.IntRange(0, 4).Draw(t, "kind")
			}
			switch kind {
			case 0:
				v := rapid.SampledFrom([]Truth{True, False, Unknown}).Draw(t, "truth")
				return rapid.SampledFrom(leaves[v]).Draw(t, "leaf"), v
			case 1:
				s, v := gen(depth - 1)
				return "NOT (" + s + ")", byRank(2 - ranks[v])
			case 2:
				s, v := gen(depth - 1)
				if v == Unknown {
					return "(NOT (" + s + ")) IS NULL", True
				}
				return "(NOT (" + s + ")) IS NULL", False
			}
			n := rapid.IntRange(2, 4).Draw(t, "operands")
			parts := make([]string, n)
			rank := 2 * (4 - kind) // AND begins with true, OR with false
			for i := range parts {
				s, v := gen(depth - 1)
				parts[i] = "(" + s + ")"
				if kind == 3 {
					rank = min(rank, ranks[v])
				} else {
					rank = max(rank, ranks[v])
				}
			}
			return strings.Join(parts, map[int]string{3: " AND ", 4: " OR "}[kind]), byRank(rank)
		}
		text, want := gen(rapid.IntRange(0, 5).Draw(t, "depth"))
		e, err := Compile(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got := e.Eval(get); got != want {
			t.Fatalf("%s is %s, want %s", text, got, want)
		}
		again, err := Compile(e.String())
		if err != nil || again.String() != e.String() || again.Eval(get) != want {
			t.Fatalf("%s compiled again: %v %v", e, again, err)
		}
	})
}

// typical has what a message usually has: system properties around its own.
var typical = message.NewProperties("MIN_OFFSET", "0", "KEYS", "order-1700000000 user-42", "UNIQ_KEY", "7F00000100002A9F0000000000000001",
	"WAIT", "true", "TAGS", "created", "region", "eu-west-1", "amount", "149.90", "items", "3", "CLUSTER", "DefaultCluster", "MSG_REGION", "DefaultRegion", "TRACE_ON", "true")

var expressions = []struct{ name, text string }{
	{"recorded", "n > 2 AND color = 'red' AND TAGS IS NOT NULL"},
	{"numbers", "items > 2 AND amount BETWEEN 100 AND 200.5"},
	{"strings", "TAGS IN ('created', 'paid', 'shipped') AND region STARTSWITH 'eu-'"},
	{"typical", "TAGS IS NOT NULL AND TAGS IN ('created', 'paid') AND (region = 'us-east-1' OR region STARTSWITH 'eu-') AND amount >= 100.0 AND items <= 10"},
}

func TestMatchesDoesNotAllocate(t *testing.T) {
	for _, tt := range expressions {
		e := compile(t, tt.text)
		if n := testing.AllocsPerRun(100, func() { e.Matches(typical.Get) }); n != 0 {
			t.Errorf("%s: %v allocations", tt.name, n)
		}
	}
}

func BenchmarkMatches(b *testing.B) {
	for _, tt := range expressions {
		b.Run("expr="+tt.name, func(b *testing.B) {
			e := compile(b, tt.text)
			b.ReportAllocs()
			for b.Loop() {
				e.Matches(typical.Get)
			}
		})
	}
}

func BenchmarkCompile(b *testing.B) {
	for _, tt := range expressions {
		b.Run("expr="+tt.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := Compile(tt.text); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func ExampleCompile() {
	e, err := Compile("n > 2 and color in ('red', 'green')")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(e)
	fmt.Println(e.Matches(message.NewProperties("n", "3", "color", "red").Get))
	fmt.Println(e.Eval(message.NewProperties("n", "3").Get))
	// Output:
	// n > 2 AND color IN ('red', 'green')
	// true
	// UNKNOWN
}
