package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"tributary/cluster/admin"
	"tributary/cluster/coord"
	"tributary/comm"
	"tributary/job"
	"tributary/shard"
	"tributary/watch"
)

// controlVersion is the version of the control service that NATS shows.
const controlVersion = "0.1.0"

// endpoint answers control requests of one kind.
type endpoint struct {
	name   string
	answer func([]byte) (any, error)
}

func (n *Node) endpoints() []endpoint {
	return []endpoint{{"status", n.status}, {"stop", n.stop}, {"resume", n.resume}, {"stats", n.stats}, {"health", n.health}, {"history", n.history},
		{"part-sums", n.partSums}, {"part-put", n.partPut}, {"part-seal", n.partSeal}, {"part-whole", n.partWhole},
		{"purge", n.purge}}
}

// Answer answers a control request within this process, like [Ask] over a connection.
func (n *Node) Answer(what string, req []byte, out any) error {
	for _, e := range n.endpoints() {
		if e.name != what {
			continue
		}
		v, err := e.answer(req)
		if err != nil {
			return admin.Refusal(err.Error())
		}
		b, err := json.Marshal(v)
		if err != nil || out == nil {
			return err
		}
		return json.Unmarshal(b, out)
	}
	return fmt.Errorf("no endpoint %s", what)
}

// Serve answers control requests (status, stop, resume, health) as a NATS micro
// service, which the `nats` command line lists. Queue groups are disabled:
// every node answers for itself. The service lives as long as nc.
func (n *Node) Serve(nc *nats.Conn) (micro.Service, error) {
	svc, err := micro.AddService(nc, micro.Config{Name: "tributary", Version: controlVersion, Description: "parameter server node " + n.opts.Name,
		Metadata: map[string]string{"node": n.opts.Name}, QueueGroupDisabled: true})
	if err != nil {
		return nil, fmt.Errorf("control service: %w", err)
	}
	g := svc.AddGroup(admin.Subject(n.opts.Name))
	for _, e := range n.endpoints() {
		handle := func(r micro.Request) {
			if !n.second.Load() {
				answer(nc, r, e.answer)
			}
		}
		if err := g.AddEndpoint(e.name, micro.HandlerFunc(handle), micro.WithEndpointQueueGroupDisabled()); err != nil {
			return nil, fmt.Errorf("control endpoint %s: %w", e.name, err)
		}
	}
	return svc, nil
}

func answer(nc *nats.Conn, r micro.Request, f func([]byte) (any, error)) {
	v, err := f(r.Data())
	var b []byte
	if err == nil {
		b, err = json.Marshal(v)
	}
	if err == nil {
		err = comm.Answer(nc, r.Headers().Get, b, func(b []byte) error { return r.Respond(b) })
	}
	if err != nil && r.Error("400", strings.ReplaceAll(err.Error(), "\n", "; "), nil) != nil {
		return // the asker is gone; it times out and says so
	}
}

// coordinated returns this node's coordinator of the job named in a request.
func (n *Node) coordinated(req []byte) (*coordDriver, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	run := n.jobs[string(req)]
	if run == nil || run.coordinator() == nil {
		return nil, fmt.Errorf("node %s does not (yet) coordinate a job %.64q", n.opts.Name, req)
	}
	return run.coordinator(), nil
}

func (n *Node) status(req []byte) (any, error) {
	cd, err := n.coordinated(req)
	if err != nil {
		return nil, err
	}
	return cd.status(context.Background()), nil
}

// history takes the name of the job and, behind a space, a [watch.Mark] as JSON.
func (n *Node) history(req []byte) (any, error) {
	name, mark, _ := bytes.Cut(req, []byte(" "))
	cd, err := n.coordinated(name)
	if err != nil {
		return nil, err
	}
	var since watch.Mark
	if len(mark) > 0 {
		if err := json.Unmarshal(mark, &since); err != nil {
			return nil, fmt.Errorf("history: %w", err)
		}
	}
	return cd.news(context.Background(), since)
}

func (n *Node) stop(req []byte) (any, error) {
	return n.request(req, func(cd *coordDriver) ([]coord.Out, error) {
		outs, ok := cd.c.RequestStop("asked to stop", cd.now())
		if !ok {
			return nil, errors.New("the job has ended")
		}
		return outs, nil
	})
}

// resume takes the name of the job and, behind a space, where it goes on.
func (n *Node) resume(req []byte) (any, error) {
	name, from, _ := bytes.Cut(req, []byte(" "))
	if cd, err := n.coordinated(name); err == nil {
		cd.resumed.Store(true)
	}
	return n.request(name, func(cd *coordDriver) ([]coord.Out, error) { return cd.c.RequestResume(string(from), cd.now()) })
}

// request runs f on the goroutine that owns the coordinator.
func (n *Node) request(req []byte, f func(*coordDriver) ([]coord.Out, error)) (any, error) {
	cd, err := n.coordinated(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	done := make(chan error, 1)
	select {
	case cd.wake <- struct{}{}: // in case that the job has finished, and rests
	default:
	}
	cd.later(ctx, func() []coord.Out {
		outs, err := f(cd)
		done <- err
		return outs
	})
	select {
	case err := <-done:
		return map[string]bool{"ok": err == nil}, err
	case <-ctx.Done():
		return nil, errors.New("the coordinator is busy; try again")
	}
}

// ShardStats are the running totals of one shard.
type ShardStats struct {
	Shard int    `json:"shard"`
	Node  string `json:"node"`
	shard.Stats
}

// stats answers with the totals of this node's shards of a job.
func (n *Node) stats(req []byte) (any, error) {
	n.mu.Lock()
	run := n.jobs[string(req)]
	n.mu.Unlock()
	if run == nil {
		return nil, fmt.Errorf("node %s has no part of a job %.64q", n.opts.Name, req)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return run.stats(ctx)
}

// Health is what a node says of itself.
type Health struct {
	Node      string   `json:"node"`
	OK        bool     `json:"ok"` // both connections to the broker are up
	Jobs      []string `json:"jobs"`
	BytesIn   uint64   `json:"bytes_in"`
	BytesOut  uint64   `json:"bytes_out"`
	Dropped   uint64   `json:"dropped"`   // messages lost because this node was too slow
	Malformed uint64   `json:"malformed"` // frames that did not decode
}

func (n *Node) health([]byte) (any, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := Health{Node: n.opts.Name, OK: n.opts.Data.Connected() && n.opts.Control.Connected(), Jobs: []string{}}
	for name := range n.jobs {
		h.Jobs = append(h.Jobs, name)
	}
	for _, c := range []comm.Conn{n.opts.Data, n.opts.Control} {
		s := c.Stats()
		h.BytesIn += s.BytesIn
		h.BytesOut += s.BytesOut
		h.Dropped += s.Dropped
		h.Malformed += s.Malformed
	}
	slices.Sort(h.Jobs)
	return h, nil
}

// StatsOf asks every node that holds shards of a job for their totals.
func StatsOf(ctx context.Context, nc *nats.Conn, rec *job.Record) ([]ShardStats, error) {
	var all []ShardStats
	for _, node := range slices.Compact(slices.Sorted(slices.Values(rec.Owners))) {
		var part []ShardStats
		if err := admin.Ask(ctx, nc, node, "stats", []byte(rec.Name), &part); err != nil {
			return nil, err
		}
		all = append(all, part...)
	}
	return all, nil
}
