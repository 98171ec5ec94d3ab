package e2e

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"tributary/internal/test/tier"
	"tributary/measure"
)

// These expressions read the page of a run. They leave out the spaces between groups of digits.
const (
	facts       = `document.querySelector('.facts')?.innerText.replaceAll('\u202f', '').replace(/\s+/g, ' ')`
	chartValues = `[...document.querySelectorAll('.chart output')].slice(0, 2).map((e) => e.value.replaceAll('\u202f', '')).join('|')`
)

// TestBrowserResults compares two regressions with large errors, one of them so long that its curves hold means.
func TestBrowserResults(t *testing.T) {
	b, dir := newTab(t), t.TempDir()
	table := "size,price\n"
	for i := range 200 {
		table += fmt.Sprintf("%d,%.0f\n", i, 9000*float64(i)+2e5*math.Sin(float64(i*i)))
	}
	data := filepath.Join(t.TempDir(), "Données été.csv")
	closed(t, os.WriteFile(data, []byte(table), 0o644))
	printed := regexp.MustCompile(`(?s).*\nstep \d+/\d+  loss (\S+) .*test RMSE +(\S+)`)
	train := func(args ...string) (loss, rmse string) {
		out := start(t, "up", "ps", append([]string{"up"}, args...)...).succeeds()
		m := printed.FindStringSubmatch(out)
		if m == nil {
			t.Fatal(out)
		}
		return m[1], m[2]
	}
	run := func(name, set string) []string {
		return []string{"--dir", filepath.Join(dir, name), "--data", data, "--label", "price", "--set", "servers=1", "--set", "workers=1", "--set", "chunks=1",
			"--set", "model.hidden=[4]", "--set", "steps=100", "--set", set}
	}
	_, first := train(run("first", "optimizer.hyper.lr=0.01")...)
	_, second := train(run("second", "optimizer.hyper.lr=0.02")...)

	b.open(start(t, "web", "ps", "web", dir, "--http", "127.0.0.1:0").address())
	is := func(js, want string) { t.Helper(); b.reads(js, "^"+regexp.QuoteMeta(want)+"$", patience) }
	short := func(x string) string { return strings.TrimSuffix(strings.TrimRight(x, "0"), ".") }
	is(`[...document.querySelectorAll('.key')[1]?.children ?? []].map((e) => e.textContent.replaceAll('\u202f', '')).join('|')`,
		"lr=0.01"+short(first)+"|lr=0.02"+short(second))
	if svg := b.saves(".chart .save", "loss.svg"); !strings.Contains(svg, ">lr=0.01<") || strings.Contains(svg, "first") {
		t.Errorf("the legend of the SVG file names no setting: %s", svg)
	}
	b.wideAndNarrow("results")
	b.look(375, 800, "light")
	is(`[...document.querySelectorAll('tbody td')].filter((e) => e.getBoundingClientRect().right > 375).length`, "0")
	b.look(1280, 900, "light")
	for filter, want := range map[string]string{"state=finished": "second|first", "model.hidden=[4] steps=100": "second|first", "données": "second|first",
		"rmse=" + short(first): "first", "run=second": "second", "state=running": "", "chunks=2": ""} {
		b.eval(fmt.Sprintf("((e) => { e.value = %q; e.dispatchEvent(new Event('input')); })(document.querySelector('[type=search]'))", filter))
		is(rowNames, want)
	}

	for _, view := range []string{"runs", "run/first"} {
		b.eval("location.hash = '#/" + view + "'")
		const pressed = "document.querySelector('.chart button')?.ariaPressed"
		b.do(chromedp.Reload())
		was := b.reads(pressed, "true|false", patience)
		b.click(".chart button")
		b.do(chromedp.Reload())
		is(pressed, fmt.Sprint(was == "false"))
	}
	is("document.querySelector('h1').textContent", "Données été.csv")
	b.tabTo(".skip")
	b.do(chromedp.KeyEvent(kb.Enter))
	b.reads("document.activeElement.id + location.hash", "^main#/run/first", patience)

	loss, rmse := train("--resume", filepath.Join(dir, "first"), "--set", "steps=8300")
	metrics, err := os.ReadFile(filepath.Join(dir, "first", "metrics.jsonl"))
	if err != nil || !regexp.MustCompile(`"loss":[^,]+,"step":8300,`).Match(metrics) {
		t.Errorf("the metrics lack the loss of the last step: %v", err)
	}
	b.reads(sentence, "^Finished after 8300 steps", patience)
	b.reads(facts, regexp.QuoteMeta(" "+loss+" loss "+short(rmse)+" test RMSE"), patience)
	is(chartValues, loss+"|"+short(rmse))
	b.wideAndNarrow("long-regression")
}

// TestBrowserNumbers: results have the terminal's digits, and the labels of an axis differ, at any magnitude.
func TestBrowserNumbers(t *testing.T) {
	b := newTab(t)
	b.open(start(t, "web", "ps", "web", t.TempDir(), "--http", "127.0.0.1:0").address())
	b.eval(`Promise.all([import('./dom.js'), import('./chart.js'), import('./export.js')]).then((all) => { window.page = Object.assign({}, ...all); }), ''`)
	b.reads("typeof window.page", "object", patience)
	label := regexp.MustCompile(`text-anchor="(end|middle)">([^<]+)<`)
	for exponent := -8; exponent <= 9; exponent++ {
		x := 1.4123456 * math.Pow10(exponent)
		want := strings.Replace(measure.Number(x), "e-0", "e-", 1)
		if x >= 1000 && strings.Contains(want, ".") {
			want = strings.TrimRight(want, "0")
		}
		if got := b.eval(fmt.Sprintf(`page.figure(%v).replaceAll('\u202f', '')`, x)); got != want {
			t.Errorf("the page writes %s, and the terminal %s", got, want)
		}
		for _, high := range []float64{1.0001 * x, 1.07 * x, 50 * x} {
			svg := b.eval(fmt.Sprintf(`page.chartAsSVG(new page.Chart('', {scaleName: 'x', time: true,
				curves: [{name: '', color: '--run0', width: 1, stretches: [[1, 0, 1, %[1]v, %[1]v, %[1]v], [2, %[3]d, 1, %[2]v, %[2]v, %[2]v]]}]}), 'time')`,
				x, high, 150<<(exponent+8)))
			var labels []string
			for _, m := range label.FindAllStringSubmatch(svg, -1) {
				labels = append(labels, m[2])
			}
			if distinct := slices.Compact(slices.Clone(labels)); len(distinct) < len(labels) || strings.Count(svg, `"end"`) < 2 {
				t.Errorf("the axes from %v to %v have the labels %q", x, high, labels)
			}
		}
	}
}

// TestBrowserRounds: a run that counts all its clients, and a cluster's job that samples them, both show their rounds.
func TestBrowserRounds(t *testing.T) {
	tier.Long(t)
	b, dir := newTab(t), t.TempDir()
	sets := []string{"federated.rounds=90", "federated.local.epochs=1", "model={kind: softmax}", "timeouts.worker=1m"}
	start(t, "up", "ps", "up", write(t, fedJob(t, sets...)), "--dir", filepath.Join(dir, "all")).succeeds()
	r := newSteadyRig(t, fedJob(t, append(sets, "federated.fraction_train=0.25")...))
	r.workers()
	r.procs["w1"].succeeds()
	r.ps(0, "round 90 of 90", "status", "fed")
	b.open(start(t, "web", "ps", "web", dir, "--nats", r.url, "--http", "127.0.0.1:0").address())
	b.eval(`((f) => { CanvasRenderingContext2D.prototype.fillText = function (s, ...at) { (this.canvas.labels ??= []).push(s); f.call(this, s, ...at); }; })(CanvasRenderingContext2D.prototype.fillText)`)
	for _, id := range []string{"all", "@fed"} {
		b.eval("location.hash = '#/run/" + id + "'")
		b.reads("document.querySelector('.rounds canvas')?.labels", "^90,[0-9]+", patience)
		b.reads("document.querySelector('.never').innerText", "^Each of the 12 clients", patience)
		if events := b.reads("document.querySelector('ol').innerText", "finished after 90 rounds", patience); strings.Contains(events, "step") {
			t.Errorf("the events count steps: %s", events)
		}
		b.wideAndNarrow("rounds-" + id)
		b.look(375, 800, "light")
		b.reads(`((e) => e.scrollLeft > 0 && e.scrollLeft + e.clientWidth >= e.scrollWidth - 1)(document.querySelector('.rounds .scroll'))`, "true", patience)
		b.look(1280, 900, "light")
		b.eval("location.hash = '#/runs?filter=federated.rounds=90'")
		b.reads(rowNames, `^all\|@fed$`, patience)
	}
}
