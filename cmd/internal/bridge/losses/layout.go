package losses

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"tributary/layout"
	"tributary/objective"
)

// shape is the required size of a column. Each dimension is a number, "any", or a name such as "examples", which must
// stand for the same size in all columns. "3·examples" is three times that size, and "n·examples" any multiple.
type shape struct{ rows, cols string }

// shapes maps a shape to the names of the columns that must have it. Package tape would broadcast most wrong shapes,
// and silently give a wrong loss. A column that is not listed has one number for each example, step or answer.
type shapes map[shape]string

var (
	exampleShapes = shapes{
		{"examples", "classes"}:   "logits adversarial unconditional noise target.logits",
		{"n·examples", "classes"}: "counterpart rationale", {"3·examples", "classes"}: "transformed",
		{"n·examples", "any"}: "actions", {"examples", "n·classes"}: "reduced_costs", {"examples", "any"}: "uniform",
		{"any", "classes"}: "target_domain", {"any", "inputs"}: "features", {"inputs", "inputs"}: "covariance", {"1", "inputs"}: "noise_levels",
		{"examples", "features"}: "q k p z_old z1 z2 p1 p2 f1 f2", {"any", "features"}: "queue_key queue_old",
		{"any", "any"}: "w1 b1 w2 b2", {"encodings", "any"}: "encodings", {"encodings", "1"}: "times",
	}
	answerShapes = shapes{
		{"tokens", "1"}: "logp ref old initial sampler token answer state token_reward turn step_reward step_label segment_advantage " +
			"value old_value next_value q target_q",
		{"tokens", "vocabulary"}: "logits ref_logits", {"answers", "any"}: "other_rewards ref_rewards duels",
		{"answers", "coordinates"}: "predicted noise mean ref_mean next", {"pairs", "1"}: "chosen rejected generated preference",
		{"any", "1"}: "calibration previous", {"any", "any"}: "revisions", {"degraded", "1"}: "degree", {"degraded", "any"}: "degree_logits",
	}
	stepShapes = shapes{
		{"steps", "actions"}: "logits old_logits target.logits advantage_outputs", {"steps", "outputs"}: "outputs next_outputs target.next_outputs",
		{"steps", "states"}: "next_states luck_outputs dynamics_outputs", {"steps", "any"}: "observations next_observations actions",
		{"n·steps", "1"}: "earlier.values earlier.old_values earlier.returns earlier.mask",
	}
	// copyLayouts completes the refusal of a column whose rows are copies of the examples.
	copyLayouts = map[string]string{
		"n·examples": "; the copies of one example are consecutive rows, as in a tensor (examples, copies, classes)",
		"3·examples": "; the first copy of all examples comes first, as in a tensor (3, examples, classes)",
	}
	// uniform names the columns that may hold a single number, which then applies to all rows.
	uniform = strings.Fields("w std log_density importance explained format judge greedy_reward with_aux uses_aux bootstrap noise_levels")
)

// shapeOf returns the shape of a column that is not a scalar.
func (s *Signature) shapeOf(column string) shape {
	byShape := map[string]shapes{"examples": exampleShapes, "answers": answerShapes, "steps": stepShapes}[s.unit]
	for shape, names := range byShape {
		if slices.Contains(strings.Fields(names), column) {
			return shape
		}
	}
	return shape{s.unit, "1"}
}

// String formats the shape as a tuple, as torch does.
func (s shape) String() string { return "(" + strings.TrimSuffix(s.rows+", "+s.cols, ", 1") + ")" }

// layout returns the text of Signature.Layout: each column's shape, then what the objective assumes about a batch.
func (s *Signature) layout(d *objective.Def) string {
	var order []shape
	names := map[shape][]string{}
	for _, name := range slices.Concat(s.Columns, s.Optional) {
		if shape := s.shapeOf(name); !slices.Contains(scalars, name) {
			if names[shape] = append(names[shape], name); len(names[shape]) == 1 {
				order = append(order, shape)
			}
		}
	}
	var parts []string
	for _, shape := range order {
		parts = append(parts, strings.Join(names[shape], ", ")+" "+shape.String())
	}
	for _, a := range assumptions {
		if a.applies(d.Name, s) {
			parts = append(parts, a.text)
		}
	}
	return strings.Join(parts, "; ")
}

// checkShapes returns an error if a column does not have the shape that [Signature.shapeOf] requires.
func (f *formula) checkShapes(columns []matrix) error {
	type size struct {
		n    int
		from string
	}
	sizes, same := map[string]size{}, map[string]string{}
	if find(columns, "answer") == nil { // Without this map from tokens to answers, each row is a whole answer.
		same["tokens"] = "answers"
	}
	// The second pass checks dimensions such as "3·examples", after the first has found the sizes that they multiply.
	for _, multiples := range []bool{false, true} {
		for _, c := range columns {
			want := f.signature.shapeOf(c.Name)
			own := slices.ContainsFunc(f.tensors, func(t layout.Tensor) bool { return t.Name == c.Name })
			switch {
			case own || slices.Contains(scalars, c.Name) || len(c.data) == 1 && slices.Contains(uniform, c.Name):
				continue
			case want.cols == "vocabulary" && find(columns, "state") != nil:
				want.rows = "states"
			case c.Name == "actions" && f.signature.unit == "steps" && !f.settings.Continuous:
				want.cols = "1"
			}
			for side, name := range []string{want.rows, want.cols} {
				n, noun := []int{c.Rows, c.Cols}[side], []string{"rows", "numbers per row"}[side]
				factor, base, isMultiple := strings.Cut(name, "·")
				name = cmp.Or(base, same[name], name)
				fixed, err := strconv.Atoi(name)
				times, _ := strconv.Atoi(factor)
				switch first, known := sizes[name]; {
				case name == "any" || isMultiple != multiples || side == 1 && c.Rows == 0:
				case err == nil && n != fixed:
					return fmt.Errorf("%s is %d×%d: want the shape %v; the functions of tributary.columns flatten padded tensors", c.Name, c.Rows, c.Cols, want)
				case err == nil:
				case !known:
					sizes[name] = size{n, c.Name}
				case !isMultiple && n != first.n:
					return fmt.Errorf("%s has %d %s and %s has %d: want the same number of %s%s",
						c.Name, n, noun, first.from, first.n, name, copyLayouts[want.rows])
				case isMultiple && (n%max(1, first.n) != 0 || times > 0 && n != times*first.n):
					return fmt.Errorf("%s is %d×%d, and %s has %d %s: want the shape %v%s",
						c.Name, c.Rows, c.Cols, first.from, first.n, name, want, copyLayouts[want.rows])
				}
			}
		}
	}
	for _, name := range []string{"answer", "chosen", "rejected", "generated"} {
		if c, n := find(columns, name), sizes["answers"]; c != nil && c.Rows > 0 && n.from != "" && slices.Max(c.data) >= float64(n.n) {
			return fmt.Errorf("%s has %v, and %s has %d rows: want numbers of answers, from 0", name, slices.Max(c.data), n.from, n.n)
		}
	}
	return nil
}
