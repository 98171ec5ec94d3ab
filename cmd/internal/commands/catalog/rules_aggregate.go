package catalog

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"tributary/internal/core/aggregate"
)

// aggregationRanks is the number of ranks that the descriptions of aggregation rules assume.
const aggregationRanks = 8

// aggregationInfo describes an aggregation rule with its default hyper-parameters, for a job with Ranks ranks.
type aggregationInfo struct {
	Name    string      `json:"name"`
	Doc     string      `json:"doc"`
	From    string      `json:"from"`
	Formula string      `json:"formula"`
	Notes   []string    `json:"notes,omitempty"`
	By      string      `json:"by,omitempty"`
	Ranks   int         `json:"ranks"`
	Facts   []string    `json:"facts"`
	Hypers  []hyperInfo `json:"hypers"`
}

// printAggregations lists the aggregation rules, or explains the named one.
func (c *RulesCmd) printAggregations(w io.Writer) error {
	describe := func(name string) (described, error) {
		r, err := describeAggregation(name)
		return &r, err
	}
	return c.list(w, aggregate.Names(), aggregate.ErrUnknownRule, describe, "More on one: tributary rules --aggregate NAME. What each is for: docs/aggregation.md")
}

func describeAggregation(name string) (aggregationInfo, error) {
	d, _ := aggregate.Lookup(name)
	x := aggregationInfo{Name: name, Doc: d.Doc, From: d.Paper, Formula: d.Formula, Notes: d.Notes, By: d.By, Ranks: aggregationRanks}
	rule, err := aggregate.New[float32](aggregate.Config{Rule: name}, x.Ranks)
	if err != nil { // The rule may need exactly two ranks.
		x.Ranks = 2
		rule, err = aggregate.New[float32](aggregate.Config{Rule: name}, x.Ranks)
	}
	if err != nil {
		return x, fmt.Errorf("%s with default hyper-parameters: %w", name, err)
	}
	x.Facts = rule.Spec().Describe(x.Ranks)
	for _, h := range d.Hypers {
		x.Hypers = append(x.Hypers, hyperInfo{h.Name, h.Default, h.Range(), h.Doc})
	}
	return x, nil
}

// entry prints the rule's entry in the list of rules.
func (x *aggregationInfo) entry(w io.Writer) {
	fmt.Fprintf(w, "%s: %s\n", x.Name, x.Doc)
	hypers := make([]string, len(x.Hypers))
	for i, h := range x.Hypers {
		hypers[i] = strings.TrimSpace(h.Name + " " + text(h.Default))
	}
	if len(hypers) > 0 {
		fmt.Fprintf(w, "    %s\n", strings.Join(hypers, ", "))
	}
}

// page prints the rule's full description.
func (x *aggregationInfo) page(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintf(tw, "%s\t%s\nfrom\t%s\n", x.Name, x.Doc, x.From)
	by := "defined by the aggregation rule"
	if x.By != "" {
		by = fmt.Sprintf("%s, unless aggregate.by says otherwise (%s)", x.By, strings.Join(aggregate.Bys, ", "))
	}
	fmt.Fprintf(tw, "weights\t%s\n", by)
	name := fmt.Sprintf("%d ranks", x.Ranks)
	for _, f := range x.Facts {
		fmt.Fprintf(tw, "%s\t%s\n", name, f)
		name = ""
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	if len(x.Hypers) > 0 {
		fmt.Fprintf(w, "\nhyper-parameters, under aggregate.hyper\n")
	}
	for _, h := range x.Hypers {
		fmt.Fprintf(tw, "  %s\t%s\t%s (%s)\n", h.Name, text(h.Default), h.Doc, h.Range)
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	if x.Formula != "" {
		fmt.Fprintf(w, "\n%s\n", wrap(x.Formula))
	}
	return notes(w, "to know", x.Notes)
}
