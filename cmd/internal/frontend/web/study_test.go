package web

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/local/rundir"
	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/job/jobfile"
	"tributary/measure"
)

// jobFile returns the job file that a run folder has for the given fields.
func jobFile(t *testing.T, fields string) string {
	t.Helper()
	spec, err := jobfile.Parse([]byte("{" + fields + "}"))
	if err != nil {
		t.Fatal(err)
	}
	file, err := jobfile.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

// listed returns the rows of runs with the given job files, by the names of their folders.
func listed(t *testing.T, jobs map[string]string) map[string]row {
	t.Helper()
	dir, rows := t.TempDir(), map[string]row{}
	for name, file := range jobs {
		write(t, dir, name+"/job.yaml", file)
	}
	for _, r := range (&Server{Folders: []string{dir}}).list(t.Context()) {
		rows[r.ID] = r
	}
	return rows
}

func TestGroups(t *testing.T) {
	federated := func(more string) string { return jobFile(t, "federated: {}, "+more) }
	whole := federated("seed: 9")
	groups := map[string][]string{}
	for id, r := range listed(t, map[string]string{
		"avg-1": federated("seed: 1"), "avg-2": federated("seed: 2, strategy: FedAvg, name: other"), "avg-3": federated("seed: 3, strategy: fedavg"),
		"yogi-1": federated("seed: 1, strategy: FedYogi"), "yogi-2": federated("seed: 2, strategy: FedYogi"),
		"yogi-slow":     federated("seed: 3, strategy: FedYogi, optimizer: {hyper: {lr: 0.01}}"),
		"elsewhere/avg": federated("seed: 4"),
		// Two of these differ in something that the job file does not show.
		"prox-1": federated("seed: 1, strategy: FedProx"), "prox-1b": federated("seed: 1, strategy: FedProx"), "prox-2": federated("seed: 2, strategy: FedProx"),
		"cut": whole[:len(whole)/2], "broken-1": "seed: 1\n\t{", "broken-2": "seed: 2\n\t{", "empty-1": "", "empty-2": "",
	}) {
		if r.Group != "" {
			groups[r.Group] = append(groups[r.Group], id)
		}
	}
	var got []string
	for _, members := range groups {
		got = append(got, strings.Join(slices.Sorted(slices.Values(members)), " "))
	}
	if slices.Sort(got); !slices.Equal(got, []string{"avg-1 avg-2 avg-3", "yogi-1 yogi-2"}) {
		t.Errorf("the groups are %q", got)
	}
}

// Runs with the same job and other hooks are different experiments.
func TestHooksLabelRuns(t *testing.T) {
	dir := t.TempDir()
	median := rundir.Hooks{Class: "Median", Methods: []string{"aggregate"}}
	for name, run := range map[string]struct {
		job   string
		hooks rundir.Hooks
	}{
		"plain": {job: "seed: 1"}, "median-1": {"seed: 1", median}, "median-2": {"seed: 2", median},
		"adam": {"seed: 1, strategy: FedAdam", median}, "early": {"seed: 3", rundir.Hooks{Class: "Early", Methods: []string{"after_round"}}},
	} {
		write(t, dir, name+"/job.yaml", jobFile(t, "federated: {}, "+run.job))
		if err := rundir.NoteHooks(filepath.Join(dir, name), run.hooks); err != nil {
			t.Fatal(err)
		}
	}
	got := map[string]string{}
	for _, r := range (&Server{Folders: []string{dir}}).list(t.Context()) {
		delete(r.Fields, "seed")
		got[r.ID] = fmt.Sprint(r.Fields, r.Group != "")
	}
	want := map[string]string{"plain": "map[strategy:FedAvg] false", "median-1": "map[strategy:Median] true", "median-2": "map[strategy:Median] true",
		"adam": "map[strategy:Median + FedAdam] false", "early": "map[hooks:Early strategy:FedAvg] false"}
	if !maps.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// No field that a strategy expands to gets a column, unless a user has set it.
func TestFieldsOfStrategies(t *testing.T) {
	jobs := map[string]string{"none": jobFile(t, "federated: {}"), "damaged": "{"}
	for _, st := range fedopt.Strategies {
		jobs[st.Name] = jobFile(t, "federated: {}, strategy: "+st.Name)
	}
	for id, r := range listed(t, jobs) {
		want := map[string]string{"strategy": strings.Replace(id, "none", "FedAvg", 1)}
		if id == "damaged" {
			want = nil
		}
		if !reflect.DeepEqual(r.Fields, want) || !r.Rounds && want != nil {
			t.Errorf("%s has the fields %v, and counts rounds: %v", id, r.Fields, r.Rounds)
		}
	}
	rows := listed(t, map[string]string{"plain": jobs["FedAdam"], "tuned": jobFile(t, "federated: {}, strategy: FedAdam, optimizer: {hyper: {lr: 0.5}}")})
	for id, lr := range map[string]string{"plain": "0.1", "tuned": "0.5"} {
		if got := rows[id].Fields; !maps.Equal(got, map[string]string{"optimizer.hyper.lr": lr}) {
			t.Errorf("%s has the fields %v", id, got)
		}
	}
}

// Long values that differ only at their end still differ in the table.
func TestLongFields(t *testing.T) {
	named := func(end string) string {
		return jobFile(t, fmt.Sprintf("data: {name: csv, path: %s%s}", strings.Repeat("x", 500), end))
	}
	rows := listed(t, map[string]string{"a": named("a"), "b": named("b")})
	if a, b := rows["a"].Fields["data.path"], rows["b"].Fields["data.path"]; a == b || len(a) > 200 {
		t.Errorf("got %q and %q", a, b)
	}
}

// roundLines returns a rounds file in which the loss and a central metric have the given values.
func roundLines(values ...float64) (text string) {
	for i, x := range values {
		line, _ := json.Marshal(watch.Round{Round: uint64(i + 1), Loss: x, Clients: []watch.Drawn{{Outcome: watch.Counted, Loss: 99}},
			Measures:   []measure.Value{{Measure: measure.Measure{Name: "dice", Title: "dice"}, Value: 10 * x}},
			FitMetrics: map[string]float64{"norm": 100 * x}})
		text += string(line) + "\n"
	}
	return text
}

// compared asks until all files are read, as the page does.
func compared(t *testing.T, s *Server, metric string, ids ...string) comparison {
	t.Helper()
	for {
		if c := s.compare(t.Context(), ids, metric); c.Reading == 1 {
			return c
		}
	}
}

// points returns the lowest, the mean and the highest value at each step.
func points(c meanCurve) (all [][3]float64) {
	for _, s := range c.Stretches {
		all = append(all, [3]float64{s.Min, math.Round(s.Mean*1e9) / 1e9, s.Max})
	}
	return all
}

func metricNames(c comparison) (names []string) {
	for _, m := range c.Metrics {
		names = append(names, m.Name)
	}
	return names
}

func TestGroupCurves(t *testing.T) {
	dir := t.TempDir()
	for seed, values := range [][]float64{{1, 2, 3}, {3, 6, 5}, {8}} {
		write(t, dir, fmt.Sprint(seed, "/job.yaml"), jobFile(t, fmt.Sprint("federated: {}, seed: ", seed)), fmt.Sprint(seed, "/rounds.jsonl"), roundLines(values...))
	}
	s := &Server{Folders: []string{dir}}
	group := s.list(t.Context())[0].Group
	c := compared(t, s, "", group, "1", "nosuch", "")
	if got, want := points(c.Loss[group]), [][3]float64{{1, 4, 8}, {2, 4, 6}, {3, 4, 5}}; !slices.Equal(got, want) {
		t.Errorf("the group's loss is %v, want %v", got, want)
	}
	if got, want := points(c.Chosen["1"]), [][3]float64{{30, 30, 30}, {60, 60, 60}, {50, 50, 50}}; !slices.Equal(got, want) {
		t.Errorf("a member's %s is %v, want %v", c.Metric, got, want)
	}
	if got := metricNames(c); !slices.Equal(got, []string{"dice", "fit_norm", "loss"}) {
		t.Errorf("the metrics are %q", got)
	}
	write(t, dir, "2/rounds.jsonl", roundLines(2, 1)) // The run was started again.
	if got, want := points(compared(t, s, "fit_norm", group).Chosen[group]), [][3]float64{{100, 200, 300}, {100, 300, 600}, {300, 400, 500}}; !slices.Equal(got, want) {
		t.Errorf("after a file was replaced, the group's norm is %v, want %v", got, want)
	}
}

// Curves of different lengths have different resolutions, and each value still counts once.
func TestMeanOfUnequalRuns(t *testing.T) {
	dir := t.TempDir()
	for seed, rounds := range []int{1000, 101} {
		write(t, dir, fmt.Sprint(seed, "/job.yaml"), jobFile(t, fmt.Sprint("federated: {}, seed: ", seed)),
			fmt.Sprint(seed, "/rounds.jsonl"), roundLines(slices.Repeat([]float64{float64(1 + 2*seed)}, rounds)...))
	}
	s := &Server{Folders: []string{dir}}
	group := s.list(t.Context())[0].Group
	curve := compared(t, s, "dice", group).Chosen[group]
	var count uint64
	for i, got := range points(curve) {
		count += curve.Stretches[i].N
		if from := curve.Stretches[i].From; from+curve.Width <= 102 && got != [3]float64{10, 20, 30} || from > 101 && got != [3]float64{10, 10, 10} {
			t.Errorf("from round %d: %v", from, got)
		}
	}
	if count != 1101 {
		t.Errorf("the curve has %d values", count)
	}
}

// A script may report more metrics than a job's history holds, under any names. Repeated steps count once.
func TestEveryReportedMetric(t *testing.T) {
	names, lines := []string{"a<b", "größe", "__proto__"}, ""
	for i := range 2 * watch.MaxCurves {
		names = append(names, fmt.Sprint("m", i))
	}
	for timeline := 1; timeline <= 2; timeline++ {
		for _, name := range names {
			line, _ := json.Marshal(map[string]int{name: 7 * timeline, "step": 1, "t": 1, "timeline": timeline})
			lines += string(line) + "\n"
		}
	}
	dir := t.TempDir()
	write(t, dir, "a/metrics.jsonl", lines)
	for _, name := range names {
		c := compared(t, &Server{Folders: []string{dir}}, name, "a")
		if got := points(c.Chosen["a"]); c.Metric != name || !slices.Equal(got, [][3]float64{{14, 14, 14}}) || !slices.Equal(metricNames(c), names) {
			t.Errorf("%s: got %v of %s; there are %q", name, got, c.Metric, metricNames(c))
		}
	}
}

func TestCurvesOfClusterJob(t *testing.T) {
	cluster := &fake{status: watch.Status{Job: "digits", State: watch.Running, Step: 1}}
	cluster.hist.Add("loss", 1, 1, 1, 0.5)
	cluster.hist.Add("accuracy", 1, 1, 1, 0.75)
	c := compared(t, &Server{Cluster: cluster}, "", "@digits")
	if got := points(c.Chosen["@digits"]); c.Metrics[0] != measure.Accuracy || !slices.Equal(got, [][3]float64{{0.75, 0.75, 0.75}}) {
		t.Errorf("got %v of %v", got, c.Metrics)
	}
}

// The table has the clients' metrics of the last round, also if that round's line is long.
func TestLatestRound(t *testing.T) {
	line, _ := json.Marshal(watch.Round{Round: 5, Loss: 2, Clients: make([]watch.Drawn, 2000), ClientMetrics: map[string]float64{"dice": 0.5}, Judged: &watch.Judged{ClientLoss: 3}})
	dir := t.TempDir()
	write(t, dir, "rounds.jsonl", roundLines(1)+string(line)+"\n{\"round\":6,\"cli")
	r := (&Server{Folders: []string{dir}}).list(t.Context())[0]
	if got, want := measure.List(r.Latest), "client dice 0.5000, client loss 3.0000, training loss 2.0000"; got != want || r.Step != 5 {
		t.Errorf("round %d has %q, want %q", r.Step, got, want)
	}
}

// streamed returns the first message about a finished simulation of the user's own clients or nodes.
func streamed(t *testing.T, dir, fields string, rounds ...watch.Round) *message {
	t.Helper()
	var lines []byte
	for _, r := range rounds {
		line, _ := json.Marshal(r)
		lines = append(append(lines, line...), '\n')
	}
	summary, _ := json.Marshal(rundir.Summary{State: watch.Finished, Step: uint64(len(rounds)), Measures: rounds[len(rounds)-1].Measures})
	write(t, dir, "run/job.yaml", jobFile(t, "model: {kind: tensors, tensors: [{name: w, shape: [3]}]}, "+fields),
		"run/rounds.jsonl", string(lines), "run/summary.json", string(summary))
	return listen(t, t.Context(), serve(t, &Server{Folders: []string{dir}})+"/stream?run=run")()
}

// A round has the loss 0 if it is private, if no update has counted, or if the clients report no loss. Likewise it has
// the client accuracy 0 if they report no accuracy. No curve and no table shows these as measurements.
func TestUnmeasuredRounds(t *testing.T) {
	dir := t.TempDir()
	m := streamed(t, dir, "data: {name: local}, federated: {}", watch.Round{Round: 1, Loss: 2}, watch.Round{Round: 2},
		watch.Round{Round: 3, Judged: &watch.Judged{Judges: 1, ClientLoss: 3}})
	var curves []string
	for _, p := range m.News.Patches {
		curves = append(curves, fmt.Sprint(p.Curve, points(meanCurve{Stretches: p.Stretches})))
	}
	if slices.Sort(curves); !slices.Equal(curves, []string{"client_loss[[3 3 3]]", "loss[[2 2 2]]"}) {
		t.Errorf("the run's page has the curves %q", curves)
	}
	s := &Server{Folders: []string{dir}}
	if got := measure.List(s.list(t.Context())[0].Latest); got != "client loss 3.0000" {
		t.Errorf("the table has %q", got)
	}
	if got := points(compared(t, s, "", "run").Loss["run"]); len(got) != 1 {
		t.Errorf("the comparison has the losses %v", got)
	}
}

// The page of the user's own clients or nodes plots the first metric of their central evaluation.
func TestCentralMetricOfOwnCode(t *testing.T) {
	dice := measure.Measure{Name: "dice", Title: "dice"}.Of(0.5)
	for _, fields := range []string{"data: {name: local}, federated: {}", "data: {name: none}, decentralized: {nodes: 2}"} {
		m := streamed(t, t.TempDir(), fields, watch.Round{Round: 1, Loss: 2, Measures: []measure.Value{dice}})
		if m.Judged.Name != dice.Name || !slices.ContainsFunc(m.News.Patches, func(p watch.Patch) bool { return p.Curve == dice.Name }) {
			t.Errorf("%s: the page plots %q, and has the curves %+v", fields, m.Judged.Name, m.News.Patches)
		}
	}
}

// A job file that changes is read again.
func TestFileCache(t *testing.T) {
	var cache fileCache[int]
	f, parsed := &folder{root: t.TempDir(), dir: "."}, 0
	pass := func() int {
		defer cache.dropUnused()
		return cache.get(f, rundir.JobFile, func() int { parsed++; return parsed })
	}
	got := []int{pass()}
	write(t, f.root, rundir.JobFile, "a")
	got = append(got, pass(), pass())
	write(t, f.root, rundir.JobFile, "ab")
	if got = append(got, pass()); !slices.Equal(got, []int{0, 1, 1, 2}) {
		t.Errorf("got %v", got)
	}
}

// The run folders of earlier releases appear with their fields.
func TestFieldsOfEarlierReleases(t *testing.T) {
	archives, _ := filepath.Glob("../../../../internal/test/testdata/released/*.tar.gz")
	found := 0
	for _, name := range archives {
		packed, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		unpacked, err := gzip.NewReader(bytes.NewReader(packed))
		if err != nil {
			t.Fatal(err)
		}
		files := tar.NewReader(unpacked)
		for h, err := files.Next(); err == nil; h, err = files.Next() {
			if filepath.Base(h.Name) != rundir.JobFile {
				continue
			}
			found++
			file, err := io.ReadAll(files)
			if s := parseSettings(file); err != nil || s.fields["optimizer.rule"] == "" || s.rounds != (s.fields["strategy"] != "") {
				t.Errorf("%s in %s has the fields %v: %v", h.Name, name, s.fields, err)
			}
		}
	}
	if found < len(archives) || found == 0 {
		t.Errorf("%d archives have %d job files", len(archives), found)
	}
}
