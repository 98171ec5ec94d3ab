package cli

import (
	"os"
	"slices"
	"testing"

	"github.com/alecthomas/kong"
)

func TestCommandAfterDashes(t *testing.T) {
	var g struct {
		Up struct {
			File   string `arg:"" optional:""`
			Resume string `type:"existingdir"`
			TrialCommand
		} `cmd:""`
	}
	dir := t.TempDir()
	if _, err := parse(kong.Must(&g), []string{"up", "--resume", dir, "--", os.Args[0], "--lr"}); err != nil {
		t.Fatal(err)
	}
	if g.Up.Resume != dir || g.Up.File != "" || !slices.Equal(g.Up.Command, []string{os.Args[0], "--lr"}) {
		t.Errorf("with a command: %+v", g.Up)
	}
	g.Up.Command = nil
	if _, err := parse(kong.Must(&g), []string{"up", "--", "job.yaml"}); err != nil || g.Up.File != "job.yaml" || g.Up.Command != nil {
		t.Errorf("with a job file: %+v, %v", g.Up, err)
	}
}
