package web

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"tributary/internal/core/watch"
	"tributary/job"
)

// fake is a cluster with one job.
type fake struct {
	mu     sync.Mutex
	status watch.Status
	hist   watch.History
	asked  atomic.Int32
}

func (f *fake) Records(context.Context) ([]*job.Record, error) {
	return []*job.Record{{Name: "digits", Spec: job.Default()}}, nil
}

func (f *fake) Look(_ context.Context, _ string, since *watch.Mark) (watch.Status, *watch.News) {
	f.asked.Add(1)
	f.mu.Lock()
	defer f.mu.Unlock()
	if since == nil {
		return f.status, nil
	}
	n := f.hist.Since(*since, 1)
	return f.status, &n
}

func (f *fake) Verdict(s *watch.Status) watch.Verdict { return s.Verdict() }

func (f *fake) Processes(context.Context) []Process { return nil }

func serve(t *testing.T, s *Server) string {
	t.Helper()
	srv := httptest.NewServer(s.Handler())
	t.Cleanup(srv.Close)
	return srv.URL
}

// listen returns a function that waits for the next message of a stream. The function returns nil after the last
// message.
func listen(t *testing.T, ctx context.Context, address string) func() *message {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, "GET", address, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", address, resp.Status)
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 16<<20)
	return func() *message {
		t.Helper()
		for lines.Scan() {
			if lines.Text() == "event: over" {
				return nil
			}
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok && data != "" {
				var m message
				if err := json.Unmarshal([]byte(data), &m); err != nil {
					t.Fatalf("%v: %.300s", err, data)
				}
				return &m
			}
		}
		t.Fatalf("the stream ends: %v", lines.Err())
		return nil
	}
}

// A viewer receives the new data of a live job, and the server stops querying the job when the viewer has left.
func TestLive(t *testing.T) {
	f := &fake{status: watch.Status{Job: "digits", State: watch.Running, Step: 2, Steps: 10}}
	f.hist.Add("loss", 1, 1, 0, 3)
	f.hist.Add("loss", 1, 2, 0, 2)
	s := &Server{Cluster: f}
	ctx, leave := context.WithCancel(t.Context())
	next := listen(t, ctx, serve(t, s)+"/stream?run=@digits")
	if m := next(); !m.News.Whole || len(m.News.Patches) != 1 || len(m.News.Patches[0].Stretches) != 2 || !m.Live || m.Status.Step != 2 || m.Name != "digits" {
		t.Errorf("the first message: %+v", m)
	}
	f.mu.Lock()
	f.hist.Add("loss", 1, 3, 0, 1)
	f.mu.Unlock()
	for m := next(); ; m = next() {
		if m.News.Whole {
			t.Fatal("it is told all again")
		}
		if len(m.News.Patches) > 0 {
			if p := m.News.Patches[0]; p.From != 3 || len(p.Stretches) != 1 || p.Stretches[0].Mean != 1 {
				t.Errorf("then: %+v", p)
			}
			break
		}
	}
	leave()
	for s.streams.Load() > 0 {
		runtime.Gosched()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.runs) != 0 {
		t.Error("a run at which nobody looks is kept")
	}
}

// The last message of a run is its outcome.
func TestEndOfRun(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "run/job.yaml", "name: digits\nsteps: 7", "run/metrics.jsonl", measured, "run/lock", "")
	s := &Server{Folders: []string{dir}, Home: filepath.Join(dir, "run"), Cluster: &fake{}}
	s.Dial = func(string) (Cluster, func()) { return s.Cluster, func() {} }
	address := serve(t, s)
	next := listen(t, t.Context(), address+"/stream?run=run")
	if m := next(); m.Say.Text != "Killed near step 7" || m.Live {
		t.Errorf("nobody is at work in the folder, and it says %+v", m.Say)
	}
	write(t, dir, "run/summary.json", finished)
	ended := make(chan struct{})
	next = listen(t, t.Context(), address+"/stream?cluster")
	go func() { s.End(t.Context()); close(ended) }()
	next()
	<-ended
	next = listen(t, t.Context(), address+"/stream?run=run")
	m := next()
	for !m.Last {
		m = next()
	}
	if m.Say.Text != "Finished after 7 steps, with a test accuracy of 90.00 %" {
		t.Errorf("the last message: %+v", m.Say)
	}
	if m := next(); m != nil {
		t.Errorf("after the last: %+v", m)
	}
}

// Every request is answered or refused, whatever it asks and whatever the folder holds.
func TestHostile(t *testing.T) {
	dir := t.TempDir()
	names := []string{`<img src=x onerror=alert(1)>`, `</script><script>alert(1)<`, "\u202egnp.exe", "$(touch x)", "-rf", strings.Repeat("n", 200), "a b%2e%2e"}
	for i, name := range names {
		name = strings.ReplaceAll(name, "/", "∕")
		names[i] = name
		write(t, dir, name+"/job.yaml", fmt.Sprintf("name: %q\nsteps: [1]\nmodel: {kind: %q}", name, strings.Repeat("x", 10000)), name+"/metrics.jsonl", `{"loss":1,"step":1}`+"\n",
			name+"/events.jsonl", `{"kind":"halt","text":"<b>`+strings.Repeat("y", 5000)+`"}`+"\n[]\n", name+"/rounds.jsonl", `{"round":1,"clients":[{"client":-1},{"client":99999999999}]}`+"\n")
	}
	address := serve(t, &Server{Folders: []string{dir}})
	for _, name := range names {
		if m := listen(t, t.Context(), address+"/stream?run="+url.QueryEscape(name))(); m.Run != name {
			t.Errorf("asked for %q, got %.80q", name, m.Run)
		}
	}
	for _, path := range []string{"/stream", "/stream?run=", "/stream?run=..", "/stream?run=../" + filepath.Base(dir), "/stream?run=" + url.QueryEscape(dir+"/-rf"), "/stream?run=@digits", "/stream?cluster", "/brief?run=..",
		"/../server.go", "/page/page.js", "/%2e%2e/%2e%2e/etc/passwd", "/page.js/", "/nosuch"} {
		resp, err := http.Get(address + path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}
}

// Two hundred viewers that do not read use little memory, and other viewers are served meanwhile.
func TestSlowViewers(t *testing.T) {
	f := &fake{status: watch.Status{Job: "digits", State: watch.Running}}
	for i := range uint64(2000) {
		f.hist.Add("loss", 1, i+1, 1, 1/float64(i+1))
	}
	s := &Server{Cluster: f}
	address := serve(t, s)
	listen(t, t.Context(), address+"/stream?run=@digits")()
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for range 200 {
		c, err := net.Dial("tcp", strings.TrimPrefix(address, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := io.WriteString(c, "GET /stream?run=@digits HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
	}
	for s.streams.Load() < 201 {
		runtime.Gosched()
	}
	if m := listen(t, t.Context(), address+"/stream?run=@digits")(); len(m.News.Patches) != 1 {
		t.Error("the next viewer sees no curve")
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 100<<20 {
		t.Errorf("200 slow viewers take %d MiB", grown>>20)
	}
}

// A file of any length is read in pieces, and is shown as far as it has been read.
func TestLongFile(t *testing.T) {
	const long = 1 << 36 // No disk is fast enough to read all of this in one refresh.
	dir := t.TempDir()
	write(t, dir, "run/job.yaml", "name: long")
	f, err := os.Create(filepath.Join(dir, "run/metrics.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(measured); err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(long); err != nil { // the rest is zeros, which take no room on disk
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("\n"+strings.ReplaceAll(measured, "7", "8")), long); err != nil {
		t.Fatal(err)
	}
	next := listen(t, t.Context(), serve(t, &Server{Folders: []string{dir}})+"/stream?run=run")
	m := next()
	if len(m.News.Patches) != 1 || m.Reading == 1 || m.Last {
		t.Errorf("the first message: reading %v, %+v", m.Reading, m.News.Patches)
	}
}
