package e2e

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// waitingStudy runs a study whose site island ends in round 3, until its standard input is closed.
const waitingStudy = `
import sys, threading, numpy as np, tributary
from cluster import HANG_SECONDS, Cluster

class Client:
    def __init__(self, name):
        self.name = name
    def get_parameters(self, config):
        return [np.zeros(2)]
    def fit(self, arrays, config):
        if self.name == "island" and config["server_round"] == 3:
            sys.exit()
        return [arrays[0] + 1], 1, {"loss": 1 / config["server_round"]}

def start(function, client, **options):
    options.update(nats=cluster.nats, wait=HANG_SECONDS)
    threading.Thread(target=function, args=("study", client), kwargs=options, daemon=True).start()

cluster = Cluster(0)
start(tributary.run_server, Client(""), sites=["harbour", "island", "hill"], absent=["hill"], dir=sys.argv[1])
for name in "harbour", "island":
    start(tributary.run_client, Client(name), name=name)
sys.stdin.read()
cluster.close()
`

func TestBrowserWaitingRound(t *testing.T) {
	b, dir := newTab(t), filepath.Join(t.TempDir(), "study")
	web := start(t, "web", "ps", "web", filepath.Dir(dir), "--http", "127.0.0.1:0") // This also builds the programs.
	python := cmp.Or(os.Getenv("PYTHON"), "python3")
	if exec.Command(python, "-c", "import numpy").Run() != nil {
		python = "/usr/bin/python3"
	}
	script := exec.Command(python, "-c", waitingStudy, dir)
	script.Env = append(environment(t), "PYTHONPATH=../python:../python/tests",
		"TRIBUTARY_PS="+filepath.Join(binDir, "ps"), "TRIBUTARY_WORKER="+filepath.Join(binDir, "worker"))
	script.Stderr = t.Output()
	input, err := script.StdinPipe()
	if err = cmp.Or(err, script.Start()); err != nil {
		t.Fatal(err)
	}
	defer script.Wait() // Its error is in the test's output.
	defer input.Close()
	await(t, patience, say("the study has not begun; PYTHON names an interpreter with numpy"), func() bool {
		_, err := os.Stat(filepath.Join(dir, "rounds.jsonl"))
		return err == nil
	})

	b.open(web.address())
	b.eval(`location.hash = '#/run/study'`)
	b.reads(sentence, `(?s)Waiting for site "island", which has left, in round 3, for \d+ \w+ now.*absent=\["island", "hill"\]`, patience)
	b.reads("document.body.innerText", `harbour\s+0\s+2\s+is connected\s+island\s+1\s+2\s+awaited, has left\s+hill\s+2\s+none\s+absent`, patience)
	b.shot("waiting-round")

	input.Close()
	b.reads(sentence, `(?s)Stopped after 2 rounds.*resume=True`, patience)
}
