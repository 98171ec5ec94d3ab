package objective

import (
	"fmt"
	"math"
	"testing"

	"tributary/internal/base/rng"
	"tributary/tape"
)

// shape is a batch for a test of guards: scores are from score, labels alternate.
type shape struct {
	name   string
	n      int
	score  func(i int) float64
	weight float64
}

// Whatever finite scores and weights a batch has, value and gradients are finite, and 0
// where nothing counts.
func TestGuards(t *testing.T) {
	wild := func(i int) float64 { return []float64{1e4, -1e4, 0, 1e4, 3}[i%5] }
	for _, name := range Names() {
		d, _ := Lookup(name)
		if d.Own != nil || d.Memory != nil || d.Library || d.Policy != nil {
			continue // what they learn is part of the batch: own_test.go
		}
		for _, s := range []shape{
			{"usual", 12, func(i int) float64 { return math.Sin(float64(i)) }, 1},
			{"scores of 1e4", 12, wild, 1},
			{"equal scores", 12, func(int) float64 { return 2.5 }, 1},
			{"zeros", 12, func(int) float64 { return 0 }, 1},
			{"one example", 1, wild, 1},
			{"none", 0, wild, 1},
			{"no weight", 12, wild, 0},
		} {
			if d.Draw != nil && s.weight == 0 {
				continue // refused: has in package worker
			}
			t.Run(name+" "+s.name, func(t *testing.T) {
				l, err := New(Config{Rule: name})
				if err != nil {
					t.Fatal(err)
				}
				value, grads := l.prepared(&s)()
				all := []float64{value}
				for _, g := range grads {
					all = append(all, g.Data()...)
				}
				for _, x := range all {
					if math.IsNaN(x) || math.IsInf(x, 0) || x != 0 && (s.weight == 0 || s.n == 0) {
						t.Fatalf("value %v, gradients %v", value, all[1:])
					}
				}
			})
		}
	}
}

// prepared takes the loss of a batch with everything that the objective may ask for.
func (l *Loss) prepared(s *shape) (take func() (value float64, grads []tape.Value)) {
	const classes = 2
	type given struct {
		name       string
		rows, cols int
		data       []float64
	}
	var columns []given
	labels, by := make([]int, s.n), []string{"logits"}
	for i := range labels {
		labels[i] = i / 2 % 2
	}
	add := func(name string, rows, cols int, of func(i int) float64) {
		x := make([]float64, rows*cols)
		for i := range x {
			x[i] = of(i)
		}
		columns = append(columns, given{name, rows, cols, x})
	}
	add("logits", s.n, classes, s.score)
	for _, name := range l.Columns {
		switch name {
		case "counterpart", "rationale":
			by = append(by, name)
			add(name, 2*s.n, classes, func(i int) float64 { return s.score(2 * i) })
		case "unconditional":
			by = append(by, name)
			add(name, s.n, classes, func(i int) float64 { return s.score(2 * i) })
		case "noise":
			add(name, s.n, classes, func(i int) float64 { return math.Cos(float64(i)) })
		case "auction", "list":
			add(name, s.n, 1, func(i int) float64 { return float64(i / 4) })
		default:
			add(name, s.n, 1, func(i int) float64 { return float64(i % 3) })
		}
	}
	if l.Past != nil {
		by = append(by, "parameters")
		add("parameters", 1, 3, func(int) float64 { return 0 })
	}
	if l.Against != nil {
		by = append(by, Adversarial)
		add(Adversarial, s.n, classes, func(i int) float64 { return s.score(3 * i) })
	}
	if l.Draw == nil {
		add("weights", s.n, 1, func(int) float64 { return s.weight })
	}
	l.At(Moment{Own: rng.New(1, "guards")})
	return func() (float64, []tape.Value) {
		l.Begin(labels)
		for i := range columns {
			c := &columns[i]
			l.Column(c.name, c.rows, c.cols, c.data)
		}
		return l.Take(by...)
	}
}

// A worker of one's own that gives labels beyond its scores, or ten classes to a loss of two,
// hears both numbers.
func TestOtherClasses(t *testing.T) {
	for _, c := range []struct {
		name           string
		classes, label int
		want           string
	}{
		{"ldr", 10, 12, "tape: row 0 has the label or index 12, and there are 10 columns"},
		{"acls", 10, -1, "tape: row 0 has the label or index -1, and there are 10 columns"},
		{"score", 10, 10, "tape: row 0 has the label or index 10, and there are 10 columns"},
		{"ensloss", 10, 1, "objective: the loss is for 2 classes, and the scores are of 10"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, err := New(Config{Rule: c.name})
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if got := fmt.Sprint(recover()); got != c.want {
					t.Errorf("got %s, want %s", got, c.want)
				}
			}()
			l.Begin([]int{c.label, 0})
			l.Column("logits", 2, c.classes, make([]float64, 2*c.classes))
			l.Column(Adversarial, 2, c.classes, make([]float64, 2*c.classes))
			l.Take("logits")
		})
	}
}
