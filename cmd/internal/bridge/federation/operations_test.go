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
	sections := regexp.MustCompile(`(?s)\n## (An attached process|Flower apps)\n.*?\n## `).FindAllString(string(page), -1)
	for name := range Operations(training.NewSession(nil, training.Options{})) {
		if !strings.Contains(strings.Join(sections, ""), "`"+name+"`") {
			t.Errorf("docs/internals/protocol.md does not describe the request %s", name)
		}
	}
}

func TestRefusedOperations(t *testing.T) {
	const unopened = "relay_drop relay_end relay_next relay_send" // These must follow relay_open.
	for want, o := range map[string]training.Options{
		unopened: {},
		"client nodes relay_drop relay_end relay_next relay_open relay_send relay_site serve steer submit": {Offline: true},
		"relay_drop relay_end relay_next relay_open relay_send serve steer submit":                         {WorkerFile: &training.WorkerFile{Refuse: errors.New}},
	} {
		ops := Operations(training.NewSession(nil, o))
		got := slices.DeleteFunc(slices.Sorted(maps.Keys(ops)), func(name string) bool { return ops.Check(name) == nil })
		if strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
