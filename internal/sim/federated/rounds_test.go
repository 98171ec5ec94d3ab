package federated

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/fedopt"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// impatient describes rounds that invite eight clients. They commit with five of them or, after a while, with three,
// and count the others later.
const impatient = `
name: fed
strategy: FedAvgM
eval: {every: 3}
federated:
  {clients: 20, rounds: 12, fraction_train: 0.25, invite: 1.6, partition: {kind: dirichlet, alpha: 0.3}, local: {batch: 10, lr: 0.05},
   latency: {median: 10s, spread: 0.6, jitter: 0.4, dropout: 0.1}}
closing: {quorum: 3, grace: 2s, deadline: 30s, late: count, max_lag: 4}
`

// atOnce is the setting for clients that take no time.
const atOnce = "federated.latency={median: 0s, spread: 0, jitter: 0, dropout: 0}"

// run runs a task in dir and returns its rounds and digest.
func run(t *testing.T, task *worker.Task, o Options) ([]*watch.Round, string) {
	t.Helper()
	var rounds []*watch.Round
	keep := func(r *watch.Round) error { rounds = append(rounds, r); return nil }
	o.Before = keep
	_, w, err := Run(t.Context(), task, o, keep)
	if err != nil {
		t.Fatal(err)
	}
	return rounds, checkpoint.Digest(w)
}

// outcomes counts the clients of the rounds by outcome.
func outcomes(rounds []*watch.Round) map[string]int {
	n := map[string]int{}
	for _, r := range rounds {
		for _, c := range r.Clients {
			n[c.Outcome]++
		}
	}
	return n
}

// Every field of closing, and over-selection, has its documented effect in a simulation.
func TestClosing(t *testing.T) {
	for _, x := range []struct {
		name string
		sets []string
		ok   func(rounds []*watch.Round, n map[string]int) bool
	}{
		{"as it is", nil, func(_ []*watch.Round, n map[string]int) bool {
			return n[watch.Counted] >= 36 && n[watch.Expected] > 0 && n[watch.Failed] > 0
		}},
		{"late ones dropped", []string{"closing.late=drop"}, func(rounds []*watch.Round, n map[string]int) bool {
			return n[watch.Expected] == 0 && n[watch.TooLate] > 0 && !slices.ContainsFunc(rounds, func(r *watch.Round) bool {
				return slices.ContainsFunc(r.Clients, func(c watch.Drawn) bool { return c.Asked != 0 })
			})
		}},
		{"everybody at once", []string{atOnce, "federated.invite=1"}, func(rounds []*watch.Round, n map[string]int) bool {
			return n[watch.Counted] == 5*12 && len(n) == 1 && rounds[11].Time == 0
		}},
		{"the first five", []string{"closing.quorum=0", "closing.grace=0s", "federated.latency.dropout=0"}, func(_ []*watch.Round, n map[string]int) bool { return n[watch.Counted] == 5*12 }},
		{"no grace beyond a quorum", []string{"closing.grace=1ms", "federated.latency.dropout=0"}, func(rounds []*watch.Round, _ map[string]int) bool {
			return !slices.ContainsFunc(rounds[:1], func(r *watch.Round) bool { return outcomes([]*watch.Round{r})[watch.Counted] != 3 })
		}},
		{"a deadline that follows", []string{"closing.spread=1", "closing.deadline=0s", "closing.quorum=2", "closing.grace=0s", "closing.late=drop"}, func(rounds []*watch.Round, _ map[string]int) bool {
			return slices.ContainsFunc(rounds, func(r *watch.Round) bool { return outcomes([]*watch.Round{r})[watch.Counted] < 5 })
		}},
		{"again and again", []string{"federated.latency.dropout=0.5", "closing.quorum=4"}, func(rounds []*watch.Round, n map[string]int) bool {
			return slices.ContainsFunc(rounds, func(r *watch.Round) bool { return r.Voids > 0 })
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			task := task(t, impatient, x.sets...)
			one, digest := run(t, task, Options{Cores: 1})
			if n := outcomes(one); len(one) != 12 || !x.ok(one, n) {
				b, _ := json.Marshal(one)
				t.Errorf("outcomes %v of %s", n, b)
			}
			if _, again := run(t, task, Options{Cores: 3}); again != digest {
				t.Errorf("digests %.8s on one core, %.8s on three", digest, again)
			}
			busy := map[int]uint64{} // by client: the last round in which it counted
			for _, r := range one {
				for _, c := range r.Clients {
					if from := max(c.Asked, 1); c.Outcome == watch.Counted {
						if c.Asked == 0 {
							from = r.Round
						}
						if r.Round-from > 4 || busy[c.Client] >= from {
							t.Errorf("client %d, asked in round %d, counts in round %d, after it did in round %d", c.Client, from, r.Round, busy[c.Client])
						}
						busy[c.Client] = r.Round
					}
				}
			}
		})
	}
}

// A late client trains on the parameters that it received with its invitation, so a plain reference program finds the
// same model.
func TestLateClients(t *testing.T) {
	task := task(t, impatient, "strategy=FedAvg")
	rounds, digest := run(t, task, Options{Cores: 2})
	clients, err := task.NewClients()
	if err != nil {
		t.Fatal(err)
	}
	o, _ := task.Spec.LocalWork()
	rec, err := task.Record()
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, x := range rec.Tensors {
		n += x.Len
	}
	s := simulation{task: task}
	if s.pipe, err = plan.CompileAlone(rec); err != nil {
		t.Fatal(err)
	}
	versions, late := [][]float32{s.start()}, 0
	for _, r := range rounds {
		sum, total := make([]float64, n), 0.0
		for _, c := range r.Clients {
			if c.Outcome != watch.Counted {
				continue
			}
			asked := r.Round
			if c.Asked > 0 {
				asked, late = c.Asked, late+1
			}
			x := fedopt.Round[float32]{X: versions[asked-1], Delta: make([]float32, n)}
			clients.Train(c.Client, asked, &x)
			for i, d := range x.Delta {
				sum[i] += float64(d) * float64(len(task.Parts[c.Client]))
			}
			total += float64(len(task.Parts[c.Client]))
		}
		w := slices.Clone(versions[len(versions)-1])
		for i := range w {
			w[i] += float32(sum[i] / total)
		}
		versions = append(versions, w)
	}
	_, got, err := Run(t.Context(), task, Options{}, func(*watch.Round) error { return nil })
	if err != nil || checkpoint.Digest(got) != digest {
		t.Fatalf("another run: %v", err)
	}
	far := 0.0
	for i, x := range versions[len(versions)-1] {
		far = max(far, float64(x-got[i]), float64(got[i]-x))
	}
	if late < 3 || far > 1e-5 || o.Keeps() {
		t.Errorf("%d late clients counted; the models differ by up to %g", late, far)
	}
}

// A run that is interrupted at any point, in any way, resumes to the same model. Saves are far enough apart that rounds
// and clients' states are lost.
func TestResume(t *testing.T) {
	for _, sets := range [][]string{
		nil, {"strategy=SCAFFOLD", "closing.late=drop"}, {"strategy=FedDyn"}, {"strategy=FedYogi", "encoding=int8"},
		{"optimizer.rule=lamb", "chunk=100"}, {"aggregate.rule=adaptive_clipping"}, {"aggregate.rule=igb"},
		{"optimizer.rule=schedule_free_sgd"}, {"optimizer.rule=adafactor", "chunk=100"},
	} {
		t.Run(strings.Join(sets, " "), func(t *testing.T) {
			t.Parallel()
			task := task(t, impatient, sets...)
			whole := t.TempDir()
			rounds, want := run(t, task, Options{Cores: 2, Dir: whole})
			for kill := range 10 {
				dir := t.TempDir()
				at, saved := uint64(kill+1), uint64(kill*7%(kill+1)) // the rounds that were completed, and those that were saved
				ctx, cancel := context.WithCancel(t.Context())
				died := errors.New("killed")
				o := Options{Cores: 2, Dir: dir, saves: func(round uint64) bool { return round == saved }}
				_, _, err := Run(ctx, task, o, func(r *watch.Round) error {
					if r.Round < at {
						return nil
					}
					if kill%2 == 0 {
						cancel() // After a signal the run saves its state.
						return nil
					}
					return died // After a crash nothing more is written.
				})
				cancel()
				if !errors.Is(err, died) && !errors.Is(err, context.Canceled) {
					t.Fatalf("killed after round %d: %v", at, err)
				}
				again, got := run(t, task, Options{Cores: 1, Dir: dir, Resume: true})
				if got != want || len(again) != len(rounds) {
					t.Errorf("killed after round %d, saved after %d: digest %.8s after %d rounds, want %.8s after %d", at, saved, got, len(again), want, len(rounds))
				}
				for _, name := range []string{watch.RoundsFile, DecisionsFile} {
					a, _ := os.ReadFile(filepath.Join(whole, name))
					b, _ := os.ReadFile(filepath.Join(dir, name))
					if len(a) == 0 || !bytes.Equal(a, b) {
						t.Errorf("killed after round %d: %s differs from that of a whole run", at, name)
					}
				}
			}
		})
	}
	// A run does not resume with a different job.
	dir := t.TempDir()
	run(t, task(t, impatient), Options{Dir: dir})
	if _, _, err := Run(t.Context(), task(t, impatient, "seed=2"), Options{Dir: dir, Resume: true}, nil); err == nil || !strings.Contains(err.Error(), "belongs to another job") {
		t.Errorf("resumed as another job: %v", err)
	}
}

// A replay takes the decisions from a file, and names the first round after which the
// parameters differ.
func TestReplay(t *testing.T) {
	dir := t.TempDir()
	whole := task(t, impatient)
	_, want := run(t, whole, Options{Dir: dir})
	file := filepath.Join(dir, DecisionsFile)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	// The file determines which clients count, whatever their latency is now.
	other := task(t, impatient, atOnce)
	again := t.TempDir()
	if _, got := run(t, other, Options{Replay: file, Dir: again}); got != want {
		t.Errorf("digest %.8s, want %.8s", got, want)
	}
	if b, _ := os.ReadFile(filepath.Join(again, DecisionsFile)); !bytes.Equal(b, text) {
		t.Error("the replay tells of other decisions")
	}
	lines := bytes.SplitAfter(text, []byte("\n"))
	closes := slices.IndexFunc(lines, func(l []byte) bool { return bytes.Contains(l, []byte(`"kind":"close","timeline":1,"step":4`)) })
	edited := func(i int, from, to string) []byte {
		all := slices.Clone(lines)
		all[i] = bytes.Replace(all[i], []byte(from), []byte(to), 1)
		if bytes.Equal(all[i], lines[i]) {
			t.Fatalf("line %d has no %s: %s", i+1, from, lines[i])
		}
		return bytes.Join(all, nil)
	}
	for _, x := range []struct {
		name string
		text []byte
		task *worker.Task
		want string
	}{
		{"cut in a line", text[:len(text)-100], whole, "the file was cut or edited"},
		{"cut between lines", bytes.Join(lines[:closes+1], nil), whole, "it has decisions for 5 rounds, and the job has 12"},
		{"without a line", bytes.Join(slices.Delete(slices.Clone(lines), 4, 5), nil), whole, "line 5: got decision 6, want decision 5"},
		{"empty", nil, whole, "it has decisions for 0 rounds"},
		{"another client", edited(1, `"clients":[`, `"clients":[19,`), whole, "line 2: "},
		{"one more member", edited(2, `"ranks":[`, `"ranks":[{"worker":"x"},`), whole, "line 3: "},
		{"not JSON", edited(3, `{`, `<`), whole, "line 4: "},
		{"another seed", text, task(t, impatient, "seed=2"), "line 2: round 1 invites other clients than this job does"},
		{"more clients", text, task(t, impatient, "federated.clients=21"), "invites other clients than this job does"},
		{"another rate", text, task(t, impatient, "federated.local.lr=0.06"), "round 1: the replay differs"},
		{"another rate later", text, task(t, impatient, "federated.local.schedule={kind: stages, stages: [{length: 5}, {factor: 0.5}]}"), "round 6: the replay differs"},
		{"somebody else counts", edited(closes, `{"worker":"simulation","inc":1}`, `{}`), whole, "round 5: the replay differs"},
		{"another digest", edited(closes, `"digest":"`, `"digest":"f`), whole, "round 5: the replay differs"},
	} {
		file := filepath.Join(t.TempDir(), "edited.jsonl")
		if err := os.WriteFile(file, x.text, 0o644); err != nil {
			t.Fatal(err)
		}
		_, _, err := Run(t.Context(), x.task, Options{Replay: file}, func(*watch.Round) error { return nil })
		if err == nil || !strings.Contains(err.Error(), x.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want one line with %q", x.name, err, x.want)
		}
	}
}

// A job was rolled back, and then resumed from a later checkpoint that it had left behind. The replay follows the
// rounds that are in its model.
func TestReplayLeftBehind(t *testing.T) {
	dir := t.TempDir()
	_, want := run(t, task(t, impatient, "closing.late=drop"), Options{Dir: dir})
	text, err := os.ReadFile(filepath.Join(dir, DecisionsFile))
	if err != nil {
		t.Fatal(err)
	}
	var all []*ledger.Decision
	add := func(d ledger.Decision) {
		d.N = uint64(len(all) + 1)
		all = append(all, &d)
	}
	rounds := func(timeline, from, to uint64) {
		for line := range bytes.Lines(text) {
			d, err := ledger.Decode(line)
			if err != nil {
				t.Fatal(err)
			}
			if d.Kind != ledger.Begin && d.Step >= from && d.Step < to {
				d.Timeline = timeline
				add(*d)
			}
		}
	}
	add(ledger.Decision{Kind: ledger.Begin, Timeline: 1})
	rounds(1, 0, 8)
	add(ledger.Decision{Kind: ledger.Begin, Timeline: 2, CutTimeline: 1, Step: 2})
	rounds(2, 2, 3)
	add(ledger.Decision{Kind: ledger.Begin, Timeline: 3, CutTimeline: 1, Step: 6})
	rounds(3, 6, 100)
	file, err := os.Create(filepath.Join(dir, "back.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range all {
		if _, err := file.Write(append(d.Encode(), '\n')); err != nil {
			t.Fatal(err)
		}
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	if _, got := run(t, task(t, impatient, "closing.late=drop"), Options{Replay: file.Name()}); got != want {
		t.Errorf("digest %.8s, want %.8s", got, want)
	}
}

// A round that can never commit ends the run, and the file of decisions says why.
func TestNeverCloses(t *testing.T) {
	dir := t.TempDir()
	_, w, err := Run(t.Context(), task(t, impatient, "closing.deadline=1ms", "closing.grace=0s"), Options{Dir: dir}, func(*watch.Round) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "round 1 was opened 10 times") || len(w) == 0 {
		t.Errorf("got %v", err)
	}
	text, _ := os.ReadFile(filepath.Join(dir, DecisionsFile))
	kinds := map[ledger.Kind]int{}
	for line := range bytes.Lines(text) {
		d, err := ledger.Decode(line)
		if err != nil {
			t.Fatal(err)
		}
		kinds[d.Kind]++
	}
	if kinds[ledger.Open] != 10 || kinds[ledger.Abort] != 9 || kinds[ledger.Halt] != 1 || kinds[ledger.Close] != 0 {
		t.Errorf("decisions %v", kinds)
	}
}

// The clients' latencies follow the job's settings: half of them are at most the median.
func TestLatency(t *testing.T) {
	l := latency{job.Latency{Median: job.Duration(10 * time.Second), Spread: 0.5, Jitter: 0.5, Dropout: 0.2}, 1}
	const n = 4000
	var took []time.Duration
	failed := 0
	for i := range n {
		x, ok, _ := l.of(i, 3, 0)
		if took = append(took, x); !ok {
			failed++
		}
	}
	slices.Sort(took)
	// Spread and jitter together give the logarithm a deviation of √½, so 84 % are below the median times e^√½.
	if m, far := took[n/2].Seconds(), took[n*841/1000].Seconds(); m < 9.5 || m > 10.5 || far < 19 || far > 21.6 || failed < 700 || failed > 900 {
		t.Errorf("median %v, 84 %% within %v, %d of %d failed", took[n/2], took[n*841/1000], failed, n)
	}
}
