package losses

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/internal/base/mistake"
	"tributary/internal/base/rng"
	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
)

// matrix is a named tensor (a "column" of the batch) in a request or reply. Its data follows the message's JSON line.
type matrix struct {
	Name string `json:"name"`
	Rows int    `json:"rows"`
	Cols int    `json:"cols"`
	// Float32 says that the numbers travel as float32, and not as float64. A derivative travels like its column.
	Float32 bool `json:"float32,omitempty"`
	data    []float64
}

var (
	// scalars names the columns that hold one number for the whole batch. A formula silently reads a missing one as 0.
	scalars = strings.Fields("seed epoch progress update updates last probe episode_steps group_size")
	// knownColumns are valid for some losses only. Other losses report them as unused, not as misspelled.
	knownColumns = strings.Fields("ref ref_logits chosen rejected advantage correct preference win_rate weights mask advantages returns baseline")
	// groupColumns are returned by Python's tributary.columns.groups, even for a loss that does not read them.
	groupColumns = strings.Fields("old group reward")
	// indexes names the columns that must hold whole numbers of 0 or more.
	indexes = strings.Fields(`labels token state answer len chosen rejected generated calibration revisions degree turn
		seed epoch update updates last episode_steps group_size`)
	// fractions names the columns that must hold numbers from 0 to 1.
	fractions = strings.Fields("preference win_rate duels terminated truncated finished")
)

func find(columns []matrix, name string) *matrix {
	if i := slices.IndexFunc(columns, func(m matrix) bool { return m.Name == name }); i >= 0 {
		return &columns[i]
	}
	return nil
}

// check returns an error for a batch whose loss would be wrong or undefined.
func (f *formula) check(op string, columns []matrix) error {
	accepted := f.accepted()
	fromGroups := !slices.ContainsFunc(groupColumns, func(name string) bool { return find(columns, name) == nil })
	for _, c := range columns {
		fractional := slices.IndexFunc(c.data, func(x float64) bool { return !(x >= 0 && x <= 1<<53) || x != math.Trunc(x) })
		switch {
		case !slices.Contains(accepted, c.Name) && slices.Contains(knownColumns, c.Name),
			f.signature.unit == "answers" && slices.Contains(groupColumns, c.Name) && !fromGroups && !slices.Contains(f.Columns, c.Name):
			return fmt.Errorf("the loss takes no column %q, and would ignore it: leave it out, or choose a loss that reads it; this one reads %s",
				c.Name, strings.Join(f.signature.Columns, ", "))
		case !slices.Contains(accepted, c.Name):
			return fmt.Errorf("the loss takes no column %q: %s", c.Name, optim.Suggest(c.Name, slices.Concat(f.signature.Columns, f.signature.Optional)))
		case slices.Contains(scalars, c.Name) && len(c.data) != 1:
			return fmt.Errorf("%s has %d numbers: want one", c.Name, len(c.data))
		case slices.Contains(fractions, c.Name) && slices.ContainsFunc(c.data, outsideUnit):
			return fmt.Errorf("%s has %v: want numbers from 0 to 1", c.Name, c.data[slices.IndexFunc(c.data, outsideUnit)])
		case c.Name == "labels" && f.Classes > 0 && slices.ContainsFunc(c.data, func(y float64) bool { return y >= float64(f.Classes) }):
			return fmt.Errorf("labels has %v, and the loss is for %d classes", slices.Max(c.data), f.Classes)
		case c.Name == "logits" && c.Cols == 1 && c.Rows > 1 && slices.Contains(f.signature.Columns, "labels") && f.Name != "legendretron":
			return fmt.Errorf("logits is %d×1: want one logit per class; for a binary model's logit z, pass torch.cat([torch.zeros_like(z), z], 1)", c.Rows)
		case fractional >= 0 && slices.Contains(indexes, c.Name):
			return fmt.Errorf("%s has %v: want whole numbers of 0 or more", c.Name, c.data[fractional])
		case fractional >= 0 && c.Name == "actions" && !f.settings.Continuous:
			return fmt.Errorf("actions has %v: want whole numbers of 0 or more, or a loss made with continuous=True", c.data[fractional])
		case c.Name == "progress" && !(c.data[0] >= 0 && c.data[0] < 1):
			return fmt.Errorf("progress is %v: want the finished fraction of training, from 0 to below 1", c.data[0])
		}
	}
	if err := f.checkShapes(columns); err != nil {
		return err
	}
	steps, group := find(columns, "episode_steps"), find(columns, "group_size")
	for _, c := range columns {
		switch {
		case steps == nil || slices.Contains(scalars, c.Name) || !f.signature.takes(c.Name) || len(c.data) == 1 && slices.Contains(uniform, c.Name):
		case steps.data[0] == 0 || c.Rows%int(steps.data[0]) != 0:
			return fmt.Errorf("%s has %d rows: want whole sequences of episode_steps=%v rows", c.Name, c.Rows, steps.data[0])
		case group != nil && slices.Contains(f.neededScalars(op), "group_size") && (group.data[0] < 2 || c.Rows/int(steps.data[0])%int(group.data[0]) != 0):
			return fmt.Errorf("%s has %d episodes and group_size is %v: want whole groups of 2 or more", c.Name, c.Rows/int(steps.data[0]), group.data[0])
		}
	}
	if logits, actions := find(columns, "logits"), find(columns, "actions"); f.settings.Continuous && logits != nil && actions != nil && logits.Cols != 2*actions.Cols {
		return fmt.Errorf("logits has %d numbers per row and actions has %d: want a mean and a log standard deviation for each", logits.Cols, actions.Cols)
	}
	return f.checkAssumptions(columns)
}

// neededScalars returns the scalar columns that a request of kind op must have, given the loss's hyperparameters.
func (f *formula) neededScalars(op string) (names []string) {
	switch v := f.Hyper(); op {
	case opPrepare:
		if names = []string{"episode_steps"}; v["baseline"] == "shared" || v["advantage"] == "group" || v["advantage"] == "centred" {
			names = append(names, "group_size")
		}
	case opEvaluate:
		names = slices.DeleteFunc(slices.Clone(f.signature.Columns), func(c string) bool { return !slices.Contains(scalars, c) })
		if n, _ := v["pretrain"].(int); n > 0 {
			names = append(names, "epoch")
		}
		if v["surrogate"] == "penalty" && v.Float("target_kl") > 0 {
			names = append(names, "last")
		}
	}
	return names
}

// begin validates the columns of a request and makes them the objective's current batch.
func (f *formula) begin(op string, columns []matrix) error {
	if err := f.check(op, columns); err != nil {
		return err
	}
	for _, name := range f.neededScalars(op) {
		if find(columns, name) == nil {
			return fmt.Errorf("the batch lacks the number %s: pass %s=", name, name)
		}
	}
	var labels []int
	if c := find(columns, "labels"); c != nil {
		for _, y := range c.data {
			labels = append(labels, int(y))
		}
	} else if op == opEvaluate && slices.Contains(f.signature.Columns, "labels") && find(columns, "target") == nil && find(columns, "encodings") == nil {
		// A formula would take missing labels for an empty batch. Only batches with target or encodings need no labels.
		return f.lacks(op, "labels", columns)
	}
	f.Begin(labels)
	for _, c := range columns {
		f.Column(c.Name, c.Rows, c.Cols, c.data)
	}
	number := func(name string) float64 {
		if c := find(columns, name); c != nil {
			return c.data[0]
		}
		return 0
	}
	at := objective.Moment{Own: rng.Key(number("seed")), Epoch: uint64(number("epoch")), Progress: number("progress"), Last: number("last") != 0}
	if find(columns, "update") != nil && op == opEvaluate {
		if number("update") > number("updates") || number("updates") == 0 {
			return fmt.Errorf("update is %v and updates is %v: want the number of finished updates, and their total", number("update"), number("updates"))
		}
		at.Stage = objective.Stage{Update: uint64(number("update")) + 1, Updates: uint64(number("updates")), Probe: number("probe") != 0}
	}
	f.At(at)
	b := f.Batch()
	b.Shape = f.shape()
	b.Shape.Steps, b.Shape.Group = int(number("episode_steps")), int(number("group_size"))
	return nil
}

// lacks returns the error for a batch without the named column. That column may be a fallback that only the built-in
// worker can supply, so the error lists the missing columns of the signature instead, if any are missing.
func (f *formula) lacks(op, name string, columns []matrix) error {
	wanted := f.signature.Columns
	if op == opPrepare {
		wanted = []string{"rewards", "values", "next_values", "terminated", "truncated"}
	}
	missing := slices.DeleteFunc(slices.Clone(wanted), func(c string) bool { return find(columns, c) != nil })
	switch {
	case slices.Contains(missing, name) || op == opPredict:
		missing = []string{name}
	case len(missing) == 0 && name == "logits" && f.Hyper()["ent_coef"] != nil:
		missing = []string{"entropy or logits"}
	case len(missing) == 0:
		missing = []string{name}
	}
	advice := fmt.Sprintf("tributary rules --objective %s lists the columns", f.Name)
	if note := f.signature.Note; strings.HasPrefix(note, missing[0]+" ") {
		advice = note + "; " + advice
	}
	return fmt.Errorf("the batch lacks %s; %s", strings.Join(missing, ", "), advice)
}

// explain converts the panic of a formula into an error. Formulas panic on missing columns, shapes that do not fit and
// indexes out of range, which the built-in worker never produces.
func (f *formula) explain(op string, panicked any, columns []matrix) error {
	if panicked == tape.ErrLimit {
		return fmt.Errorf("this batch needs more than %.1f GB, which is half of the memory: use a smaller batch, or shorter lists or answers", float64(f.memory)/1e9)
	}
	if name, ok := panicked.(mistake.MissingColumn); ok {
		return f.lacks(op, string(name), columns)
	}
	var shapes []string
	for _, c := range columns {
		shapes = append(shapes, fmt.Sprintf("%s %d×%d", c.Name, c.Rows, c.Cols))
	}
	return fmt.Errorf("the columns do not fit together (%v): check their shapes and indexes: %s", panicked, strings.Join(shapes, ", "))
}
