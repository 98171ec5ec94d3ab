package propose

import "slices"

// Tokens is the vocabulary of Symbol's update rules. In order, the tokens mean: sum, product, negation, a constant in
// tenths, a constant in ones, the individual, the best and the worst point so far, the individual's last move, a random
// individual, and the individual's own best point.
//
// Chen et al., "Symbol", ICLR 2024, arXiv:2402.02355.
var Tokens = []string{"+", "*", "-", "C-1", "C0", "x", "gb", "gw", "dx", "randx", "pb"}

// Constant reports whether token is a constant, which carries a number in [−1, 1].
func Constant(token string) bool { return token == "C-1" || token == "C0" }

func operands(token string) int {
	switch token {
	case "+", "*":
		return 2
	case "-":
		return 1
	}
	return 0
}

// Derivation is the expression tree of an update rule that is being generated token by token, in prefix order. The
// children of Heap[p] are at 2p+1 and 2p+2.
type Derivation struct {
	Heap []string
	At   int // heap index of the next token; −1 when the rule is complete
}

// NewDerivation returns an empty rule whose tree may have the given number of layers, which must be at least 2.
func NewDerivation(layers int) *Derivation { return &Derivation{Heap: make([]string, 1<<layers-1)} }

func parent(p int) int { return (p - 1) / 2 }

// Put adds token to the rule at position At, and advances At to the next open position.
func (d *Derivation) Put(token string) {
	p := d.At
	if d.Heap[p], d.At = token, 2*p+1; operands(token) > 0 {
		return
	}
	for d.At = -1; p > 0 && d.At < 0; p = parent(p) {
		if p%2 == 1 && operands(d.Heap[parent(p)]) == 2 {
			d.At = p + 1
		}
	}
}

// Allows reports whether the grammar permits token as the next token of the rule.
func (d *Derivation) Allows(token string) bool {
	p, leaf := d.At, operands(token) == 0
	switch right := p%2 == 0; {
	case p == 0:
		return operands(token) == 2
	case !leaf && p >= len(d.Heap)/2, leaf && d.cancels(token):
		return false
	case d.Heap[parent(p)] == "+":
		return !Constant(token) && !(right && leaf && token == d.Heap[p-1] && token != "randx")
	case d.Heap[parent(p)] == "*":
		return token != "*" && token != "-" && !(right && Constant(token) == Constant(d.Heap[p-1]))
	}
	return token != "+" && token != "-" && !Constant(token)
}

// Prefix returns the tokens of the subtree at heap index p in prefix order, with "" for positions that are still open.
func (d *Derivation) Prefix(p int) []string {
	all := []string{d.Heap[p]}
	for i := range operands(d.Heap[p]) {
		all = append(all, d.Prefix(2*p+1+i)...)
	}
	return all
}

// terms are those of the sum at a place.
func (d *Derivation) terms(p int) [][]string {
	if d.Heap[p] != "+" {
		return [][]string{d.Prefix(p)}
	}
	return append(d.terms(2*p+1), d.terms(2*p+2)...)
}

// cancels reports whether a leaf would complete the negation of another term of a sum. The rule is
// added to x, which therefore is a term at the root.
func (d *Derivation) cancels(leaf string) bool {
	if leaf == "randx" || Constant(leaf) {
		return false
	}
	d.Heap[d.At] = leaf
	defer func() { d.Heap[d.At] = "" }()
	for p := d.At; p > 0; p = parent(p) {
		sum, negated := p, append([]string{"-"}, d.Prefix(p)...)
		for sum > 0 && d.Heap[parent(sum)] == "+" {
			sum = parent(sum)
		}
		if d.Heap[p] == "-" {
			negated = negated[2:]
		}
		others := d.terms(sum)
		if sum == 0 {
			others = append(others, []string{"x"})
		}
		if slices.ContainsFunc(others, func(t []string) bool { return slices.Equal(t, negated) }) {
			return true
		}
	}
	return false
}
