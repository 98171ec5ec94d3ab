package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"tributary/comm"
	"tributary/internal/core/watch"
	"tributary/internal/server/coord"
	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
	"tributary/shard"
)

// controlVersion is the version of the control service that NATS shows.
const controlVersion = "0.1.0"

// endpoint is a named handler for one kind of control request.
type endpoint struct {
	name   string
	answer func([]byte) (any, error)
}

func (n *Node) endpoints() []endpoint {
	return []endpoint{{"status", n.status}, {"stop", n.stop}, {"finish", n.finish}, {"resume", n.resume}, {"stats", n.stats}, {"health", n.health}, {"history", n.history},
		{"file-hold", n.fileHold}, {"file-index", n.fileIndex}, {"file-read", n.fileRead}, {"file-release", n.fileRelease},
		{"part-draft", n.partDraft}, {"part-sums", n.partSums}, {"part-put", n.partPut}, {"part-seal", n.partSeal}, {"part-whole", n.partWhole},
		{"purge", n.purge}, {"orphans", n.orphans}, {"drain", n.drain}, {"held-parts", n.heldParts}, {"rebalance", n.rebalance}, {"reshard", n.reshard},
		{"discard", n.discard}, {"remove", n.remove}, {"steer", n.steer}, {"charge", n.charge}, {"disk-usage", n.diskUsage}}
}

// Answer handles the control request named what in this process, without a connection, and decodes the reply into out.
// It is the local equivalent of [ctl.Ask].
func (n *Node) Answer(what string, req []byte, out any) error {
	for _, e := range n.endpoints() {
		if e.name != what {
			continue
		}
		v, err := e.answer(req)
		if err != nil {
			return ctl.Refusal(err.Error())
		}
		if into, binary := out.(*ctl.Binary); binary {
			*into, _ = v.(ctl.Binary)
			return nil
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
	all := map[string]endpoint{ctl.WhereSubject: {name: "where", answer: n.whereIs}, ctl.WakeSubject: {name: "wake", answer: n.wake}}
	for _, e := range n.endpoints() {
		all[ctl.Subject(n.opts.Name)+"."+e.name] = e
	}
	for subject, e := range all {
		var parts comm.RequestJoiner
		handle := func(r micro.Request) {
			switch req, complete := parts.Add(r.Data()); {
			case !complete || n.second.Load():
			case subject == ctl.WhereSubject && r.Headers().Get(ctl.OnlyCoordinator) != "":
				answer(nc, r, req, n.whereIsCoordinator)
			default:
				answer(nc, r, req, e.answer)
			}
		}
		if err := svc.AddEndpoint(e.name, micro.HandlerFunc(handle), micro.WithEndpointSubject(subject), micro.WithEndpointQueueGroupDisabled()); err != nil {
			return nil, fmt.Errorf("control endpoint %s: %w", e.name, err)
		}
	}
	return svc, nil
}

func answer(nc *nats.Conn, r micro.Request, req []byte, f func([]byte) (any, error)) {
	v, err := f(req)
	b, binary := v.(ctl.Binary)
	if err == nil && !binary {
		b, err = json.Marshal(v)
	}
	if err == nil {
		err = comm.Answer(nc, r.Headers().Get, b, func(b []byte) error { return r.Respond(b) })
	}
	if err != nil && r.Error("400", strings.ReplaceAll(err.Error(), "\n", "; "), nil) != nil {
		return // the requester is unreachable and will report a timeout
	}
}

// run returns this node's state of the job whose name is req, or nil if the job is unknown.
func (n *Node) run(req []byte) *jobRun {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.jobs[string(req)]
}

// coordinated returns the coordinator of the job whose name is req, or an error if this node does not coordinate that
// job.
func (n *Node) coordinated(req []byte) (*coordDriver, error) {
	if run := n.run(req); run != nil {
		if cd := run.coordinator(); cd != nil && !cd.candidate.Load() {
			return cd, nil
		}
	}
	if why := n.refusal(string(req)); why != "" {
		return nil, errors.New(why)
	}
	return nil, fmt.Errorf("node %s %s a job %.64q", n.opts.Name, ctl.NotHere, req)
}

func (n *Node) status(req []byte) (any, error) {
	if why := n.refusal(string(req)); why != "" {
		return watch.Status{Job: string(req), State: watch.Halted, Reason: why, Coordinator: n.opts.Name}, nil
	}
	cd, err := n.coordinated(req)
	if err != nil {
		return nil, err
	}
	return cd.status(context.Background()), nil
}

// history handles a request for a job's new metrics and events. req is the job's name, optionally followed by a space
// and the JSON [watch.Mark] to continue from.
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
	return cd.historySince(context.Background(), since)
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

// finish handles a request to finish a job early. req is the job's name, a space and the number of its last update.
func (n *Node) finish(req []byte) (any, error) {
	name, number, _ := bytes.Cut(req, []byte(" "))
	updates, err := strconv.ParseUint(string(number), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%.20q is not a step", number)
	}
	return n.request(name, func(cd *coordDriver) ([]coord.Out, error) { return cd.c.RequestFinish(updates, cd.now()), nil })
}

// discard handles a request to give up the checkpoint that a stopping or moving job waits for.
func (n *Node) discard(req []byte) (any, error) {
	return n.request(req, func(cd *coordDriver) ([]coord.Out, error) { return cd.c.RequestDiscard(cd.now()), nil })
}

// resume handles a request to resume a job. req is the job's name, optionally followed by a space and the checkpoint to
// resume from.
func (n *Node) resume(req []byte) (any, error) {
	name, from, _ := bytes.Cut(req, []byte(" "))
	if cd, err := n.coordinated(name); err == nil {
		cd.resumed.Store(true)
	}
	return n.request(name, func(cd *coordDriver) ([]coord.Out, error) { return cd.c.RequestResume(string(from), cd.now()) })
}

// rebalance handles a request to spread a job's shards over the available servers. The reply reports whether they are
// evenly spread yet. req holds the job's name, and the word "patient" if the move is to wait for a long step.
func (n *Node) rebalance(req []byte) (any, error) {
	var done atomic.Bool
	name, patient := bytes.CutSuffix(req, []byte(" patient"))
	_, err := n.request(name, func(cd *coordDriver) ([]coord.Out, error) {
		request := cd.c.RequestRebalance
		if patient {
			request = cd.c.RequestRebalanceAfterStep
		}
		outs, spread, err := request(cd.now())
		done.Store(spread)
		return outs, err
	})
	return done.Load(), err
}

// reshard handles a request to resume a job with a new number of shards. req holds the job's name, the number of shards
// and optionally a checkpoint, separated by spaces.
func (n *Node) reshard(req []byte) (any, error) {
	name, args, _ := strings.Cut(string(req), " ")
	number, from, _ := strings.Cut(args, " ")
	return n.request([]byte(name), func(cd *coordDriver) ([]coord.Out, error) {
		shards, err := strconv.Atoi(number)
		if err != nil {
			return nil, fmt.Errorf("%.20q is not a number of shards", number)
		}
		if err := n.opts.Compiler.CheckShards(cd.job.rec.Record, shards); err != nil {
			return nil, err
		}
		return cd.c.RequestShards(shards, from, cd.now())
	})
}

func (n *Node) whereIs(req []byte) (any, error) {
	if r := n.run(req); r != nil {
		return r.where(), nil
	}
	time.Sleep(50 * time.Millisecond) // the first reply wins, so let nodes that know the job go first
	return ctl.Where{}, nil
}

// whereIsCoordinator is like whereIs, but leaves out the owners of the shards.
func (n *Node) whereIsCoordinator(req []byte) (any, error) {
	r := n.run(req)
	if r == nil {
		return n.whereIs(req)
	}
	var w ctl.Where
	if d := r.host.Load(); d != nil {
		d.look(func(h *host.Host) { w.Coordinator = h.Leader() })
	}
	return w, nil
}

func (n *Node) wake(req []byte) (any, error) {
	if r := n.run(req); r != nil {
		if d := r.host.Load(); d != nil {
			d.call((*host.Host).Wake)
		}
	}
	return nil, nil
}

// request runs f on the goroutine of the coordinator of the job whose name is req. It waits up to two seconds for the
// result.
func (n *Node) request(req []byte, f func(*coordDriver) ([]coord.Out, error)) (any, error) {
	cd, err := n.coordinated(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	done := make(chan error, 1)
	signal(cd.wake) // the job may have finished, which leaves its coordinator idle
	cd.later(ctx, func() []coord.Out {
		outs, err := f(cd)
		done <- err
		return outs
	})
	select {
	case err := <-done:
		return map[string]bool{"ok": err == nil}, err
	case <-ctx.Done():
		return nil, ctl.Busy
	}
}

// ShardStats are the running totals of one shard.
type ShardStats struct {
	Shard int    `json:"shard"`
	Node  string `json:"node"`
	shard.Stats
	// Backup is true for a backup. Only its Stream has counters, because it repeats the work that its primary counts.
	Backup bool `json:"backup,omitempty"`
	// Stream is nil unless the shard started with a backup.
	Stream *StreamStats `json:"stream,omitempty"`
}

// stats handles a request for the statistics of this node's shards of the job whose name is req.
func (n *Node) stats(req []byte) (any, error) {
	run := n.run(req)
	if run == nil {
		return nil, fmt.Errorf("node %s does not run a job %.64q", n.opts.Name, req)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return run.stats(ctx)
}

// Health is a node's reply to a health request: its connection state, jobs and message counts.
type Health struct {
	Node      string   `json:"node"`
	OK        bool     `json:"ok"` // both connections to the broker are up
	Jobs      []string `json:"jobs"`
	BytesIn   uint64   `json:"bytes_in"`
	BytesOut  uint64   `json:"bytes_out"`
	Dropped   uint64   `json:"dropped"`   // messages lost because this node was too slow
	Malformed uint64   `json:"malformed"` // frames that did not decode
	// Time is the node's clock, and Direct its [Options.Direct].
	Time   time.Time `json:"time,omitzero"`
	Direct string    `json:"direct,omitempty"`
}

func (n *Node) health([]byte) (any, error) {
	h := Health{Node: n.opts.Name, OK: n.opts.Data.Connected() && n.opts.Control.Connected(), Jobs: []string{}, Time: time.Now(), Direct: n.opts.Direct}
	for _, r := range n.runs() {
		if r.hasPart() {
			h.Jobs = append(h.Jobs, r.rec.Name)
		}
	}
	for _, c := range []comm.Conn{n.opts.Data, n.opts.Control} {
		s := c.Stats()
		h.BytesIn += s.BytesIn
		h.BytesOut += s.BytesOut
		h.Dropped += s.Dropped
		h.Malformed += s.Malformed
	}
	return h, nil
}
