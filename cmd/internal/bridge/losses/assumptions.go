package losses

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/gonum/floats"
)

// assumption is a property of a batch that some losses rely on. Built-in workers ensure it, but Python callers may not.
type assumption struct {
	of   string // the objectives that rely on it: their names, or "@NAME" for all that need the column NAME
	text string // the property in words, for Signature.Layout and for error messages
	// broken describes how a batch violates the assumption, or returns "" if the assumption holds. The batch's shapes
	// are already checked. broken is nil if no check is possible.
	broken func(f *formula, get func(name string) matrix) string
}

func (a *assumption) applies(name string, s *Signature) bool {
	column, byColumn := strings.CutPrefix(a.of, "@")
	return byColumn && slices.Contains(s.Columns, column) || slices.Contains(strings.Fields(a.of), name)
}

type getter = func(name string) matrix

var assumptions = []assumption{
	{"oko", "each k + 2 consecutive examples are a set, with two of one class and one each of k other classes", func(f *formula, get getter) string {
		size := f.Hyper().Int("k") + 2
		for set := range slices.Chunk(get("labels").data, size) {
			if len(set) != size || len(count(set)) != size-1 {
				return fmt.Sprintf("a set has the labels %v", set)
			}
		}
		return ""
	}},
	{"grpo dr_grpo difficulty_prior gcpo mpo disco full_step_dpo online_nash cgpo",
		"the answers to one prompt share a group, so rewards for columns.groups have the shape (prompts, answers per prompt)", alone("group", 1)},
	{"rpg trpa", "the answers to one prompt share a group", nil},
	{"@list", "the items of one query share a number in list", alone("list", 2)},
	{"@auction", "the ads of one auction share a number in auction", alone("auction", 2)},
	{"@chosen", "chosen and the other side of a pair are rows of answers, as columns.pairs builds them", nil},
	{"online_nash", "a row of duels has the answer's win rate against each answer of its group", func(_ *formula, get getter) string {
		sizes, width := slices.Collect(maps.Values(count(get("group").data))), get("duels").Cols
		return when(slices.ContainsFunc(sizes, func(n int) bool { return n != width }), "a group does not have %d answers", width)
	}},
	{"cgpo", "base is 1 for one answer of each group", func(f *formula, get getter) string {
		var groups []float64
		for i, x := range get("base").data {
			if x != 0 && i < get("group").Rows {
				groups = append(groups, get("group").data[i])
			}
		}
		all := len(count(get("group").data))
		return when(f.Hyper()["form"] != "codpo" && (len(groups) != all || len(count(groups)) != all), "%d groups have %d base answers", all, len(groups))
	}},
	{"modpo", "w has a weight for the preference and for each column of other_rewards", func(f *formula, get getter) string {
		others, weights := get("other_rewards").Cols, len(f.Hyper().List("w"))
		return when(others > 0 && weights != others+1, "there are %d other rewards and %d weights", others, weights)
	}},
	{"srpo", "revisions names four answers for each pair: w|w, w|l, l|w and l|l", nil},
	{"remax dmpo full_step_dpo pqm apa vas ipl shiq", "the tokens of an answer are consecutive rows, in order", func(f *formula, get getter) string {
		owners := get("answer").data
		return when(len(slices.Compact(slices.Clone(owners))) != len(count(owners)), "the tokens of several answers are mixed")
	}},
	{"orpo asft", "logp has log-probabilities, which are 0 or less", func(_ *formula, get getter) string {
		return when(slices.ContainsFunc(get("logp").data, func(x float64) bool { return x > 1e-2 }), "logp has positive numbers")
	}},
	{"antidote rationale_contrastive", "the copies of one example are consecutive rows, as in a tensor (examples, copies, classes)", nil},
	{"rationale_contrastive", "the first copy is the one reduced to its reasons", nil},
	{"correctness_aware", "transformed has the first copy of all examples, then the second and the third, as in a tensor (3, examples, classes)", nil},
	{"dann cdan", "features has the rows of the source domain, then those of the target domain", func(f *formula, get getter) string {
		source, rows, target := get("labels").Rows, get("features").Rows, get("target_domain").Rows
		return when(rows > 0 && (rows <= source || target > 0 && rows != source+target), "features has %d rows for %d labelled examples", rows, source)
	}},
	{"road_features", "features has a row for each example", func(_ *formula, get getter) string {
		examples, rows := get("labels").Rows, get("features").Rows
		return when(rows > 0 && rows != examples, "features has %d rows for %d examples", rows, examples)
	}},
	{"t_ppo", "the columns earlier.* have the same number of rows for each environment, in order, padded to whole windows", func(_ *formula, get getter) string {
		rows := get("earlier.values").Rows
		differs := func(name string) bool { n := get("earlier." + name).Rows; return n > 0 && n != rows }
		return when(slices.ContainsFunc([]string{"old_values", "returns", "mask"}, differs), "earlier.values has %d rows, unlike another column", rows)
	}},
	{"road road_features", "group is 0 or 1", func(_ *formula, get getter) string {
		return when(slices.ContainsFunc(get("group").data, outsideUnit), "group has other numbers")
	}},
	{"sy_con", "in the form moco, all rows are unit vectors", func(_ *formula, get getter) string {
		for _, name := range strings.Fields("q k p z_old queue_key queue_old") {
			for row := range slices.Chunk(get(name).data, max(1, get(name).Cols)) {
				if length := floats.Norm(row, 2); length != 0 && math.Abs(length-1) > 0.05 {
					return fmt.Sprintf("%s has a row of the length %.3g", name, length)
				}
			}
		}
		return ""
	}},
	{"legendretron", "logits has a number for each class, or for all but the last", func(f *formula, get getter) string {
		width, classes := get("logits").Cols, get("z0.weight").Cols+1
		return when(width > classes, "logits has %d numbers per row for classes=%d", width, classes)
	}},
	{"orchestrated_value", "outputs has all heads side by side", func(f *formula, get getter) string {
		width, want := get("outputs").Cols, f.Policy.Outputs(f.Hyper(), f.shape())
		return when(width > 0 && width != want, "outputs has %d numbers per row, and the heads have %d", width, want)
	}},
	{"@episode_steps", "each episode_steps consecutive rows are one environment's steps, in order, as columns.rollout builds them", nil},
}

// checkAssumptions returns an error for the first assumption of the formula that the batch breaks.
func (f *formula) checkAssumptions(columns []matrix) error {
	get := func(name string) matrix {
		if c := find(columns, name); c != nil {
			return *c
		}
		return matrix{}
	}
	for _, a := range assumptions {
		if a.broken == nil || !a.applies(f.Name, &f.signature) {
			continue
		}
		if text := a.broken(f, get); text != "" {
			return fmt.Errorf("%s, but the loss needs a batch in which %s", text, a.text)
		}
	}
	return nil
}

// alone returns a check that fails if every row has a different ID in column, because groups of one row give no
// gradient. The check passes if the batch has the column advantage, or fewer rows than the argument least.
func alone(column string, least int) func(*formula, getter) string {
	return func(_ *formula, get getter) string {
		ids := get(column).data
		return when(len(ids) >= least && len(count(ids)) == len(ids) && get("advantage").Rows == 0, "every %s has only one row", column)
	}
}

func count(numbers []float64) map[float64]int {
	n := map[float64]int{}
	for _, x := range numbers {
		n[x]++
	}
	return n
}

func outsideUnit(x float64) bool { return x < 0 || x > 1+1e-6 }

func when(broken bool, format string, args ...any) string {
	if !broken {
		return ""
	}
	return fmt.Sprintf(format, args...)
}
