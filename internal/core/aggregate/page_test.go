package aggregate

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"tributary/internal/test/pagetest"
)

// rulesOfPage are all rules but the one that the page itself brings.
func rulesOfPage() []string {
	return slices.DeleteFunc(Names(), func(n string) bool { return n == "middle_norm" })
}

// classOf is what a rule follows from, in the words of the page.
func classOf(t *testing.T, name string, s *Spec, ranks int) string {
	var class []string
	for _, p := range s.Passes {
		of := "GRAM"
		if p.Sums == Norms || p.Sums == Greatest {
			of = "DIAG"
		}
		if k := len(s.Named) + s.SummedVectors(ranks); k > 0 {
			of += fmt.Sprintf("+%d", k)
		}
		class = append(class, of)
	}
	// Rank 0 keeps its loss: some rules name it.
	rows, losses := make([][]float64, ranks), slices.Repeat([]float64{1}, ranks)
	for i := range rows {
		rows[i] = []float64{1, float64(i)}
	}
	_, k := combineAll(t, Config{Rule: name}, rows, losses, nil, 2)
	before := slices.Clone(k.Weights)
	losses[ranks-1] = 2
	if _, k = combineAll(t, Config{Rule: name}, rows, losses, nil, 2); !slices.Equal(before, k.Weights) {
		class = append(class, "LOSS")
	}
	if s.Combines || len(class) == 0 {
		class = append(class, "COORD")
	}
	return strings.Join(class, ", ")
}

// docs/reference/aggregation.md says of every rule what the rule says of itself, and has
// tables that follow from the rules.
func TestPage(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Aggregation rules\n\nAll values of `aggregate.rule`, as `tributary rules --aggregate NAME` explains them. [How to choose](../aggregation.md).\n\n" +
		"Most aggregation rules only compute a weight for each gradient. Every shard sends sums over its part of the model to one\n" +
		"solver, which returns the weights. In a federated job, the updates of the clients take the place of the gradients.\n" +
		"The table is for 8 ranks and default hyper-parameters:\n\n" +
		"* *Class* says what the weights are computed from. GRAM is the products or distances of all pairs, and GRAM+k adds k\n" +
		"  more vectors. DIAG is the norms, and LOSS the losses. COORD needs nothing beyond each coordinate, as a median does.\n" +
		"* *Up* is the bytes to the solver per block, and *down* the bytes from the solver to each other shard.\n" +
		"* *State* is the number of vectors of the model's length that are kept.\n" +
		"* *Scales* says whether gradients twice as long give a result twice as long, and if not, which quantity is fixed.\n")
	b.WriteString(overview(t))
	for _, name := range rulesOfPage() {
		d, _ := Lookup(name)
		fmt.Fprintf(&b, "## `%s`\n\n%s\n", name, pagetest.Escape(d.Formula))
		says := []string{"Assumes ", "Not against "}
		if d.By != "" {
			says = append(says, "By examples ")
		}
		for _, word := range says {
			if !slices.ContainsFunc(d.Notes, func(n string) bool { return strings.HasPrefix(n, word) }) {
				t.Errorf("%s: no note of its Def begins with %q", name, word)
			}
		}
		for i, h := range d.Hypers {
			if i == 0 {
				b.WriteString("\n| hyper-parameter | default | range | |\n| --- | --- | --- | --- |\n")
			}
			fmt.Fprintf(&b, "| `%s` | %v | %s | %s |\n", h.Name, h.Default, pagetest.Escape(h.Range()), pagetest.Escape(h.Doc))
		}
		for i, n := range d.Notes {
			if i == 0 {
				b.WriteByte('\n')
			}
			fmt.Fprintf(&b, "* %s\n", pagetest.Escape(n))
		}
		b.WriteByte('\n')
	}
	b.WriteString("## Extreme inputs\n\nFinite inputs always give a finite result, and zeros give zeros. For 9 ranks (`config_pair`: 2) the table has the result\n" +
		"if all send a vector g of length 1, if they send g and −g in turn, and its length if even ranks send one of length 10³⁰ and odd\n" +
		"ones another of length 10⁻³⁰, at right angles.\n")
	b.WriteString(strings.TrimSuffix(oddContributions(t), "\n"))
	pagetest.Keep(t, "../../../docs/reference/aggregation.md", b.String())
}

// The rule on the page about aggregation is the one in own_rule_test.go, which is compiled.
func TestOwnRule(t *testing.T) {
	const page = "../../../docs/internals/extending.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	own, err := os.ReadFile("own_rule_test.go")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), "```go\n"+string(own)+"```") {
		t.Errorf("the rule in %s is not the one in own_rule_test.go", page)
	}
}

func overview(t *testing.T) string {
	const ranks = 8
	var table strings.Builder
	table.WriteString("\n| aggregation rule | | class | up | down | state | scales |\n| --- | --- | --- | --: | --: | --: | --- |\n")
	for _, name := range rulesOfPage() {
		m := ranks
		if name == "config_pair" {
			m = ranksOf(name)
		}
		r, err := New[float32](Config{Rule: name}, m)
		if err != nil {
			t.Fatal(err)
		}
		s, up, down := r.Spec(), 0, 0
		for _, p := range s.Passes {
			up += 8 * p.Len(m+s.SummedVectors(m))
		}
		if !s.Streams() {
			down = 8 * s.SolutionLen(m)
		}
		scales := "yes"
		if notScaled[name] != "" {
			scales = "no: " + notScaled[name]
		}
		d, _ := Lookup(name)
		fmt.Fprintf(&table, "| `%s` | %s | %s | %d | %d | %d | %s |\n", name, d.Doc, classOf(t, name, s, m), up, down, s.SlotVectors(m), scales)
	}
	table.WriteString("\n")
	return table.String()
}

// oddContributions is what comes of contributions that are all g, g and −g in turn, or
// of length 1e30 and 1e-30 in turn, for g of length 1.
func oddContributions(t *testing.T) string {
	var table strings.Builder
	table.WriteString("\n| aggregation rule | all g | g and −g in turn | of length 10³⁰ and 10⁻³⁰ |\n| --- | --: | --: | --: |\n")
	for _, name := range rulesOfPage() {
		m := ranksOf(name)
		equal, opposite, far := make([][]float64, m), make([][]float64, m), make([][]float64, m)
		for i := range m {
			sign := float64(1 - 2*(i%2))
			equal[i], opposite[i] = []float64{0.6, 0.8}, []float64{0.6 * sign, 0.8 * sign}
			far[i] = []float64{1e30, 0}
			if i%2 == 1 {
				far[i] = []float64{0, 1e-30}
			}
		}
		along := func(rows [][]float64) string {
			x, _ := combineAll(t, Config{Rule: name}, rows, nil, nil, 1)
			return short(0.6*x[0]+0.8*x[1]) + "·g"
		}
		if x, _ := combineAll(t, Config{Rule: name}, slices.Repeat([][]float64{{0, 0}}, m), nil, nil, 1); x[0] != 0 || x[1] != 0 {
			t.Errorf("%s makes %v of zeros", name, x)
		}
		x, _ := combineAll(t, Config{Rule: name}, far, nil, nil, 1)
		fmt.Fprintf(&table, "| `%s` | %s | %s | length %s |\n", name, along(equal), along(opposite), short(math.Hypot(x[0], x[1])))
	}
	table.WriteString("\n")
	return table.String()
}

// short is x with two digits, of which rounding errors are none.
func short(x float64) string {
	if math.Abs(x) < 1e-6 && math.Abs(x) > 1e-29 {
		x = 0
	}
	return strings.Replace(fmt.Sprintf("%.2g", x), "e+", "e", 1)
}
