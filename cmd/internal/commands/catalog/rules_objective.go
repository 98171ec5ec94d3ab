package catalog

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"tributary/cmd/internal/bridge/losses"
	"tributary/objective"
)

// objectiveInfo describes an objective (a loss), a gradient estimator, or a world (an RL environment).
type objectiveInfo struct {
	Name    string      `json:"name"`
	Doc     string      `json:"doc"`
	From    string      `json:"from"`
	Formula string      `json:"formula"`
	Notes   []string    `json:"notes,omitempty"`
	Columns []string    `json:"columns,omitempty"`
	Classes int         `json:"classes,omitempty"`
	Library bool        `json:"library,omitempty"` // Only a user's own Go worker can use the objective.
	Hypers  []hyperInfo `json:"hypers"`
	// Python describes the objective's arguments in Python's tributary.loss. It is nil for estimators and worlds.
	Python  *losses.Signature `json:"python,omitempty"`
	section string            // its key in a job file: "objective", "estimate" or "world"
}

// printObjectives lists the objectives, or explains the named one.
func (c *RulesCmd) printObjectives(w io.Writer) error {
	describe := func(name string) (described, error) {
		x := describeObjective(name)
		return &x, nil
	}
	if c.Rule != "" && !slices.Contains(objective.Names(), c.Rule) {
		return fmt.Errorf("%w %q: %s", objective.ErrUnknown, c.Rule, objective.Suggest(c.Rule))
	}
	return c.list(w, objective.Names(), objective.ErrUnknown, describe, "A job file names one as objective: NAME. Without one the loss is cross-entropy. More on one: tributary rules --objective NAME")
}

func describeObjective(name string) objectiveInfo {
	d, _ := objective.Lookup(name)
	x := objectiveInfo{Name: name, Doc: d.Doc, From: d.Paper, Formula: d.Formula, Notes: d.Notes, Columns: d.Columns, Classes: d.Classes,
		Library: d.Library, Hypers: []hyperInfo{}, section: "objective"}
	x.Notes = slices.Concat(x.Notes, metricNotes(&d))
	signature := losses.SignatureOf(&d)
	x.Python = &signature
	for _, h := range d.Hypers {
		x.Hypers = append(x.Hypers, hyperInfo{h.Name, h.Default, h.Range(), h.Doc})
	}
	return x
}

// metricDocs defines the metrics of the built-in objectives, by name.
var metricDocs = map[string]string{
	"ndcg":            "the mean NDCG of the lists, with the objective's k and gains. Tied items share their gains, and a list without relevant items counts as 1",
	"welfare":         "the mean over the auctions of the winner's bid times its click. The highest product of bid and predicted click rate wins",
	"mean_return":     "the mean over the rows of the return times the sign of the forecast, without costs",
	"group_gap":       "the difference between the groups' rates of positive predictions; with equalized_odds, the larger difference within a label. A model that predicts one class has no gap, so read the accuracy too",
	"flip_rate":       "the share of examples with a counterpart whose predicted class differs from the counterpart's. A model that predicts one class has no flips, so read the accuracy too",
	"robust_accuracy": "the accuracy on up to 1,000 examples after 20 steps of projected gradient ascent within eps, which is a share of each column's range. A stronger attack may lower it",
}

// metricNotes explains the metrics that a run with the objective reports.
func metricNotes(d *objective.Def) []string {
	var notes []string
	for _, m := range d.Metrics {
		if doc, ok := metricDocs[m.Name]; ok {
			notes = append(notes, fmt.Sprintf("A run reports %s on the test set: %s.", m.Name, doc))
		}
	}
	return notes
}

// needs describes the data that the objective needs.
func (x *objectiveInfo) needs() string {
	var out []string
	if x.Classes > 0 {
		out = append(out, fmt.Sprintf("%d classes", x.Classes))
	}
	if len(x.Columns) > 0 {
		out = append(out, "columns "+strings.Join(x.Columns, ", "))
	}
	if x.Library {
		out = append(out, "a worker of your own, in Go")
	}
	return strings.Join(out, "; ")
}

// fromPython says whether Python's tributary.loss supports the objective, and which data columns the call takes.
func (x *objectiveInfo) fromPython() string {
	s := x.Python
	if s.Refused != "" {
		return "no, because " + s.Refused
	}
	text := "yes, with the columns " + strings.Join(s.Columns, ", ")
	if len(s.Optional) > 0 {
		text += " (optional: " + strings.Join(s.Optional, ", ") + ")"
	}
	if s.Note != "" {
		text += "; " + s.Note
	}
	return text + ". Layout: " + s.Layout
}

// entry prints the objective's entry in the list of objectives.
func (x *objectiveInfo) entry(w io.Writer) {
	fmt.Fprintf(w, "%s: %s\n", x.Name, x.Doc)
	var facts []string
	for _, h := range x.Hypers {
		facts = append(facts, h.Name+" "+text(h.Default))
	}
	if n := x.needs(); n != "" {
		facts = append(facts, "needs "+n)
	}
	if x.Python != nil && x.Python.Refused != "" {
		facts = append(facts, "not from Python")
	} else if x.Python != nil {
		facts = append(facts, "works from Python")
	}
	if len(facts) > 0 {
		fmt.Fprintf(w, "    %s\n", strings.Join(facts, ", "))
	}
}

// page prints the objective's full description.
func (x *objectiveInfo) page(w io.Writer) error {
	fmt.Fprintf(w, "%s: %s\n", x.Name, x.Doc)
	if x.From != "" {
		fmt.Fprintf(w, "from %s\n", x.From)
	}
	if n := x.needs(); n != "" {
		fmt.Fprintf(w, "needs %s\n", n)
	}
	if x.Python != nil {
		fmt.Fprintln(w, wrap("from Python (tributary.loss): "+x.fromPython()))
	}
	fmt.Fprintf(w, "\n%s\n", wrap(x.Formula))
	if len(x.Hypers) > 0 {
		fmt.Fprintf(w, "\nhyper-parameters, under %s.hyper\n", x.section)
	}
	tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	for _, h := range x.Hypers {
		fmt.Fprintf(tw, "  %s\t%s\t%s (%s)\n", h.Name, text(h.Default), h.Doc, h.Range)
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	return notes(w, "to know", x.Notes)
}
