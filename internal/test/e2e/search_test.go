package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"tributary/internal/builtin/search"
	"tributary/internal/test/tier"
)

// Searches, estimates and games end with the model of an undisturbed run after kill -9 of a worker,
// then of a server and of the command, and a resume.
func TestSearchSurvivesKills(t *testing.T) {
	t.Parallel()
	const short = "up --set model.hidden=[4] --set batch=4 --set steps=300 --set checkpoint.every=20 --set "
	const game = "up --set checkpoint.every=20 --set " // A game has no model and no batches.
	commands := map[string]string{
		"runge_kutta": short + "objective=dann --set optimizer.rule=runge_kutta --set optimizer.hyper.order=4",
		"aog":         game + "objective=saddle --set steps=300 --set optimizer.project=simplex --set chunk=7",
		"nash":        game + "objective=nash --set steps=400",
		"directions":  short + "estimate=directions --set encoding=seeds",
		"coordinates": short + "estimate=coordinates", "ranking": short + "estimate=ranking", "particles": short + "estimate=consensus",
	}
	for _, way := range search.Methods() {
		commands[way.Name] = "tune --over optimizer.hyper.lr=0.001..1 --set model.hidden=[8] --steps 40 --trials 60 --by " + way.Name
	}
	for name, command := range commands {
		t.Run(name, func(t *testing.T) {
			if testing.Short() || name != "config" {
				tier.Long(t)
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

// On a cluster a search gives its best job, and a landscape the table that one process computes.
func TestSearchOnACluster(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("NOT RUN with -short")
	}
	r := newRig(t, upJob(t, "name=tune-small", "steps=20", "servers=1", "workers=1", "search={trials: 4, over: [{field: optimizer.hyper.lr, from: 0.01, to: 0.1}]}"))
	file := func(name string) string { return filepath.Join(r.dir, name) }
	r.worker("w1").succeeds()
	start(t, "model", "ps", "model", r.spec.Name, "--nats", r.url, "-o", file("t.safetensors")).succeeds()
	start(t, "best", "ps", "up", file("t-best.yaml"), "--dir", file("run")).succeeds()
	landscape := []string{"landscape", file("run/model.safetensors"), "--points", "4", "-o"}
	start(t, "here", "ps", append(landscape, file("here.png"))...).succeeds()
	p := start(t, "there", "ps", append(landscape, file("there.png"), "--cluster", "--nats", r.url)...)
	p.says("start workers with", patience)
	r.spec.Name = regexp.MustCompile(`landscape-[0-9a-f]{8}`).FindString(p.output())
	r.worker("w2").succeeds()
	p.succeeds()
	want, _ := os.ReadFile(file("here.csv"))
	if got, err := os.ReadFile(file("there.csv")); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s(%v), want\n%s", got, err, want)
	}
}
