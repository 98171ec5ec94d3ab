package e2e

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/measure"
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
    def evaluate(self, arrays, config):
        return arrays[0][0], 10 * len(self.name), {"dice": len(self.name) / 10}

def start(function, client, **options):
    options.update(nats=cluster.nats, wait=HANG_SECONDS)
    threading.Thread(target=function, args=("study", client), kwargs=options, daemon=True).start()

cluster = Cluster(0)
start(tributary.run_server, Client(""), sites=["harbour", "island", "hill"], absent=["hill"], dir=sys.argv[1], federated={"fraction_evaluate": 1})
for name in "harbour", "island":
    start(tributary.run_client, Client(name), name=name)
sys.stdin.read()
cluster.close()
`

const siteTable = "document.querySelector('.sites')?.innerText ?? ''"

// cells returns a pattern for the words of a text, with any space between them.
func cells(text string) string {
	return strings.ReplaceAll(regexp.QuoteMeta(text), " ", `[\s\x{202f}]+`)
}

func TestBrowserWaitingRound(t *testing.T) {
	b, dir := newTab(t), filepath.Join(t.TempDir(), "study")
	web := start(t, "web", "ps", "web", filepath.Dir(dir), "--http", "127.0.0.1:0") // This also builds the programs.
	python := cmp.Or(os.Getenv("PYTHON"), "python3")
	script := exec.Command(python, "-c", waitingStudy, dir)
	script.Env = append(environment(t), "PYTHONPATH=../../../python:../../../python/tests",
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
	b.reads(siteTable, cells("loss dice state harbour 0 2 2 2 70 2.0000 0.7000 is connected "+
		"island 1 2 2 2 60 2.0000 0.6000 awaited, has left hill 2 0 none none none none none absent"), patience)
	b.wideAndNarrow("waiting-round")

	input.Close()
	b.reads(sentence, `(?s)Stopped after 2 rounds.*resume=True`, patience)
}

// The clients have evaluated the initial model in a study of zero rounds.
func TestBrowserThousandClients(t *testing.T) {
	b, dir := newTab(t), filepath.Join(t.TempDir(), "study")
	round := watch.Round{Judged: &watch.Judged{Judges: 999}}
	for client := 1; client < 1000; client++ {
		round.AddClientEvaluation(client, "", measure.Answer{Examples: 5, Loss: 1, Metrics: map[string]float64{"<b>dice": float64(1000-client) / 1000}})
	}
	line, err := json.Marshal(round)
	err = cmp.Or(err, os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, watch.RoundsFile), append(line, '\n'), 0o644),
		os.WriteFile(filepath.Join(dir, "job.yaml"), []byte("{name: study, federated: {clients: 1000, rounds: 0}}"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	b.open(start(t, "web", "ps", "web", filepath.Dir(dir), "--http", "127.0.0.1:0").address())
	b.eval(`location.hash = '#/run/study'`)
	b.reads(siteTable, cells("1 to 20 of 1 000"), patience)
	b.reads("String(document.querySelectorAll('.sites tbody tr').length)", "^20$", patience)
	b.eval(`document.querySelector('.sites th:last-child button').click()`)
	b.reads(siteTable, cells("<b>dice 999 0 none 0 5 1.0000 0.001000 998"), patience)
	b.wideAndNarrow("thousand-clients")
	b.eval(`document.querySelector('.sites .tools button:last-child').click()`)
	b.reads(siteTable, cells("<b>dice 979 "), patience)
	b.eval(`Object.assign(document.querySelector('.sites input'), {value: '512'}).dispatchEvent(new Event('input'))`)
	b.reads(siteTable, `(?s)1 to 1 of 1\b.*`+cells("dice 512 0 none 0 5 1.0000 0.4880"), patience)
}
