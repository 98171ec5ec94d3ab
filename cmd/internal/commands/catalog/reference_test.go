package catalog

import (
	"fmt"
	"strings"
	"testing"

	"tributary/fedopt"
	"tributary/internal/research/estimate"
	"tributary/internal/test/pagetest"
	"tributary/objective"
	"tributary/optim"
	"tributary/world"
)

// docs/reference/optimizers.md contains every optimizer's own description.
func TestOptimizersPage(t *testing.T) {
	var table, rules strings.Builder
	for _, name := range optim.Names() {
		x, err := describeRule(name)
		if err != nil {
			t.Fatal(err)
		}
		if x.Formula == "" || len(x.Differs) == 0 {
			t.Errorf("%s: its Def lacks a formula, or says nothing of where it differs from its paper", name)
		}
		sparse := ""
		if x.RowSparse {
			sparse = "yes"
		}
		bytes := fmt.Sprint(x.MatrixBytes)
		if x.MatrixBytes != x.VectorBytes {
			bytes = fmt.Sprintf("%d, vectors %d", x.MatrixBytes, x.VectorBytes)
		}
		pushes := strings.Join(x.pushes(), "; then ")
		fmt.Fprintf(&table, "| [`%s`](#%s) | %s | %s | %s | %s | %s |\n", name, name, pagetest.Escape(x.Doc), pushes, x.passes(), bytes, sparse)
		fmt.Fprintf(&rules, "\n## `%s`\n\n%s.  \n%s.\n\n%s\n\n", name, sentence(x.Doc), x.From, pagetest.Escape(wrap(x.Formula)))
		rules.WriteString(hyperTable(x.Hypers))
		rules.WriteString(markdownList(x.Differs))
	}
	pagetest.Keep(t, "../../../../docs/reference/optimizers.md", "# Optimizers of the servers\n\n"+
		"All values of `optimizer.rule`, as `tributary rules NAME` explains them: formula, hyper-parameters, and where each differs from its\n"+
		"paper and from public implementations. [How to choose](../optimizers.md). *State* is in bytes per parameter,\n"+
		"beside the four of the parameter itself. A pass without sums is element-wise, and a sum is a global reduction.\n\n"+
		"| optimizer | | pushed | passes | state | sparse gradients |\n| --- | --- | --- | --- | --- | --- |\n"+table.String()+rules.String())
}

// docs/reference/objectives.md contains every objective's own description.
func TestObjectivesPage(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Objectives\n\nAll losses of `objective`, as `tributary rules --objective NAME` explains them. [How to choose](../research/objectives.md).\n\n" +
		"If an objective aims at something other than accuracy, its entry defines a metric. A run reports that metric first, in\n" +
		"its output, its curves, `summary.json` and the dashboard. Accuracy and test loss follow it.\n")
	for _, name := range objective.Names() {
		x := describeObjective(name)
		if x.Formula == "" || x.From == "" {
			t.Errorf("%s: its Def lacks a formula or a paper", name)
		}
		if d, _ := objective.Lookup(name); len(metricNotes(&d)) != len(d.Metrics) {
			t.Errorf("%s: metricDocs lacks one of its metrics", name)
		}
		fmt.Fprintf(&b, "\n## `%s`\n\n%s.  \n%s.\n\n%s\n\n", name, pagetest.Escape(sentence(x.Doc)), x.From, pagetest.Escape(wrap(x.Formula)))
		if n := x.needs(); n != "" {
			fmt.Fprintf(&b, "Needs %s.\n\n", n)
		}
		fmt.Fprintf(&b, "[From Python](../research/python-losses.md): %s.\n\n", pagetest.Escape(x.fromPython()))
		b.WriteString(hyperTable(x.Hypers))
		b.WriteString(markdownList(x.Notes))
	}
	pagetest.Keep(t, "../../../../docs/reference/objectives.md", b.String())
}

// docs/reference/worlds.md contains every world's own description.
func TestWorldsPage(t *testing.T) {
	page := "# Worlds\n\nAll values of `world`, as `tributary rules --world NAME` explains them. [How policies are trained](../research/policies.md).\n"
	for _, name := range world.Names() {
		x := describeWorld(name)
		page += fmt.Sprintf("\n## `%s`\n\n%s. %s\n\n%s", name, pagetest.Escape(sentence(x.Doc)), x.Formula, hyperTable(x.Hypers))
	}
	pagetest.Keep(t, "../../../../docs/reference/worlds.md", page)
}

// docs/reference/estimates.md contains every gradient estimator's own description.
func TestEstimatesPage(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Estimates\n\nAll values of `estimate`, as `tributary rules --estimate NAME` explains them.\n")
	for _, name := range estimate.Names() {
		x := describeEstimate(name)
		if x.Formula == "" || x.From == "" {
			t.Errorf("%s: its Def lacks a formula or a paper", name)
		}
		fmt.Fprintf(&b, "\n## `%s`\n\n%s.  \n%s.\n\n%s\n\n", name, pagetest.Escape(sentence(x.Doc)), x.From, pagetest.Escape(wrap(x.Formula)))
		b.WriteString(hyperTable(x.Hypers))
		b.WriteString(markdownList(x.Notes))
	}
	pagetest.Keep(t, "../../../../docs/reference/estimates.md", b.String())
}

// docs/reference/strategies.md lists the fields that each strategy sets.
func TestStrategiesPage(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Federated strategies\n\nAll values of `strategy`, as `tributary rules --strategy` prints them. A strategy is shorthand for the fields in its row,\nand your own values take precedence. `MimeLite`, `MAML` and `FOMAML` need a built-in model.\n" +
		"[How to choose](../federated.md#strategies).\n\n| strategy | | sets |\n| --- | --- | --- |\n")
	for i := range fedopt.Strategies {
		x := describeStrategy(&fedopt.Strategies[i])
		from := ""
		if x.From != "" {
			from = ". " + x.From
		}
		fmt.Fprintf(&b, "| `%s` | %s%s | `%s` |\n", x.Name, pagetest.Escape(sentence(x.Doc)), from, strings.Join(x.settings(), "`, `"))
	}
	pagetest.Keep(t, "../../../../docs/reference/strategies.md", b.String())
}

// sentence capitalizes text, unless it begins with a name.
func sentence(text string) string {
	first, rest, _ := strings.Cut(text, " ")
	if _, name := optim.Lookup(first); name || first == "" {
		return text
	}
	return strings.ToUpper(first[:1]) + first[1:] + " " + rest
}

func hyperTable(all []hyperInfo) string {
	if len(all) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("| hyper-parameter | default | range | |\n| --- | --- | --- | --- |\n")
	for _, h := range all {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", h.Name, text(h.Default), pagetest.Escape(h.Range), pagetest.Escape(h.Doc))
	}
	return b.String()
}

func markdownList(items []string) string {
	var b strings.Builder
	for i, x := range items {
		if i == 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "* %s\n", pagetest.Escape(x))
	}
	return b.String()
}
