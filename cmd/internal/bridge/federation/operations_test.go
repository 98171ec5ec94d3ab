package federation

import (
	"errors"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/bridge/training"
)

// The protocol's page describes every operation.
func TestOperations(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/internals/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	section := regexp.MustCompile(`(?s)\n## An attached process\n.*?\n## `).FindString(string(page))
	for name := range Operations(training.NewSession(nil, training.Options{})) {
		if !strings.Contains(section, "`"+name+"`") {
			t.Errorf("docs/internals/protocol.md does not describe the request %s", name)
		}
	}
}

func TestRefusedOperations(t *testing.T) {
	for want, o := range map[string]training.Options{
		"":                                {},
		"client nodes serve steer submit": {Offline: true},
		"serve steer submit":              {WorkerFile: &training.WorkerFile{Refuse: errors.New}},
	} {
		ops := Operations(training.NewSession(nil, o))
		got := slices.DeleteFunc(slices.Sorted(maps.Keys(ops)), func(name string) bool { return ops.Check(name) == nil })
		if strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
