package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"tributary/internal/test/tier"
)

var watchAt = regexp.MustCompile(`watch it at +(http://127\.0\.0\.1:[0-9]+/\?token=\S+)`)

// address waits for a command to say where its page is.
func (p *proc) address() string {
	p.t.Helper()
	p.says("from elsewhere ssh -L ", patience)
	return watchAt.FindStringSubmatch(p.output())[1]
}

// TestBrowserUp looks at the page of `ps up` as people do: in the dark, in the light, on a
// phone, with the keyboard alone; and its process is killed.
func TestBrowserUp(t *testing.T) {
	b := newTab(t)
	dir := filepath.Join(t.TempDir(), "run")
	p := start(t, "up", "ps", "up", "--web", "--dir", dir, "--set", "steps=100000")
	b.open(p.address())
	b.reads(sentence, "^Nothing is blocking the job", patience)
	b.reads(`document.querySelector('.chart output').value`, `^[0-9.]+$`, patience)
	b.reads("document.title", "^[0-9]+\u202f% digits$", patience)
	if at := b.eval("location.href"); regexp.MustCompile("token").MatchString(at) {
		t.Errorf("the token stays in the address: %s", at)
	}
	// A worker may give a metric any name.
	b.eval(`import('./stream.js').then(({Run}) => {
		const run = new Run(), news = {events: [], patches: ['constructor', '__proto__'].map((curve) => ({curve, from: 0, stretches: []}))};
		run.take({news}); run.take({news});
		window.curveNames = Object.keys(run.curves).join(' ');
	}), ''`)
	b.reads("String(window.curveNames)", "^constructor __proto__$", patience)
	for _, scheme := range []string{"light", "dark"} {
		b.look(1280, 900, scheme)
		b.shot("job-" + scheme)
		b.look(390, 844, scheme)
		if wide := b.eval("document.documentElement.scrollWidth"); wide != "390" {
			t.Errorf("on a phone the page is %s pixels wide, want 390", wide)
		}
		b.shot("phone-" + scheme)
	}
	b.look(1280, 900, "light")
	b.listens(1)
	b.hide(true)
	b.listens(0)
	b.hide(false)
	b.listens(1)

	// Another ps finds the run in its folder, while it lives and after.
	other := start(t, "web", "ps", "web", dir).address()
	b.open(other)
	b.reads("document.getElementById('link').innerText + ' ' + ("+sentence+")", "^live Nothing is blocking the job", patience)
	b.open(p.address())
	b.reads(sentence, "^Nothing is blocking the job", patience)
	p.signal(syscall.SIGKILL)
	b.reads(sentence, "^No connection for [0-9]+ s", patience)
	b.shot("gone")
	b.open(other)
	b.reads(sentence, "^Killed near step [0-9]+", patience)
}

// TestBrowserOutcome: the last that the page of `ps up` says is how the run ended.
func TestBrowserOutcome(t *testing.T) {
	b := newTab(t)
	dir := filepath.Join(t.TempDir(), "run")
	p := start(t, "up", "ps", "up", "--web", "--dir", dir, "--set", "steps=500")
	b.open(p.address())
	b.reads(sentence, `^Finished after 500 steps, with a test accuracy of 9[0-9]\.[0-9]+ %; [0-9.]+ % of the test rows have the commonest class, "[0-9]"\nThis page ends with the run\. Look again with: *\n?ps web `+regexp.QuoteMeta(dir), patience)
	p.succeeds()
	p.says("look again     ps web ", 0)
	b.open(start(t, "web", "ps", "web", dir).address())
	b.reads(sentence, "^Finished after 500 steps", patience)
}

// slow stops a process for most of the time, until it is told to go on.
func slow(p *proc) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() { // until stop
		defer close(ended)
		for {
			for _, x := range []struct {
				s syscall.Signal
				d time.Duration
			}{{syscall.SIGSTOP, 150 * time.Millisecond}, {syscall.SIGCONT, 50 * time.Millisecond}} {
				p.cmd.Process.Signal(x.s) // it may have ended
				select {
				case <-time.After(x.d):
				case <-done:
					p.cmd.Process.Signal(syscall.SIGCONT)
					return
				}
			}
		}
	}()
	return func() { close(done); <-ended }
}

// TestBrowserCluster looks at a job of a cluster through `ps web` while its processes are
// killed and started again.
func TestBrowserCluster(t *testing.T) {
	b := newTab(t)
	r := newRig(t, smallJob(t, "name=watched", "steps=1000000", "optimizer.schedule={kind: constant}", "servers=2", "workers=3", "ranks=3", "checkpoint.every=50", "eval.every=50", "timeouts.worker=15s", "timeouts.replace=0s"))
	r.workers()
	web := start(t, "web", "ps", "web", "--nats", r.url)
	b.open(web.address())
	fine := func() { t.Helper(); b.reads(sentence, "^Nothing is blocking the job", patience) }
	fine()
	r.atStep(100)
	b.reads("document.body.innerText", `\(coordinator\)\s+[0-9], [0-9]\s+0, 1, 2, 3`, patience)
	b.shot("cluster-job")

	stop := slow(r.procs["w3"])
	b.reads(sentence, "^w3 is slowing the job down\nAll other workers waited for it during [0-9]+ % of the last 10 seconds", patience)
	b.shot("slow-worker")
	stop()

	r.procs["w2"].kill()
	b.reads(sentence, "^Waiting for w2, for [0-9]+ s now", patience)
	b.shot("dead-worker")
	b.reads(sentence, "^w2 has vanished", patience)
	r.worker("w2")
	fine()

	coordinator := r.rec.Coordinator
	other := map[string]string{"ps-1": "ps-2", "ps-2": "ps-1"}[coordinator]
	r.procs[other].kill()
	b.reads(sentence, "^Waiting for "+other+", for [0-9]+ s now", patience)
	b.shot("dead-server")
	r.server(other)
	fine()

	r.procs[coordinator].kill()
	b.reads(sentence, "^Waiting for "+coordinator+", for [0-9]+ s now", patience)
	b.shot("dead-coordinator")
	b.eval("location.hash = '#/cluster'")
	b.reads(sentence, "^No heartbeat: "+coordinator, patience)
	b.shot("cluster")
	r.server(coordinator)
	b.reads(sentence, "^All 3 processes answer", patience)
}

// TestBrowserBackups: the page shows where the backups run, a failover, the shards without a backup, and the repair.
func TestBrowserBackups(t *testing.T) {
	tier.Long(t)
	b := newTab(t)
	r, restart := newBackedRig(t, backedJob(t), "shared")
	r.protected()
	b.open(start(t, "web", "ps", "web", "--nats", r.url).address())
	const page = "document.body.innerText"
	b.reads(page, `(?s)1 shard, 1 backup.*runs backups`, patience)

	r.procs["ps-2"].kill()
	b.reads(sentence, "^2 of 3 shards have no backup: new backups start when ps-2 is back", patience)
	b.reads(page, `Shards without a backup: \d, \d\.\s+Failovers: 1\. The last was at step .* and took [0-9.]+ s: ps-2 was silent`, patience)
	b.shot("failover")

	restart("ps-2")
	r.protected()
	b.eval("location.hash = '#/cluster'")
	b.reads(sentence, `^All \d+ processes answer`, patience) // The job's page also lists the backups.
	b.reads(page, `(?s)(1 shard, 1 backup.*){3}`, patience)
	b.shot("cluster-backups")
}

// hostile are names of runs that would be more than text in a careless page.
var hostile = []string{"<img src=x onerror=alert(1)>", "<script>alert(1)<∕script>", "\u202eexe.png", "$(touch x)", strings.Repeat("long", 60)}

// fakeRuns makes runs that have ended: two that learned, and one for each hostile name, in
// which all that is text is hostile, too.
func fakeRuns(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for i, name := range append([]string{"one", "two"}, hostile...) {
		var metrics strings.Builder
		for step := 1; step <= 200; step++ {
			fmt.Fprintf(&metrics, `{"loss":%v,"step":%d,"t":%d,"timeline":1}`+"\n", 2/float64(step+i), step, step)
		}
		bad := strings.Repeat(name, 1+10000/len(name))
		for file, text := range map[string]string{
			"metrics.jsonl": metrics.String() + `{"accuracy":0.9,"step":200,"t":200,"timeline":1}` + "\n", "lock": "",
			"job.yaml":     fmt.Sprintf("name: %q\nsteps: 400\nmodel: {kind: %q}\noptimizer: {rule: %q}\ndata: {name: %q}\n", bad, bad, bad, bad),
			"events.jsonl": fmt.Sprintf(`{"time":"2026-01-01T00:00:00Z","step":3,"kind":"halt","text":%q}`+"\n", strings.ReplaceAll(bad, "\u202e", "")),
		} {
			if i < 2 && file == "events.jsonl" {
				continue
			}
			if err := os.MkdirAll(filepath.Join(dir, name), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, name, file), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

// tabTo presses Tab until a part of the page that a selector names has the focus.
func (b *tab) tabTo(selector string) {
	b.t.Helper()
	for range 60 {
		b.do(chromedp.KeyEvent(kb.Tab))
		if b.eval(fmt.Sprintf("document.activeElement.matches(%q)", selector)) == "true" {
			return
		}
	}
	b.t.Fatalf("the keyboard does not reach %s", selector)
}

// TestBrowserRuns compares runs with the keyboard alone, and meets hostile ones.
func TestBrowserRuns(t *testing.T) {
	b := newTab(t)
	p := start(t, "web", "ps", "web", fakeRuns(t), "--http", "127.0.0.1:0")
	b.open(p.address())
	b.reads("document.querySelectorAll('tbody tr').length", "^7$", patience)
	b.shot("runs-hostile")
	show := func(id string) string { return fmt.Sprintf("input[aria-label='show %s']", id) }
	for b.eval("document.querySelectorAll('input:checked').length") != "0" {
		b.tabTo("input:checked")
		b.do(chromedp.KeyEvent(" "))
	}
	for _, id := range []string{"one", "two"} {
		b.tabTo(show(id))
		b.do(chromedp.KeyEvent(" "))
	}
	b.reads("location.hash", "^#/runs/one,two$", patience)
	b.do(chromedp.Reload())
	b.reads("[...document.querySelectorAll('input:checked')].map((e) => e.ariaLabel).sort()", "^show one,show two$", patience)
	b.tabTo("canvas")
	await(t, patience, func() string { return "no curve answers the keyboard" }, func() bool { // they come after the boxes
		b.do(chromedp.KeyEvent(kb.ArrowLeft))
		return b.eval("document.querySelector('output').value") != ""
	})
	b.reads("document.querySelector('canvas').ariaLabel", `^training loss at step 1[0-9]{2} one 0\.0[0-9]+ two 0\.0`, patience) // each press before the first drawing moved it
	b.shot("runs")
	b.tabTo("a[href$=two]")
	b.do(chromedp.KeyEvent(kb.Enter))
	b.reads(sentence, `^Killed near step 200\nIts process ended unexpectedly\. Resume with: *\n?ps up --resume `, patience)

	b.eval("location.hash = '#/run/%zz'")
	b.reads(sentence, "^no such run", patience)
	for _, name := range hostile {
		b.eval("location.hash = '#/run/' + encodeURIComponent(" + fmt.Sprintf("%q", name) + ")")
		b.reads("document.querySelector('.big')?.textContent", "^50", patience)
		b.reads("document.querySelector('.say').className", "stuck", patience)
		if n := b.eval("document.querySelectorAll('img, main script, b b').length"); n != "0" {
			t.Errorf("%.40s: became markup", name)
		}
		if w := b.eval("document.documentElement.scrollWidth"); w != "1280" {
			t.Errorf("%.40s: the page is %s pixels wide", name, w)
		}
		b.shot("hostile-" + name[1:4])
	}
}

// TestBrowserForeign: a name that somebody else has lead to this machine reads nothing,
// not even with the token.
func TestBrowserForeign(t *testing.T) {
	b := newTab(t, chromedp.Flag("host-resolver-rules", "MAP evil.example 127.0.0.1"))
	b.allowed = regexp.MustCompile("Cross-Origin-Opener-Policy header has been ignored") // as is right for http://evil.example
	p := start(t, "web", "ps", "web", fakeRuns(t), "--http", "127.0.0.1:0")
	at := p.address()
	b.open(at)
	b.reads("document.querySelectorAll('tbody tr').length", "^7$", patience)
	b.open(strings.Replace(at, "127.0.0.1", "evil.example", 1))
	b.reads("document.body.innerText", "^not served under this name", patience)
	b.do(chromedp.Evaluate[chromedp.Void]("fetch('/runs').then((r) => r.text()).then((t) => { document.title = t; })"))
	b.reads("document.title", "^not served under this name", patience)
}
