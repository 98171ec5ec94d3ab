package catalog

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"tributary/fedopt"
)

// strategyInfo describes a federated strategy. A strategy is shorthand for the job settings in Fields.
type strategyInfo struct {
	Name   string            `json:"name"`
	Doc    string            `json:"doc"`
	From   string            `json:"from,omitempty"`
	Fields map[string]string `json:"fields"`
}

// printStrategies lists the federated strategies, or explains the named one.
func (c *RulesCmd) printStrategies(w io.Writer) error {
	var names []string
	for _, s := range fedopt.Strategies {
		names = append(names, s.Name)
	}
	if s, err := fedopt.Find(c.Rule); err == nil {
		c.Rule = s.Name // Find ignores letter case, but c.list needs the exact name.
	} else if c.Rule != "" {
		return err
	}
	describe := func(name string) (described, error) {
		s, err := fedopt.Find(name)
		x := describeStrategy(s)
		return &x, err
	}
	return c.list(w, names, nil, describe, "A job file names one as strategy: NAME, beside a section federated.")
}

func describeStrategy(s *fedopt.Strategy) strategyInfo {
	x := strategyInfo{Name: s.Name, Doc: s.Doc, From: s.Paper, Fields: map[string]string{"optimizer.rule": s.Rule}}
	put := func(path string, value any, said bool) {
		if said {
			x.Fields[path] = text(value)
		}
	}
	for name, value := range s.Hyper {
		put("optimizer.hyper."+name, value, true)
	}
	for name, value := range s.Aggregate.Hyper {
		put("aggregate.hyper."+name, value, true)
	}
	put("optimizer.schedule.kind", s.Schedule, s.Schedule != "")
	put("aggregate.rule", s.Aggregate.Rule, s.Aggregate.Rule != "")
	put("aggregate.by", s.Aggregate.By, s.Aggregate.By != "")
	put("federated.local.mu", s.LocalWork.Mu, s.LocalWork.Mu > 0)
	put("federated.local.adapt", s.LocalWork.Adapt, s.LocalWork.Adapt > 0)
	put("federated.local.second_order", true, s.LocalWork.SecondOrder)
	put("federated.local.loss", "start", s.LocalWork.LossAtStart)
	put("federated.invite", s.Invite, s.Invite > 0)
	put("closing.late", "count", s.Invite > 0)
	return x
}

// settings returns the strategy's fields with their values, sorted by path.
func (x *strategyInfo) settings() []string {
	var out []string
	for _, path := range slices.Sorted(maps.Keys(x.Fields)) {
		out = append(out, path+" "+x.Fields[path])
	}
	return out
}

// entry prints the strategy's entry in the list of strategies.
func (x *strategyInfo) entry(w io.Writer) {
	fmt.Fprintf(w, "%s: %s\n    %s\n", x.Name, x.Doc, strings.Join(x.settings(), ", "))
}

// page prints the strategy's full description.
func (x *strategyInfo) page(w io.Writer) error {
	fmt.Fprintf(w, "%s: %s\n", x.Name, x.Doc)
	if x.From != "" {
		fmt.Fprintf(w, "from %s\n", x.From)
	}
	_, err := fmt.Fprintf(w, "\nsets\n  %s\n", strings.Join(x.settings(), "\n  "))
	return err
}
