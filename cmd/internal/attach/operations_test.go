package attach

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tributary/client"
)

// Every operation has one handler, and the protocol's page describes it.
func TestOperations(t *testing.T) {
	page, err := os.ReadFile("../../../docs/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	section := regexp.MustCompile(`(?s)\n## An attached process\n.*?\n## `).FindString(string(page))
	for name, op := range operations {
		if (op.handle == nil) == (op.withCalls == nil) {
			t.Errorf("%s needs either handle or withCalls", name)
		}
		if !strings.Contains(section, "`"+name+"`") {
			t.Errorf("docs/protocol.md does not describe the request %s", name)
		}
	}
}

// The lists are written out, so that a change of what an operation needs shows up as a change of this test.
func TestAdmit(t *testing.T) {
	workerFile := Options{WorkerFile: &WorkerFile{Refuse: func(action string) error { return errors.New(action) }}}
	for _, c := range []struct {
		name   string
		server *server
		fields string
		admits bool // whether want lists the admitted operations or the refused ones
		want   string
	}{
		{"offline", &server{Options: Options{Offline: true}}, "", true, "return simulate version"},
		{"before open", &server{}, "", true, "arguments awaited client delete describe experiment follow load lookup nodes open return serve simulate steer stop submit version watch"},
		{"after open", &server{worker: &client.Worker{}}, "", false, ""},
		{"a worker's file", &server{Options: workerFile, worker: &client.Worker{}}, "", false, "delete finish load serve steer stop submit"},
		{"as a worker", &server{Options: workerFile, worker: &client.Worker{}}, `,"as_worker":true`, false, "delete finish serve steer stop submit"},
	} {
		var got []string
		for _, name := range slices.Sorted(maps.Keys(operations)) {
			_, err := c.server.admit(fmt.Appendf(nil, `{"op":%q%s}`, name, c.fields), &request{})
			if err != nil && new(server).refusal(err).Kind != "usage" {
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
