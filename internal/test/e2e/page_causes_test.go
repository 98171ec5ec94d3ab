package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"

	"tributary/internal/test/tier"
)

// suggested is the command in the page's first line.
const suggested = `document.querySelector('.say code')?.textContent`

// paste runs a command as the page shows it.
func paste(t *testing.T, command string, more ...string) *proc {
	t.Helper()
	words := append(strings.Fields(command), more...)
	return start(t, "pasted", words[0], words[1:]...)
}

// TestBrowserCauses: while one process after another fails, the page names it as the commands do, and its advice works.
func TestBrowserCauses(t *testing.T) {
	tier.Long(t)
	b := newTab(t)
	r := newSteadyRig(t, smallJob(t, "steps=1000000", "servers=1", "workers=2", "ranks=2", "checkpoint.every=1000", "timeouts.worker=3s"))
	r.server("spare", "--lease-ttl", "1m").says("is up", patience)
	web := start(t, "web", "ps", "web", "--nats", r.url, "--http", "127.0.0.1:0")
	at := web.address()
	b.open(at + "#/cluster")
	command := b.reads(suggested, "^ps worker run --job small --nats "+r.url+"$", patience)
	b.wideAndNarrow("no-workers")
	paste(t, command, "--name", "w1")
	doomed := paste(t, command, "--name", "w2")
	r.atStep(10)

	b.eval("location.hash = '#/run/@small'")
	doomed.kill()
	const vanished = "w2 has vanished, so the job has fewer workers"
	b.reads(sentence, "^"+vanished, patience)
	command = b.reads(suggested, "--name w2 ", patience)
	r.ps(0, vanished, "status", "small")
	r.ps(0, command, "status", "small")
	if text := b.eval("document.querySelector('.river').innerText"); strings.Contains(text, "late") {
		t.Errorf("the surviving worker is blamed: %s", text)
	}
	b.wideAndNarrow("vanished")
	paste(t, command)
	b.reads(sentence, "^Nothing is blocking the job", patience)

	r.ps(0, "stopped", "stop", "small")
	b.reads(sentence, "^The job has stopped", patience)
	r.procs["ps-1"].kill()
	b.reads(sentence, "(?s)^Waiting for ps-1.*had stopped", patience)
	b.eval("location.hash = '#/cluster'")
	b.reads(sentence, "^No heartbeat: ps-1\n", patience)
	b.reads("document.querySelector('.nodes').innerText", `(?s)ps-1\s+dead.*spare\s+alive`, patience)
	if out := r.command("nodes").succeeds(); !regexp.MustCompile(`ps-1 .* dead .*\nspare .* alive `).MatchString(out) {
		t.Errorf("nodes prints:\n%s", out)
	}
	b.wideAndNarrow("cluster-dead-server")

	r.killBroker()
	for _, view := range []string{"cluster", "run/@small"} {
		b.eval("location.hash = '#/" + view + "'")
		b.do(chromedp.Reload())
		b.reads(sentence, "^(The broker does not answer\nThis page's server has lost|Waiting for the broker)", patience)
		b.shot("no-broker-" + view)
	}

	for _, view := range []string{"run/@small", "cluster", "runs"} {
		b.eval("location.hash = '#/" + view + "'")
		b.reads("document.querySelectorAll('main .card').length", "^[1-9]", patience)
		web.kill()
		b.reads(sentence, "(?s)^No connection for .*open the address that it prints", patience)
		if view == "run/@small" {
			r.startBroker()
		}
		web = start(t, "web", "ps", "web", "--nats", r.url, "--http", strings.Split(at, "/")[2])
		b.reads(sentence, "^this port is served with a new token, as after a restart", patience)
		b.open(web.address())
	}
}

// TestBrowserDivergence: the page of `up` warns of a diverged loss, with a command that resumes this run.
func TestBrowserDivergence(t *testing.T) {
	tier.Long(t)
	b, dir := newTab(t), filepath.Join(t.TempDir(), "run")
	spec := smallJob(t, "optimizer={rule: sgd, hyper: {lr: 100}, schedule: {kind: constant, warmup: 5000}}", "steps=100000000", "on_bad=null",
		"checkpoint={every: 50, keep: 1000}", "timeouts.worker=1m")
	p := start(t, "up", "ps", "up", write(t, spec), "--web", "--http", "127.0.0.1:0", "--dir", dir)
	b.open(p.address())
	b.reads(sentence, "^The loss rose to more than 3 times its best at step", patience)
	command := b.reads(suggested, "^ps up --resume "+regexp.QuoteMeta(dir)+" --from STEP$", patience)
	b.wideAndNarrow("diverged")
	p.signal(syscall.SIGINT)
	p.exits(patience)
	paste(t, strings.Replace(command, "STEP", "50", 1), "--set", "optimizer.hyper.lr=0.1", "--set", "optimizer.schedule.warmup=0")
	b.open(start(t, "web", "ps", "web", dir, "--http", "127.0.0.1:0").address())
	b.reads("document.body.innerText", "(?s)Nothing is blocking the job.*the checkpoint at step 50\n", patience)
}
