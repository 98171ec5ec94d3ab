package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/search"
)

// Searches, estimates and games end with the model of an undisturbed run after kill -9 of a worker,
// then of a server and of the command, and a resume.
func TestSearchSurvivesKills(t *testing.T) {
	const short = "up --set model.hidden=[4] --set batch=4 --set steps=300 --set checkpoint.every=20 --set "
	commands := map[string]string{
		"runge_kutta": short + "objective=dann --set optimizer.rule=runge_kutta --set optimizer.hyper.order=4",
		"aog":         short + "objective=saddle --set optimizer.project=simplex --set chunk=7",
		"nash":        short + "objective=nash --set steps=400",
		"directions":  short + "estimate=directions --set encoding=seeds",
		"coordinates": short + "estimate=coordinates", "ranking": short + "estimate=ranking", "particles": short + "estimate=consensus",
	}
	for _, way := range search.Ways() {
		commands[way.Name] = "tune --over optimizer.hyper.lr=0.001..1 --set model.hidden=[8] --steps 40 --trials 60 --by " + way.Name
	}
	for name, command := range commands {
		t.Run(name, func(t *testing.T) {
			if testing.Short() || name != "config" && os.Getenv("TRIBUTARY_LONG") != "1" {
				t.Skip("NOT RUN: TRIBUTARY_LONG=1 runs it")
			}
			args := strings.Fields(command + " --set workers=2 --set servers=1 --dir")
			calm, dir := filepath.Join(t.TempDir(), "run"), filepath.Join(t.TempDir(), "run")
			start(t, "calm", "ps", append(args, calm)...).succeeds()
			p := start(t, "killed", "ps", append(args, dir, "--processes")...)
			for _, victim := range []string{"worker-1", "ps-1"} {
				were := losses(dir)
				await(t, patience, p.output, func() bool { return losses(dir) >= were+losses(calm)/7 || !p.alive() })
				killChild(t, victim)
			}
			p.kill()
			p.exits(patience)
			none(t, patience)
			start(t, "resumed", "ps", "up", "--resume", dir).succeeds()
			want, _ := os.ReadFile(filepath.Join(calm, "model.safetensors"))
			if got, err := os.ReadFile(filepath.Join(dir, "model.safetensors")); err != nil || !bytes.Equal(got, want) {
				t.Errorf("the model differs from that of an undisturbed run (%v)", err)
			}
		})
	}
}

// killChild kills the process of this test that has a name.
func killChild(t *testing.T, name string) {
	for _, f := range processes(t.Name()) {
		if strings.Contains(f.line, name) {
			if p, err := os.FindProcess(f.pid); err == nil && p.Kill() == nil {
				return
			}
		}
	}
	t.Logf("NOT KILLED: %s had ended", name)
}
