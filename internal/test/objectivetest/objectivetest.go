// Package objectivetest says on which data tests can train each objective.
package objectivetest

import (
	"slices"

	"tributary/internal/builtin/dataset"
	"tributary/internal/test/tier"
	"tributary/objective"
)

// Data names the built-in data set that has what an objective needs.
func Data(name string) string {
	switch d, _ := objective.Lookup(name); {
	case len(d.Columns) > 0:
		data, _ := dataset.Made(d.Columns[0])
		return data
	case d.Classes == 2:
		return "returns"
	}
	return "digits"
}

// Names returns the given ones or, with TRIBUTARY_LONG=1, all objectives that train on data.
func Names(few ...string) []string {
	if !tier.IsLong() {
		return few
	}
	return slices.DeleteFunc(objective.Names(), func(name string) bool {
		d, _ := objective.Lookup(name)
		return d.Constant || d.Library || d.Alone || d.Policy != nil
	})
}
