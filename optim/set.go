package optim

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"tributary/internal/base/mistake"
	"tributary/internal/base/portable"
)

// Set is a convex set that parameters are kept in: each vector, and each row of a matrix, on
// its own. Its text is its kind with optional numbers: "simplex", "ball 0.5", "box 0 2". The
// zero value is no constraint.
type Set struct {
	Kind      string  // Simplex, Ball or Box
	Margin    float64 // of a simplex: a projected row is mixed with this share of the centre
	Radius    float64 // of a ball around 0
	Low, High float64 // of a box
}

// The kinds of sets.
const (
	Simplex = "simplex"
	Ball    = "ball"
	Box     = "box"

	// The simplex as mirror descent reaches it, from logarithms.
	softmax    = "softmax"
	logSoftmax = "log softmax"
)

// IsZero reports whether there is no constraint.
func (c Set) IsZero() bool { return c.Kind == "" }

// String returns the set in the notation of job files, such as "ball 0.5".
func (c Set) String() string {
	switch {
	case c.Kind == Ball:
		return fmt.Sprintf("%s %v", Ball, c.Radius)
	case c.Kind == Box:
		return fmt.Sprintf("%s %v %v", Box, c.Low, c.High)
	case c.Margin > 0:
		return fmt.Sprintf("%s %v", Simplex, c.Margin)
	}
	return c.Kind
}

// ParseSet reads the text of a set. A ball has radius 1 and a box is [−1, 1] unless it says
// otherwise.
func ParseSet(text string) (Set, error) {
	words := strings.Fields(text)
	if len(words) == 0 || text == "none" {
		return Set{}, nil
	}
	c := Set{Kind: words[0], Radius: 1, Low: -1, High: 1}
	numbers, ok := map[string][]*float64{Simplex: {&c.Margin}, Ball: {&c.Radius}, Box: {&c.Low, &c.High}}[c.Kind]
	if !ok {
		return Set{}, mistake.UnknownChoice.Wrap(errors.New(NoneOf(c.Kind, []string{Simplex, Ball, Box, "none"})))
	}
	ok = len(words) == 1 || len(words) == 1+len(numbers)
	for i := 1; ok && i < len(words); i++ {
		x, err := strconv.ParseFloat(words[i], 64)
		*numbers[i-1], ok = x, err == nil
	}
	if !ok || !(c.Margin >= 0 && c.Margin < 0.5 && c.Radius > 0 && c.Low < c.High) {
		return Set{}, fmt.Errorf(`got %q, want "simplex", "simplex MARGIN" (below 0.5), "ball RADIUS" (above 0) or "box LOW HIGH" (LOW below HIGH)`, text)
	}
	return c, nil
}

// coupled reports whether the projection of an element depends on the rest of its row.
func (c Set) coupled() bool { return c.Kind != "" && c.Kind != Box }

// Project replaces each row of x, of rowLen elements, by the nearest point of the set. NaN values remain NaN.
func (c Set) Project(x []float64, rowLen int) {
	for ; len(x) > 0 && !c.IsZero(); x = x[rowLen:] {
		switch row := x[:rowLen]; c.Kind {
		case Simplex:
			toSimplex(row, c.Margin)
		case Ball:
			toBall(row, c.Radius)
		case Box:
			for i := range row {
				row[i] = min(max(row[i], c.Low), c.High)
			}
		default:
			normalize(row, c.Kind == logSoftmax)
		}
	}
}

func toBall(x []float64, radius float64) {
	sum := 0.0
	for _, v := range x {
		sum += float64(v * v)
	}
	if length := math.Sqrt(sum); length > radius {
		for i := range x {
			x[i] = x[i] * radius / length
		}
	}
}

// toSimplex finds the threshold without sorting: Michelot, "A finite algorithm for finding the
// projection of a point onto the canonical simplex", JOTA 50 (1986).
func toSimplex(x []float64, margin float64) {
	total, least, top := 0.0, math.Inf(1), math.Inf(-1)
	for _, v := range x {
		total, least, top = total+v, min(least, v), max(top, v)
	}
	if least >= 0 && math.Abs(total-1) <= 1e-6 && margin > 0 { // inside, but for float32's rounding
		return
	}
	threshold := math.Inf(-1) // relative to top, so that large values do not swallow the 1
	for above := len(x) + 1; ; {
		sum, n := 0.0, 0
		for _, v := range x {
			if v-top > threshold {
				sum, n = sum+(v-top), n+1
			}
		}
		if n >= above {
			break
		}
		threshold, above = (sum-1)/float64(n), n
	}
	each := margin / float64(len(x))
	for i, v := range x {
		x[i] = (float64(max(v-top-threshold, 0)*(1-margin-each)) + each) / (1 - each)
	}
}

// normalize turns logarithms into probabilities, or into their logarithms.
func normalize(x []float64, logarithms bool) {
	top, sum := math.Inf(-1), 0.0
	for _, v := range x {
		top = max(top, v)
	}
	for _, v := range x {
		sum += portable.Exp(v - top)
	}
	for i, log := 0, portable.Log(sum); i < len(x); i++ {
		if x[i] = x[i] - top - log; !logarithms {
			x[i] = portable.Exp(x[i])
		}
	}
}

// Residual returns ‖z − P(z − field)‖, where P is the projection onto c. It is 0 at an equilibrium, where no player of
// a game gains by changing its parameters.
func Residual[T Float](c Set, z, field []T, rowLen int) float64 {
	moved, sum := make([]float64, len(z)), 0.0
	for i := range moved {
		moved[i] = float64(z[i]) - float64(field[i])
	}
	c.Project(moved, rowLen)
	for i, x := range moved {
		d := float64(z[i]) - x
		sum += float64(d * d)
	}
	return math.Sqrt(sum)
}
