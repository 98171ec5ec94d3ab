package e2e

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job/jobfile"
	"tributary/measure"
)

// These expressions read the page that compares runs.
const (
	headings  = `[...document.querySelectorAll('th')].map((e) => e.textContent).join('|')`
	rowNames  = `[...document.querySelectorAll('tbody .name :is(b, a)')].map((e) => e.textContent).join('|')`
	tableText = `[...document.querySelectorAll('tbody tr')].map((r) => [...r.cells].map((c) => c.innerText.replace(/\s+/g, ' ').trim()).join('|')).join('\n')`
	secondKey = `[...document.querySelectorAll('.key')[1]?.children ?? []].map((e) => e.innerText.replace(/\s+/g, ' ')).join('|')`
)

func (b *tab) click(selector string) {
	b.t.Helper()
	b.eval(fmt.Sprintf("document.querySelector(%q).click()", selector))
}

// saves clicks a link, and returns the file that the browser saves.
func (b *tab) saves(selector, name string) string {
	b.t.Helper()
	dir := b.t.TempDir()
	if _, err := chromedp.Call(b.ctx, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir}); err != nil {
		b.t.Fatal(err)
	}
	b.click(selector)
	var file []byte
	await(b.t, patience, say("the browser saves no "+name), func() bool {
		file, _ = os.ReadFile(filepath.Join(dir, name)) // The file gets its name when it is complete.
		return len(file) > 0
	})
	if shots := os.Getenv("TRIBUTARY_SHOTS"); shots != "" {
		if err := os.WriteFile(filepath.Join(shots, b.t.Name()+"-"+name), file, 0o644); err != nil {
			b.t.Log(err)
		}
	}
	return string(file)
}

// savedTable returns the rows of the page's CSV file by their first cell, with the cells by their headings.
func (b *tab) savedTable() map[string]map[string]string {
	b.t.Helper()
	lines, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(b.saves(".tools .save", "runs.csv"), "\ufeff"))).ReadAll()
	if err != nil {
		b.t.Fatal(err)
	}
	rows := map[string]map[string]string{}
	for _, line := range lines[1:] {
		rows[line[0]] = map[string]string{}
		for i, cell := range line {
			rows[line[0]][lines[0][i]] = cell
		}
	}
	return rows
}

var svgBand = regexp.MustCompile(`<path d="M([^"a]*)Z" fill="[^"]*" fill-opacity="0\.`)

// bandsIn counts the bands of an SVG chart that have a height somewhere. A band's path goes forth and back.
func bandsIn(svg string) (n int) {
	for _, m := range svgBand.FindAllStringSubmatch(svg, -1) {
		forth := strings.Split(m[1], "L")
		back := slices.Clone(forth)
		if slices.Reverse(back); !slices.Equal(forth, back) {
			n++
		}
	}
	return n
}

// simulatedRun describes the folder of a federated run that has made some of its rounds.
type simulatedRun struct {
	fields          string // of its job, beside the section federated
	rounds, planned int
	clients         int
	score           func(round int) float64
}

func (r simulatedRun) write(t *testing.T, dir string) {
	t.Helper()
	spec, err := jobfile.Parse(fmt.Appendf(nil, "{federated: {rounds: %d}, %s}", r.planned, r.fields))
	if err != nil {
		t.Fatal(err)
	}
	job, _ := jobfile.Marshal(spec)
	var rounds []byte
	var last watch.Round
	for i := 1; i <= r.rounds; i++ {
		x := r.score(i)
		last = watch.Round{Round: uint64(i), Loss: 1 - x, Accuracy: x, TestLoss: 2 - x,
			Measures: []measure.Value{measure.Accuracy.Of(x), measure.TestLoss.Of(2 - x), measure.Measure{Name: "=dice", Title: "=dice"}.Of(x / 2)}}
		for c := range r.clients {
			last.Clients = append(last.Clients, watch.Drawn{Client: c, Examples: 100, Loss: x / 3, Outcome: watch.Counted})
		}
		line, _ := json.Marshal(last)
		rounds = append(append(rounds, line...), '\n')
	}
	files := map[string][]byte{"job.yaml": job, "rounds.jsonl": rounds, "lock": nil}
	if r.rounds == r.planned {
		files["summary.json"], _ = json.Marshal(map[string]any{"state": watch.Finished, "step": r.rounds, "measures": last.Measures})
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestBrowserStudy uses every control of the page on nine runs, of which one was killed.
func TestBrowserStudy(t *testing.T) {
	b, dir := newTab(t), t.TempDir()
	const formula = "=1+1<b>&"
	for g, group := range [][2]string{{"avg", ""}, {"yogi", "strategy: FedYogi"}, {formula, "strategy: FedYogi, optimizer: {hyper: {lr: 0.5}}"}} {
		for seed := 1; seed <= 3; seed++ {
			run := simulatedRun{fields: fmt.Sprintf("seed: %d, %s", seed, group[1]), rounds: 20, planned: 20, clients: 2,
				score: func(round int) float64 { return float64(round) / 20 * (0.5 + 0.1*float64(g) + 0.02*float64(seed)) }}
			if g == 1 && seed == 3 {
				run.rounds = 7
			}
			run.write(t, filepath.Join(dir, fmt.Sprintf("%s-%d", group[0], seed)))
		}
	}
	b.open(start(t, "web", "ps", "web", dir, "--http", "127.0.0.1:0").address())
	is := func(js, want string) { t.Helper(); b.reads(js, "^"+regexp.QuoteMeta(want)+"$", patience) }
	is(headings, "run|strategy|optimizer.hyper.lr|seed|test accuracy|test loss|state|rounds|took|when")
	is(secondKey, "FedYogi lr=0.5 74.00 %|FedAvg lr=1 54.00 %|FedYogi lr=0.1 63.00 %")
	b.reads(tableText, `(?m)^avg 3 runs\|FedAvg\|1\|1, 2, 3\|54\.00 ± 2\.00 %\|1\.4600 ± 0\.0200\|finished\|20\|`, patience)
	b.reads(tableText, `(?m)^yogi 3 runs\|.*\|63\.00 ± 1\.41 %\|.*\|2 of 3 finished 1 run counts only up to round 7\|`, patience)

	for _, want := range []string{"avg|yogi|" + formula, formula + "|yogi|avg"} {
		b.click("[data-key='sort result1']")
		is(rowNames, want)
	}
	b.click("tbody tr:last-child button")
	is(rowNames, formula+"|yogi|avg|avg-1|avg-2|avg-3")
	b.click("[aria-label='show avg-2']")
	b.click("[aria-label='show yogi']")
	b.eval(`((s) => { s.value = '=dice'; s.dispatchEvent(new Event('change')); })(document.querySelector('select'))`)
	chosen := "FedYogi lr=0.5 seed=1, 2, 3 0.3700|FedAvg lr=1 seed=1, 2, 3 0.2700|FedAvg lr=1 seed=2 0.2700"
	is(secondKey, chosen)
	b.shot("study")
	b.do(chromedp.Reload())
	is(secondKey, chosen)
	is(rowNames, formula+"|yogi|avg|avg-1|avg-2|avg-3")

	row := b.savedTable()["'"+formula]
	if mean, _ := strconv.ParseFloat(row["'=dice"], 64); math.Abs(mean-0.37) > 1e-12 || row["runs"] != "3" || row["optimizer.hyper.lr"] != "0.5" {
		t.Errorf("the CSV file has the row %q", row)
	}
	svg := b.saves(".chart + .chart .save", "=dice.svg")
	if !strings.Contains(svg, ">FedYogi lr=0.5 seed=1, 2, 3 (mean and range of 3 runs)<") || !strings.Contains(svg, ">round<") || bandsIn(svg) != 2 {
		t.Errorf("the SVG file has %d bands: %s", bandsIn(svg), svg)
	}

	b.tabTo("[type=search]")
	b.do(chromedp.KeyEvent("fedyogi lr=0.1"))
	is(rowNames, "yogi")
	b.do(chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Enter)) // The next control turns grouping off.
	is(rowNames, "yogi-2|yogi-1|yogi-3")
	b.eval("location.hash = '#/runs/avg-1,yogi-2?over=time'") // This is an address of release 0.5.0.
	is(secondKey, "FedAvg seed=1 52.00 %|FedYogi seed=2 64.00 %")
	b.look(390, 844, "dark")
	if wide := b.eval("document.documentElement.scrollWidth"); wide != "390" {
		t.Errorf("on a phone the page is %s pixels wide, want 390", wide)
	}
	b.shot("study-phone")
}

// TestBrowserManySettings: the table has six columns of fields at most, and the charts have eight groups.
func TestBrowserManySettings(t *testing.T) {
	tier.Long(t)
	b, dir := newTab(t), t.TempDir()
	for i := range 20 {
		fields := fmt.Sprintf("seed: %d, workers: %[2]d, chunks: %[2]d, shards: %[2]d, window: %[2]d, eval: {every: %[2]d}, checkpoint: {keep: %[2]d}, "+
			"optimizer: {hyper: {lr: %d}}", i%2, 2+i/10, 1+i/2%5)
		simulatedRun{fields: fields, rounds: 3, planned: 3, score: func(int) float64 { return float64(1+i) / 30 }}.write(t, filepath.Join(dir, fmt.Sprint("run-", i)))
	}
	b.open(start(t, "web", "ps", "web", dir, "--http", "127.0.0.1:0").address())
	b.reads(secondKey, `^(keep=\d lr=\d [^|]+(\||$)){8}$`, patience)
	b.reads(`[...document.querySelectorAll('th.field')].map((e) => e.textContent + '|').join('')`, `^([^|]+\|){6}$`, patience)
	b.reads(headings, `optimizer\.hyper\.lr`, patience) // Only this field tells some of the groups apart.
	b.reads("document.querySelectorAll('tbody input:disabled').length", "^2$", patience)
	b.shot("study-settings")
}

// TestBrowserMixedResults: a column with several metrics names the one in each cell.
func TestBrowserMixedResults(t *testing.T) {
	b, dir := newTab(t), t.TempDir()
	simulatedRun{fields: "seed: 1", rounds: 3, planned: 3, score: func(int) float64 { return 0.5 }}.write(t, filepath.Join(dir, "a"))
	closed(t, os.CopyFS(filepath.Join(dir, "b"), os.DirFS(filepath.Join(dir, "a"))))
	summary := `{"state":"finished","step":3,"measures":[{"name":"rmse","title":"rmse","value":0.25}]}`
	closed(t, os.WriteFile(filepath.Join(dir, "b", "summary.json"), []byte(summary), 0o644))
	b.open(start(t, "web", "ps", "web", dir, "--http", "127.0.0.1:0").address())
	b.reads(tableText, `(?m)^b\|0\.250* rmse\|`, patience)
}

// TestBrowserExampleStudy: the page shows the numbers that examples/federated/study.py prints.
func TestBrowserExampleStudy(t *testing.T) {
	tier.Long(t)
	b, dir := newTab(t), t.TempDir()
	python := cmp.Or(os.Getenv("PYTHON"), "python3")
	if err := exec.Command(python, "-c", "import torch").Run(); err != nil {
		t.Fatalf("%s has no torch; PYTHON names another interpreter", python)
	}
	root, err := filepath.Abs("../../..")
	if err = cmp.Or(err, build()); err != nil {
		t.Fatal(err)
	}
	study := exec.CommandContext(t.Context(), python, filepath.Join(root, "examples/federated/study.py"))
	study.Dir = dir
	study.Env = append(environment(t), "PYTHONPATH="+filepath.Join(root, "python"), "TRIBUTARY_WORKER="+filepath.Join(binDir, "worker"), "OMP_NUM_THREADS=1")
	out, err := study.CombinedOutput()
	printed := regexp.MustCompile(`(?m)^(\S+) +accuracy (\S+) ± (\S+)$`).FindAllStringSubmatch(string(out), -1)
	if err != nil || len(printed) < 2 {
		t.Fatalf("%v:\n%s", err, out)
	}

	b.open(start(t, "web", "ps", "web", filepath.Join(dir, "runs/study"), "--http", "127.0.0.1:0").address())
	b.reads(secondKey, fmt.Sprintf(`^([^|]+(\||$)){%d}$`, len(printed)), patience)
	b.reads(headings, `^run\|strategy\|seed\|test accuracy\|test loss\|state\|rounds\|`, patience)
	b.reads("document.querySelectorAll('tbody tr').length", fmt.Sprintf("^%d$", len(printed)), patience)
	saved := b.savedTable()
	for _, line := range printed {
		strategy := line[1]
		mean, _ := strconv.ParseFloat(saved[strategy]["accuracy"], 64)
		deviation, _ := strconv.ParseFloat(saved[strategy]["accuracy_std"], 64)
		if got, want := fmt.Sprintf("%.3f ± %.3f", mean, deviation), line[2]+" ± "+line[3]; got != want {
			t.Errorf("%s has %s in the CSV file, and the script prints %s", strategy, got, want)
		}
		b.reads(tableText, fmt.Sprintf(`(?m)^%s \d+ runs\|%[1]s\|[^|]+\|%s\|`, strategy, measure.Accuracy.Spread(mean, deviation)), patience)
		b.reads(secondKey, strategy+" "+measure.Accuracy.Text(mean), patience)
	}
	if n := bandsIn(b.saves(".chart + .chart .save", "accuracy.svg")); n != len(printed) {
		t.Errorf("the chart has %d bands for %d strategies", n, len(printed))
	}
	b.click("[data-key='sort result1']")
	b.click("[data-key='sort result1']")
	b.click("tbody button")
	b.eval("document.activeElement.blur()")
	b.look(1180, 600, "light")
	b.reads("new Set([...document.querySelectorAll('canvas')].map((c) => c.width - c.clientWidth)).has(0)", "true", patience)
	b.shot("page-study") // This is the picture in docs/monitoring.md.
}

// largeStudy measures how long a new `tributary web` and a browser take to show the table and eight groups of 300 runs.
// With 8 groups all runs are read. Its baseline is a study of 9 short runs.
func largeStudy(t *testing.T) {
	b := newTab(t)
	for _, size := range []struct{ runs, groups, rounds int }{{9, 3, 40}, {300, 30, 1000}, {300, 8, 1000}} {
		dir := t.TempDir()
		for i := range size.runs {
			simulatedRun{fields: fmt.Sprintf("seed: %d, optimizer: {hyper: {lr: %d}}", i/size.groups, 1+i%size.groups), rounds: size.rounds, planned: size.rounds,
				clients: 10, score: func(round int) float64 { return 1 - 1/math.Sqrt(float64(1+round+i)) }}.write(t, filepath.Join(dir, fmt.Sprintf("lr%d-%d", i%size.groups, i/size.groups)))
		}
		var seconds, cpu []float64
		for range 3 {
			web := start(t, "web", "ps", "web", dir, "--http", "127.0.0.1:0")
			b.open("data:text/html,")
			b.open(web.address())
			ms, err := strconv.ParseFloat(b.reads("performance.getEntriesByName('study')[0]?.startTime", "^[0-9.]+$", patience), 64)
			if err != nil {
				t.Fatal(err)
			}
			b.reads(secondKey, fmt.Sprintf(`^([^|]+(\||$)){%d}$`, min(8, size.groups)), patience)
			seconds, cpu = append(seconds, ms/1000), append(cpu, busy(t, web.pid()).Seconds())
			web.kill()
		}
		t.Logf("RESULT %d runs of %d rounds in %d groups: table and curves after %.2f s, with %.2f s of the server's CPU",
			size.runs, size.rounds, size.groups, median(seconds), median(cpu))
	}
}
