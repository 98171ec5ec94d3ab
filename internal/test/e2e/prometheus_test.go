package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// watchDir is what we give to who watches a cluster.
const watchDir = "../../../deploy/watch"

// tool finds a program of Prometheus, or says that this test does not run.
func tool(t *testing.T, name string) string {
	t.Helper()
	if os.Getenv("TRIBUTARY_PROMETHEUS") != "1" {
		t.Skip("SKIPPED, NOT TESTED: metrics, dashboard and alerts in a real Prometheus; use `make test-prometheus`")
	}
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// silentTool runs promtool, which must find nothing to say.
func silentTool(t *testing.T, in io.Reader, args ...string) {
	t.Helper()
	c := exec.Command(tool(t, "promtool"), args...)
	c.Stdin = in
	out, err := c.CombinedOutput()
	text := strings.ToLower(string(out))
	if err != nil || in != nil && text != "" || strings.Contains(text, "fail") || strings.Contains(text, "warn") || strings.Contains(text, "error") {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// prometheus is a running one.
type prometheus struct {
	t   *testing.T
	url string
}

// startPrometheus starts it with the configuration that we hand out, for these servers.
func startPrometheus(t *testing.T, token string, targets []string) *prometheus {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(watchDir, "prometheus.yml"))
	if err != nil {
		t.Fatal(err)
	}
	alerts, err := filepath.Abs(filepath.Join(watchDir, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	text := string(b)
	for old, now := range map[string]string{
		"15s": "1s", "/keys/http": token, "alerts.yml": alerts, `["broker:9464", "ps-1:9464", "ps-2:9464", "ps-3:9464"]`: `["` + strings.Join(targets, `", "`) + `"]`,
	} {
		if !strings.Contains(text, old) {
			t.Fatalf("prometheus.yml has no %s", old)
		}
		text = strings.ReplaceAll(text, old, now)
	}
	config := writeText(t, text)
	silentTool(t, nil, "check", "config", config)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	at := l.Addr().String()
	closed(t, l.Close()) // it takes no port 0
	log, err := os.Create(filepath.Join(t.TempDir(), "prometheus.log"))
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(tool(t, "prometheus"), "--config.file="+config, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+at, "--log.level=warn")
	c.Stdout, c.Stderr = log, log
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Process.Kill()
		c.Wait() // it was killed
		log.Close()
		if b, err := os.ReadFile(log.Name()); t.Failed() && err == nil {
			t.Logf("prometheus:\n%s", tail(string(b)))
		}
	})
	return &prometheus{t, "http://" + at}
}

// get asks the API and decodes its data; the error is what it says of the question.
func (p *prometheus) get(path string, data any) error {
	r, err := http.Get(p.url + path)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	answer := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
		return err
	}
	if answer.Status != "success" {
		return fmt.Errorf("%s", answer.Error)
	}
	return nil
}

// query returns how many series answer.
func (p *prometheus) query(expr string) (int, error) {
	var data struct{ Result []json.RawMessage }
	err := p.get("/api/v1/query?query="+url.QueryEscape(expr), &data)
	return len(data.Result), err
}

// answered waits until a query has an answer.
func (p *prometheus) answered(expr string) {
	p.t.Helper()
	var err error
	await(p.t, patience, func() string { return fmt.Sprintf("no answer to %s: %v", expr, err) }, func() bool {
		n := 0
		n, err = p.query(expr)
		return n > 0
	})
}

// dashboard are the queries of its panels, with its variables filled in.
func dashboard(t *testing.T) (queries []string) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(watchDir, "grafana/tributary.json"))
	if err != nil {
		t.Fatal(err)
	}
	var d struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(b, &d); err != nil {
		t.Fatal(err)
	}
	for _, p := range d.Panels {
		for _, x := range p.Targets {
			queries = append(queries, strings.NewReplacer("$job_name", ".*", "$__rate_interval", "1m").Replace(x.Expr))
		}
	}
	return queries
}

var metricsAt = regexp.MustCompile(`metrics at http://(\S+)/metrics`)

// TestPrometheus: a real one scrapes a cluster that trains clients until its workers die.
// Every query of the dashboard has an answer, every alert can be computed, and they notice
// a vanished worker, and a job that halted until it is deleted.
func TestPrometheus(t *testing.T) {
	silentTool(t, nil, "check", "rules", filepath.Join(watchDir, "alerts.yml"))
	silentTool(t, nil, "test", "rules", filepath.Join(watchDir, "alerts_test.yml"))

	const secret = "only to look"
	token := filepath.Join(t.TempDir(), "http")
	if err := os.WriteFile(token, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, dir: t.TempDir(), port: "0", procs: map[string]*proc{}}
	r.startBroker()
	var targets []string
	for _, name := range []string{"ps-1", "ps-2"} {
		p := start(t, name, "ps", "serve", "--nats", r.url, "--name", name, "--dir", filepath.Join(r.dir, name), "--http", "127.0.0.1:0", "--http-token", "@"+token)
		p.says("metrics at ", patience)
		await(t, patience, say("no address"), func() bool { return metricsAt.MatchString(p.output()) })
		targets = append(targets, metricsAt.FindStringSubmatch(p.output())[1])
		if strings.Contains(p.output(), secret) {
			t.Error("the token is in the log")
		}
	}
	r.spec = fedJob(t, "federated.rounds=1000000", "checkpoint.every=20", "eval.every=10", "replicas=2")
	start(t, "submit", "ps", "submit", write(t, r.spec), "--nats", r.url).succeeds()
	start(t, "none", "ps", "submit", write(t, smallJob(t, "name=none", "timeouts.start=1s")), "--nats", r.url).succeeds()
	r.workers()
	p := startPrometheus(t, token, targets)
	p.answered(`tributary_job_checkpoint_step > 40`)
	p.answered(`rate(tributary_checkpoint_write_seconds_count[1m]) > 0`)
	p.answered(`ALERTS{alertname="TributaryJobHalted", alertstate="firing", job_name="none"}`)
	r.ps(0, "none", "delete", "none", "--yes")
	p.answered(`absent(ALERTS{alertname="TributaryJobHalted"})`)
	r.procs["w1"].kill()
	p.answered(`ALERTS{alertname="TributaryWorkerVanished", job_name="fed"}`)
	r.procs["w2"].kill()
	p.answered(`tributary_job_waiting_seconds{kind="worker", job_name="fed"} > 2`)

	queries := dashboard(t)
	if len(queries) < 20 {
		t.Errorf("the dashboard has %d queries", len(queries))
	}
	for _, q := range queries {
		if n, err := p.query(q); n == 0 || err != nil {
			t.Errorf("%d series answer %s: %v", n, q, err)
		}
	}
	var rules struct {
		Groups []struct {
			Rules []struct{ Name, Query, Health, LastError string }
		}
	}
	if err := p.get("/api/v1/rules", &rules); err != nil || len(rules.Groups) != 1 || len(rules.Groups[0].Rules) < 4 {
		t.Fatalf("%+v, %v", rules, err)
	}
	for _, x := range rules.Groups[0].Rules {
		if _, err := p.query(x.Query); x.Health != "ok" || err != nil {
			t.Errorf("alert %s is %s: %s, %v", x.Name, x.Health, x.LastError, err)
		}
	}
	for _, at := range targets {
		q, err := http.NewRequest("GET", "http://"+at+"/metrics", nil)
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("Authorization", "Bearer "+secret)
		answer, err := http.DefaultClient.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		silentTool(t, answer.Body, "check", "metrics")
		closed(t, answer.Body.Close())
	}
}
