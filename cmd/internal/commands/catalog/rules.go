// Package catalog implements the commands rules and fields, which explain optimizers, losses and the fields of a job
// file.
package catalog

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/core/aggregate"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// RulesCmd lists the optimizers, the aggregation rules or the federated strategies, or
// explains one.
type RulesCmd struct {
	Rule      string `arg:"" optional:"" name:"rule" help:"Name to explain; without one, all are listed."`
	Aggregate bool   `help:"Aggregation rules, instead of optimizers."`
	Strategy  bool   `help:"Federated strategies, instead of optimizers."`
	Objective bool   `help:"Losses of built-in models, instead of optimizers."`
	Estimate  bool   `help:"Gradient estimators that use only loss values, instead of optimizers."`
	World     bool   `help:"Environments (worlds) for reinforcement learning, instead of optimizers."`
	JSON      bool   `name:"json" help:"Print JSON."`
}

// Run prints the rules.
func (c *RulesCmd) Run() error { return c.print(cli.Out) }

func (c *RulesCmd) print(w io.Writer) error {
	switch {
	case c.Strategy:
		return c.printStrategies(w)
	case c.Objective:
		return c.printObjectives(w)
	case c.World:
		return c.printWorlds(w)
	case c.Estimate:
		return c.printEstimates(w)
	}
	_, combines := aggregate.Lookup(c.Rule)
	_, updates := optim.Lookup(c.Rule)
	if c.Aggregate || combines && !updates {
		return c.printAggregations(w)
	}
	if _, loss := objective.Lookup(c.Rule); loss && !updates {
		return c.printObjectives(w)
	}
	describe := func(name string) (described, error) {
		r, err := describeRule(name)
		return &r, err
	}
	names := optim.Names()
	if c.Rule == optim.External {
		names = []string{c.Rule}
	}
	return c.list(w, names, optim.ErrUnknownRule, describe, "Pushes, passes and state are those of the default hyper-parameters. More on one: tributary rules NAME")
}

// described is a rule that can be printed as an entry of a list, as its own page, or as JSON.
type described interface {
	entry(io.Writer)
	page(io.Writer) error
}

// list prints the full description of the rule c.Rule or, if c.Rule is empty, a short entry for each name in names. The
// last argument is a footer for that list. If c.Rule is not in names, the error wraps the sentinel named unknown.
func (c *RulesCmd) list(w io.Writer, names []string, unknown error, describe func(string) (described, error), last string) error {
	if c.Rule != "" {
		if !slices.Contains(names, c.Rule) {
			return fmt.Errorf("%w %q: %s", unknown, c.Rule, optim.Suggest(c.Rule, names))
		}
		names = []string{c.Rule}
	}
	all := make([]described, len(names))
	for i, name := range names {
		var err error
		if all[i], err = describe(name); err != nil {
			return err
		}
	}
	switch {
	case c.JSON && c.Rule != "":
		return json.NewEncoder(w).Encode(all[0])
	case c.JSON:
		return json.NewEncoder(w).Encode(all)
	case c.Rule != "":
		return all[0].page(w)
	}
	for _, r := range all {
		r.entry(w)
	}
	_, err := fmt.Fprintln(w, "\n"+last)
	return err
}

// ruleInfo describes an optimizer with its default hyper-parameters.
type ruleInfo struct {
	Name string `json:"name"`
	Doc  string `json:"doc"`
	From string `json:"from"`
	// Formula may have several lines. Differs lists deviations from the paper and public implementations, a line each.
	Formula string   `json:"formula"`
	Differs []string `json:"differs,omitempty"`
	// Pushes describes each gradient that a worker sends for one update, in order. Most rules need one; SAM needs two.
	Pushes []pushInfo `json:"pushes"`
	// SomeSteps lists the kinds of tensor (optim.Role) that workers push only in some steps, such as Hessian samples.
	SomeSteps []string `json:"some_steps,omitempty"`
	Loss      bool     `json:"loss"`
	// Evaluated names the optimizer state tensor that evaluation uses in place of the parameters, or is empty.
	Evaluated string `json:"evaluated,omitempty"`
	// Perturbed describes the point at which workers compute gradients, if that differs from the parameters.
	Perturbed string     `json:"perturbed,omitempty"`
	RowSparse bool       `json:"row_sparse"`
	Slots     []slotInfo `json:"slots"`
	// MatrixBytes and VectorBytes are the bytes of element-wise state per parameter, in weight matrices and vectors.
	MatrixBytes int         `json:"matrix_bytes_per_parameter"`
	VectorBytes int         `json:"vector_bytes_per_parameter"`
	Hypers      []hyperInfo `json:"hypers"`
}

type pushInfo struct {
	Roles  []string          `json:"roles"`
	Passes [][]reductionInfo `json:"passes"`
}

type reductionInfo struct {
	Name   string `json:"name"`
	Op     string `json:"op"`
	Over   string `json:"over"`
	Values int    `json:"values"` // the number of results for each unit that Over names, such as a row
}

// String describes the reduction in words.
func (r reductionInfo) String() string {
	s := fmt.Sprintf("%s %q over %s", r.Op, r.Name, each(r.Over))
	if r.Values > 1 {
		s += fmt.Sprintf(" (%d values)", r.Values)
	}
	return s
}

// each returns the phrase for what a reduction covers: "each row", "each tensor" and so on, or "the model".
func each(class string) string {
	if class == classes[optim.Model] {
		return "the model"
	}
	return "each " + class
}

// slotInfo describes an optimizer state tensor. Matrix gives the state's granularity for a weight matrix: "row" means
// one value per row. Vector gives the same for a weight vector. Each is empty if such weights do not have this state.
type slotInfo struct {
	Name   string `json:"name"`
	Matrix string `json:"matrix"`
	Vector string `json:"vector"`
}

type hyperInfo struct {
	Name    string `json:"name"`
	Default any    `json:"default"`
	Range   string `json:"range"`
	Doc     string `json:"doc"`
}

var ops = map[optim.Op]string{optim.Sum: "sum", optim.Max: "maximum", optim.Gather: "gather"}

var classes = map[optim.Class]string{
	optim.Element: "parameter", optim.Row: "row", optim.Column: "column", optim.Tensor: "tensor", optim.Model: "model",
	optim.LastRow: "row of the last two dimensions", optim.LastColumn: "column of the last two dimensions", optim.RowPair: "pair in a row",
}

func describeRule(name string) (ruleInfo, error) {
	d, _ := optim.Lookup(name)
	rule, err := optim.New[float32](name, nil)
	if err != nil {
		return ruleInfo{}, fmt.Errorf("%s with default hyper-parameters: %w", name, err)
	}
	spec := rule.Spec()
	x := ruleInfo{Name: name, Doc: d.Doc, From: d.Paper, Formula: d.Formula, Differs: d.Differs, Loss: spec.NeedsLoss, Evaluated: spec.Eval,
		RowSparse: spec.Runs, Slots: []slotInfo{}}
	if spec.Perturb != nil {
		x.Perturbed = spec.Perturb.Text
	}
	needed := map[string]bool{}
	for _, ph := range spec.Phases {
		p := pushInfo{Roles: []string{}}
		for _, role := range ph.Needs {
			p.Roles = append(p.Roles, role.String())
			needed[role.String()] = true
		}
		for _, ps := range ph.Passes {
			reductions := []reductionInfo{}
			for _, rd := range ps.Reduce {
				reductions = append(reductions, reductionInfo{rd.Name, ops[rd.Op], classes[rd.Over], max(1, rd.Width)})
			}
			p.Passes = append(p.Passes, reductions)
		}
		x.Pushes = append(x.Pushes, p)
	}
	for _, role := range spec.AllRoles() {
		if !needed[role.String()] {
			x.SomeSteps = append(x.SomeSteps, role.String())
		}
	}
	for i := range spec.Slots {
		sl := slotInfo{Name: spec.Slots[i].Name}
		sl.Matrix, x.MatrixBytes = slotIn(&spec.Slots[i], x.MatrixBytes, 64, 32)
		sl.Vector, x.VectorBytes = slotIn(&spec.Slots[i], x.VectorBytes, 64)
		x.Slots = append(x.Slots, sl)
	}
	for _, h := range d.Hypers {
		x.Hypers = append(x.Hypers, hyperInfo{h.Name, h.Default, h.Range(), h.Doc})
	}
	return x, nil
}

// slotIn returns the granularity, such as "row", of the state tensor sl for weights of the given shape. The argument
// bytes is a running total of state per parameter; sum is that total plus 4 if sl has a value for every element.
func slotIn(sl *optim.Slot, bytes int, shape ...int) (class string, sum int) {
	n := 1
	for _, d := range shape {
		n *= d
	}
	in := sl.In(&layout.Tensor{Name: "x", Shape: shape, Len: n})
	switch {
	case in == nil:
		return "", bytes
	case in.Class == optim.Element:
		bytes += 4 // float32
	}
	return classes[in.Class], bytes
}

// entry prints the optimizer's entry in the list.
func (x *ruleInfo) entry(w io.Writer) {
	hypers := make([]string, len(x.Hypers))
	for i, h := range x.Hypers {
		hypers[i] = h.Name + " " + text(h.Default)
	}
	facts := []string{"pushes " + strings.Join(x.pushes(), ", then "), x.passes()}
	for _, f := range []string{x.points(), x.rowSparse()} {
		if f != "" {
			facts = append(facts, f)
		}
	}
	fmt.Fprintf(w, "%s: %s\n    %s\n    state: %s\n    %s\n", x.Name, x.Doc, strings.Join(facts, "; "), x.state(), strings.Join(hypers, ", "))
}

// page prints the optimizer's full description.
func (x *ruleInfo) page(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintf(tw, "%s\t%s\nfrom\t%s\n", x.Name, x.Doc, x.From)
	for i, p := range x.pushes() {
		fmt.Fprintf(tw, "%s\t%s\n", ordinal("push", i, len(x.Pushes)), p)
	}
	for i, p := range x.Pushes {
		for j, reductions := range p.Passes {
			what := []string{}
			for _, r := range reductions {
				what = append(what, r.String())
			}
			if len(what) == 0 {
				what = []string{"no sums"}
			}
			name := ordinal("pass", j, len(p.Passes))
			if len(x.Pushes) > 1 {
				name += fmt.Sprintf(" of push %d", i+1)
			}
			fmt.Fprintf(tw, "%s\t%s\n", name, strings.Join(what, ", "))
		}
	}
	if p := x.points(); p != "" {
		fmt.Fprintf(tw, "points\t%s\n", p)
	}
	fmt.Fprintf(tw, "state\t%s\n", x.state())
	sparse := "no: every gradient covers the whole model"
	if x.RowSparse {
		sparse = "yes: rows that no gradient names keep parameters and state"
	}
	fmt.Fprintf(tw, "row-sparse\t%s\n", sparse)
	if err := tw.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nhyper-parameters, under optimizer.hyper\n")
	for _, h := range x.Hypers {
		fmt.Fprintf(tw, "  %s\t%s\t%s (%s)\n", h.Name, text(h.Default), h.Doc, h.Range)
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w, "\nPushes, passes and state are those of the defaults; a job's own: tributary explain JOB.yaml")
	if x.Formula != "" {
		fmt.Fprintf(w, "\n%s\n", wrap(x.Formula))
	}
	return notes(w, "differs from the paper and from public implementations", x.Differs)
}

// ordinal labels item i of a list, as in "pass 2". The last argument is the list's length; a sole item gets no number.
func ordinal(name string, i, of int) string {
	if of == 1 {
		return name
	}
	return fmt.Sprintf("%s %d", name, i+1)
}

// pushes describes what a worker sends for one update, with one string for each push.
func (x *ruleInfo) pushes() []string {
	if x.Name == optim.External {
		return []string{optim.Grad.String(), "the new parameters, and each rank's share of the optimizer's state"}
	}
	out := make([]string, len(x.Pushes))
	for i, p := range x.Pushes {
		parts := slices.Clone(p.Roles)
		if i == 0 && len(x.SomeSteps) > 0 {
			parts = append(parts, "in some steps "+strings.Join(x.SomeSteps, ", "))
		}
		if x.Loss {
			parts = append(parts, "the loss")
		}
		out[i] = strings.Join(parts, ", ")
		if i > 0 {
			out[i] += " at the parameters that the servers publish"
		}
	}
	return out
}

// passes describes how many passes over the parameters an update takes, and which sums or maxima they compute.
func (x *ruleInfo) passes() string {
	n := 0
	var over []string
	for _, p := range x.Pushes {
		n += len(p.Passes)
		for _, reductions := range p.Passes {
			for _, r := range reductions {
				if o := r.Op + " over " + each(r.Over); !slices.Contains(over, o) {
					over = append(over, o)
				}
			}
		}
	}
	s := fmt.Sprintf("%d passes", n)
	if n == 1 {
		s = "1 pass"
	}
	if len(over) == 0 {
		return s + " without sums"
	}
	return s + ": " + strings.Join(over, ", ")
}

// points describes which weights are used for evaluation and for gradients, if they are not the stored parameters.
func (x *ruleInfo) points() string {
	var out []string
	if x.Evaluated != "" {
		out = append(out, "evaluated at the state tensor "+x.Evaluated)
	}
	if x.Perturbed != "" {
		out = append(out, "gradients at "+x.Perturbed)
	}
	return strings.Join(out, "; ")
}

func (x *ruleInfo) rowSparse() string {
	if x.RowSparse {
		return "row-sparse"
	}
	return ""
}

func (x *ruleInfo) state() string {
	if x.Name == optim.External {
		return "that of the script's optimizer, which counts against memory_budget"
	}
	if len(x.Slots) == 0 {
		return "none"
	}
	names := make([]string, len(x.Slots))
	for i, s := range x.Slots {
		names[i] = s.Name + where(s)
	}
	n := fmt.Sprintf("%d bytes per parameter", x.MatrixBytes)
	if x.MatrixBytes != x.VectorBytes {
		n = fmt.Sprintf("%d bytes per parameter of matrices, %d of vectors", x.MatrixBytes, x.VectorBytes)
	}
	return n + " in " + strings.Join(names, ", ")
}

// where returns a note on a state tensor's granularity, such as " (8 bytes per row)". It returns "" if the state has
// one value per parameter in both matrices and vectors.
func where(s slotInfo) string {
	per := func(class string) string {
		if class == "" {
			return "none"
		}
		return "8 bytes per " + class
	}
	parameter := classes[optim.Element]
	switch {
	case s.Matrix == parameter && s.Vector == parameter:
		return ""
	case s.Matrix == s.Vector:
		return " (" + per(s.Matrix) + ")"
	case s.Matrix == parameter:
		return " (matrices; vectors: " + per(s.Vector) + ")"
	case s.Vector == parameter:
		return " (vectors; matrices: " + per(s.Matrix) + ")"
	}
	return " (matrices: " + per(s.Matrix) + "; vectors: " + per(s.Vector) + ")"
}

// text formats a default value as it is written in a job file.
func text(x any) string {
	switch x := x.(type) {
	case float64:
		return strings.Replace(strconv.FormatFloat(x, 'g', -1, 64), "e-0", "e-", 1)
	case optim.Pair:
		return "[" + text(x[0]) + ", " + text(x[1]) + "]"
	case optim.List:
		parts := make([]string, len(x))
		for i, f := range x {
			parts[i] = text(f)
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case optim.Settings:
		return "{}"
	}
	return fmt.Sprint(x)
}
