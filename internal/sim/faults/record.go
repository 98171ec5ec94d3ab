package faults

import (
	"fmt"
	"maps"
	"time"

	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/server/coord"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
	"tributary/shard"
)

// record returns the plan's job as a user would submit it. All processes of the schedule are configured from it, as on
// a cluster.
func (p *Plan) record() *job.Record {
	s := job.Default()
	s.Name, s.Seed = jobName, p.Seed
	s.Model, s.Data, s.Chunk = job.Model{Kind: "tensors", Tensors: p.Tensors}, job.Data{Name: "none"}, p.Chunk
	s.Servers, s.Shards, s.Workers, s.Ranks = p.Servers, p.Shards, p.Workers, p.Ranks
	s.Steps, s.Checkpoint, s.Eval.Every = p.Steps/p.Phases, job.Checkpoint{Every: p.CutEvery / p.Phases, Keep: p.Keep}, p.EvalEvery/p.Phases
	s.Staleness, s.Pinned, s.OnLoss, s.RankState, s.Window = p.Staleness, p.Pinned, p.OnLoss, p.RankState, p.Window
	s.Encoding = job.Encoding{Push: p.Push, Pull: p.Pull}
	if p.Push == job.TopK {
		s.Encoding.Keep = 0.2
	}
	if p.Aggregate.Rule != "" {
		s.Aggregate = p.Aggregate
	}
	s.Optimizer.Rule, s.Optimizer.Hyper, s.Optimizer.Schedule = p.Rule, p.hyper(), optim.ScheduleSpec{}
	// Declaring recompute: false makes steps commit by decision. The simulated workers may still recompute exactly, so
	// that the results of that commit mode can be checked bit for bit.
	s.Recompute = p.Recompute && (p.Closing.Who != round.Decided || p.OnLoss == job.Shrink || s.Unpinned())
	if s.Timeouts.Replace = job.Duration(p.Moves.Replace); p.Moves.All {
		s.Servers = 0
	}
	if p.hasBackups() {
		s.Replicas, s.Timeouts.Failover = 2, job.Duration(p.Backups.Failover)
	}
	if p.Faults.Hang > 0 {
		s.Timeouts.Step = job.Duration(stepTimeout)
	}
	if p.Clipped > 0 {
		s.Optimizer.Clip.Norm = clipNorm
	}
	p.rounds(s)
	p.registeredRecord(s)
	s.DiLoCo = p.DiLoCo
	s.Bundle = p.Bundle
	s.BundleParts = p.Parts
	s.RoundAggregate = p.Rounded
	p.reference(s)
	p.Tables.addTo(s)
	rec := job.NewRecord(s, nil)
	rec.BFloat16 = p.BFloat16
	if p.hasTables() && !p.Tables.Padded {
		rec.Spec.Chunk, rec.Tensors = p.Chunk, p.Tensors
	}
	if p.Stride > 0 {
		rec = p.nodesRecord(s)
	}
	rec.Submission, rec.Spec.Publish = p.submission(), p.Followers.Count > 0
	rec.ThirdCopy = p.third.on
	rec.CountsByTensor = p.LoopCode
	if p.First {
		rec.Initial = "given"
	}
	return rec
}

// hyper returns the rule's hyper-parameters, including the learning rate if the rule has one.
func (p *Plan) hyper() map[string]any {
	h := maps.Clone(p.Hyper)
	if h == nil {
		h = map[string]any{}
	}
	if base, ok := h["base_hyper"].(map[string]any); ok {
		base = maps.Clone(base)
		base["lr"] = p.LR
		h["base_hyper"] = base
	} else {
		h["lr"] = p.LR
	}
	return h
}

// compile compiles the plan's job. Shards would always broadcast a model this small to the workers, so compile
// overrides that choice with Plan.Broadcast in order to test pulls too.
func (w *world) compile() error {
	rec := w.plan.record()
	var err error
	if w.spec, err = rec.Encode(); err != nil {
		return err
	}
	if w.pipe, err = plan.Compile(rec); err != nil {
		return err
	}
	if w.pipe.Closing != w.plan.Closing {
		return fmt.Errorf("the job closes %v, the plan wants %v", w.pipe.Closing, w.plan.Closing)
	}
	w.pipe.Broadcast, w.pipe.Preaggregate = w.plan.Broadcast, w.plan.Memory.Preaggregate && w.pipe.CanPreaggregate()
	w.pipe.PieceLen = w.plan.Piece
	w.plan.enlargeNodes(&w.pipe.Terms, w.pipe.Network)
	if w.pipe.Early() {
		w.pipe.Tickets = w.plan.Tickets
	}
	return nil
}

func (w *world) shardConfig(k int, led *ledger.State) shard.Config {
	cfg := shard.ConfigOf(&w.pipe.On(len(led.Epochs)).Terms, &w.pipe.Update, k)
	if w.plan.noPreviews {
		cfg.PreviewNorm = 0
	}
	cfg.Secret = w.plan.secret()
	cfg.Epoch, cfg.Piece, cfg.LogBytes = led.Epochs[k], 5, w.plan.Followers.LogBytes
	cfg.Preaggregate = w.pipe.Preaggregate
	w.plan.Memory.configure(&cfg)
	// In runs that are not compared with a reference, including the reference run itself, give the shard its initial
	// parameters directly instead of through the checkpoint file. Initial embedding rows always need the file.
	if w.plan.First && w.audit.golden == nil && w.replay == nil && w.plan.Tables.Initial == 0 {
		part := w.layout.Chunk(cfg.Chunks.Lo)
		part.Hi = w.layout.Chunk(cfg.Chunks.Hi - 1).Hi
		cfg.First, cfg.Initial = false, given(w.plan.Seed, part)
	}
	if w.plan.Near && cfg.Closing.Who != round.Each {
		cfg.Alloc = func(int) shard.Memory { return w.room(cfg.Chunks) }
	}
	return cfg
}

func (w *world) coordConfig() coord.Config {
	cfg := coord.ConfigOf(w.pipe.Plan())
	cfg.Spec, cfg.Nonce, cfg.Secret = w.spec, w.bump(), w.plan.secret()
	cfg.Owners, cfg.Leader = w.owners, w.coordinator
	w.configureTimed(&cfg)
	cfg.Echo, cfg.RestAfter = true, time.Second
	// Simulated steps are short, and so is the operator's patience. But a repair that gives up on a step also ends a wait
	// that should never have begun, so plans that aim at failovers keep the default, unless they have an operator.
	if w.plan.Backups.Strikes == 0 || w.plan.Operator.Commands > 0 {
		cfg.RepairPatience = 20 * time.Second
	}
	return cfg
}

func (n *workerNode) newSession(place func([]float32, []byte) bool) *client.Session {
	return client.NewSession(client.SessionConfig{Buffer: n.w.buffer, Job: jobName, Worker: n.name, Nonce: uint64(n.id+1)<<32 | uint64(n.starts), Replace: n.w.chance(0.5), Place: place,
		LANServer: n.lanServer, OverTCP: n.overTCP, Reaches: n.reaches, SiteKeys: n.w.plan.siteKeys(n.id), Random: n.w.plan.keySource(n.id, n.starts),
		Open: func(record []byte) (*plan.Worker, error) {
			needs, err := plan.Open(record)
			if err == nil {
				needs.Broadcast, needs.Tickets = n.w.pipe.Broadcast, n.w.pipe.Tickets
				needs.PieceLen = n.w.plan.Piece
				n.w.plan.enlargeNodes(&needs.Terms, needs.Network)
			}
			return needs, err
		}})
}
