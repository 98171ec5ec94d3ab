package e2e

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/worker"
)

// The tests in this file measure jobs with registered clients for `make bench-sites`. They judge nothing.

const figureParams = 10_000_000

// figureJob returns a job with registered clients and a model of one tensor, unless no figures are wanted.
func figureJob(t *testing.T, params int, federated string) *job.Spec {
	if os.Getenv("TRIBUTARY_FIGURES") != "1" {
		t.Skip("SKIPPED: figures of registered clients, which `make bench-sites` measures")
	}
	s, err := jobfile.Parse(fmt.Appendf(nil, "name: sites\ndata: local\nmodel: {kind: tensors, tensors: [{name: w, shape: [%d]}]}\nfederated: %s", params, federated))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// idleSite reports an update of zero without training.
type idleSite struct{}

func (idleSite) Fit(_ context.Context, _ worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	clear(r.Delta)
	return measure.Answer{Examples: 1, Loss: 1}, nil
}

func (idleSite) Evaluate(context.Context, worker.SiteCall, []float32) (measure.Answer, error) {
	return measure.Answer{}, nil
}

func dialQuietly(ctx context.Context, url, name string) (comm.Conn, error) {
	return comm.DialNATS(ctx, comm.Options{URL: url, Name: name, Wait: patience, Logger: slog.New(slog.DiscardHandler)})
}

// idleSites runs client n of the job through the broker at urls[n], with two connections as `worker run` has. The
// returned function waits until all have ended.
func idleSites(t *testing.T, urls ...string) (wait func()) {
	g, ctx := errgroup.WithContext(t.Context())
	for n, url := range urls {
		g.Go(func() error {
			name := fmt.Sprint("site-", n)
			data, err := dialQuietly(ctx, url, name)
			if err != nil {
				return err
			}
			control, err := dialQuietly(ctx, url, name)
			if err != nil {
				return errors.Join(err, data.Close())
			}
			_, err = worker.RunSite(ctx, worker.SiteOptions{Options: worker.Options{Data: data, Control: control, Job: "sites", Name: name}, Client: &n,
				Open: func(*job.Record, *plan.Worker) (worker.Site, error) { return idleSite{}, nil }})
			return errors.Join(err, data.Close(), control.Close())
		})
	}
	return func() { closed(t, g.Wait()) }
}

// TestClientFiguresUninvited counts all bytes of a client that no round invites, from the first round to its end.
func TestClientFiguresUninvited(t *testing.T) {
	const clients, rounds = 24, 5
	spec := figureJob(t, figureParams, fmt.Sprintf("{clients: %d, min_available_nodes: %[1]d, rounds: %d, fraction_train: 0.01, min_train_nodes: 4}", clients, rounds))
	r := newRig(t, spec)
	defer r.end()
	var invited []int
	for i := range uint64(rounds) {
		invited = append(invited, round.Cohort(spec.Seed, i+1, 0, clients, 4, nil)...)
	}
	urls, link, spare := slices.Repeat([]string{r.url}, clients), newRelay(t, r.url), 0
	for slices.Contains(invited, spare) {
		spare++
	}
	urls[spare] = link.url
	wait := idleSites(t, urls...)
	r.until("the first round opens", func(s *watch.Status) bool { return s.State != "" && s.State != watch.Waiting })
	before, began := link.up.Load()+link.down.Load(), time.Now()
	wait()
	each := float64(link.up.Load()+link.down.Load()-before) / rounds
	t.Logf("RESULT a client that is not invited: %.0f bytes per round of %.2f s, %.4f %% of the model", each, time.Since(began).Seconds()/rounds, 100*each/(4*figureParams))
}

// TestClientFiguresCutOff counts the bytes that a client sends if nothing passes for 30 s from the middle of its push.
func TestClientFiguresCutOff(t *testing.T) {
	r := newRig(t, figureJob(t, figureParams, "{clients: 1, min_available_nodes: 1, rounds: 1}"))
	defer r.end()
	link, pushes := newRelay(t, r.url), 0
	link.filter(func(h *wire.Header) bool {
		if h.Kind == wire.Push {
			if pushes++; pushes == int(h.Chunks)/2 {
				link.cut.Store(true)
				time.AfterFunc(30*time.Second, func() { link.cut.Store(false) })
			}
		}
		return true
	})
	began := time.Now()
	idleSites(t, link.url)()
	t.Logf("RESULT a client that is cut off for 30 s: %d bytes sent in %.0f s, %.3f times the model", link.up.Load(), time.Since(began).Seconds(),
		float64(link.up.Load())/(4*figureParams))
}

// TestClientFiguresMemory measures the live heap of a server that runs in this process and coordinates 200 clients. The
// clients run in a child process.
func TestClientFiguresMemory(t *testing.T) {
	const childBroker = "E2E_SITES_BROKER"
	spec := figureJob(t, 1000, "{clients: 200, min_available_nodes: 200, rounds: 520, fraction_train: 0.1}")
	if url := os.Getenv(childBroker); url != "" {
		idleSites(t, slices.Repeat([]string{url}, 200)...)()
		return
	}
	r := &rig{t: t, dir: t.TempDir(), port: "0", spec: spec, procs: map[string]*proc{}}
	r.startBroker()
	r.open()
	data, err := dialQuietly(t.Context(), r.url, "data")
	closed(t, err)
	control, err := dialQuietly(t.Context(), r.url, "control")
	closed(t, err)
	node, err := cluster.NewNode(cluster.Options{Name: "ps-1", Dir: t.TempDir(), Data: data, Control: control, Auth: r.auth, Logger: slog.New(slog.DiscardHandler)})
	closed(t, err)
	if _, err := node.Serve(r.nats); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var g errgroup.Group
	g.Go(func() error { return errors.Join(node.Run(ctx), data.Close(), control.Close()) })
	defer func() { stop(); closed(t, g.Wait()) }()
	r.submit()
	sites := exec.CommandContext(ctx, os.Args[0], "-test.run", "^"+t.Name()+"$")
	sites.Env, sites.SysProcAttr = append(os.Environ(), childBroker+"="+r.url), ownGroup()
	closed(t, sites.Start())
	liveHeap := func(round uint64) float64 { // It takes the least of several, because messages in flight count too.
		least := math.Inf(1)
		for i := range uint64(10) {
			r.atStep(round + i)
			var m runtime.MemStats
			runtime.GC()
			runtime.GC() // The second collection empties the pools.
			runtime.ReadMemStats(&m)
			least = min(least, float64(m.HeapAlloc))
		}
		return least
	}
	early := liveHeap(50)
	for round := uint64(100); round < 500; round += 50 { // Each wait has a time limit.
		r.atStep(round)
	}
	late := liveHeap(500)
	closed(t, sites.Wait())
	t.Logf("RESULT the coordinator's server with 200 clients: %.2f MB live after 50 rounds, %.2f MB after 500, ratio %.3f", early/1e6, late/1e6, late/early)
}
