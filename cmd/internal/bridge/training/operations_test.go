package training

import (
	"errors"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
)

// The protocol's page describes every operation.
func TestOperations(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/internals/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	section := regexp.MustCompile(`(?s)\n## An attached process\n.*?\n## `).FindString(string(page))
	for name := range unconnected(Options{}).operations() {
		if !strings.Contains(section, "`"+name+"`") {
			t.Errorf("docs/internals/protocol.md does not describe the request %s", name)
		}
	}
}

// The lists are written out, so that a change of what an operation needs shows up as a change of this test.
func TestAdmit(t *testing.T) {
	workerFile := Options{WorkerFile: &WorkerFile{Refuse: func(action string) error { return errors.New(action) }}}
	for _, c := range []struct {
		name    string
		options Options
		worker  *client.Worker
		admits  bool // whether want lists the admitted operations or the refused ones
		want    string
	}{
		{"offline", Options{Offline: true}, nil, true, "version"},
		{"before open", Options{}, nil, true, "awaited board delete describe experiment follow load lookup mirror open states stop version watch"},
		{"after open", Options{}, &client.Worker{}, false, "fetch keep post posts tell told"},
		{"a worker's file", workerFile, &client.Worker{}, false, "delete fetch finish keep mirror post posts stop tell told"},
	} {
		s := unconnected(c.options)
		s.worker = c.worker
		operations := s.operations()
		var got []string
		for _, name := range slices.Sorted(maps.Keys(operations)) {
			err := operations.Check(name)
			if err != nil && attach.KindOf(err) != "usage" {
				t.Errorf("%s: %s: %v is not a usage error", c.name, name, err)
			}
			if (err == nil) == c.admits {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}

// The parent reads no reply to a prefix, so a refusal would be taken for the reply to the next request.
func TestRefusedPrefixHasNoReply(t *testing.T) {
	got, err := talk(t, `{"op":"prefix"}`+"\n"+`{"op":"open","job":{"nme":"x"}}`+"\n")
	if err != nil || len(got) != 1 || got[0].Kind != "usage" || !strings.HasPrefix(got[0].Error, "nme: no such field") {
		t.Errorf("got %+v, %v; want only the refusal of open, without a line number", got, err)
	}
}

func TestWorkersFileLoadsOnlyAsAWorker(t *testing.T) {
	s := unconnected(Options{WorkerFile: &WorkerFile{Refuse: errors.New, Check: func(_, _ string) error { return errors.New("admitted") }}})
	for asWorker, want := range map[bool]string{false: "tributary.load", true: "admitted"} {
		if _, err := s.load(t.Context(), &loadRequest{AsWorker: asWorker}); !errors.Is(err, attach.ErrUsage) || err.Error() != want {
			t.Errorf("as_worker %v: got %v, want %s", asWorker, err, want)
		}
	}
}
