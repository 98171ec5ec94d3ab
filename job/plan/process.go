package plan

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/measure"
	"tributary/optim"
)

const sharedPage = 64 << 10 // chunks that are not whole pages are copied, see package shm

// Processes estimates the memory that one server process and one worker process need, in bytes, excluding the worker's
// training data. On the same host they share some of it; see [Pipeline.Shared]. A server that has more memory uses it;
// see [Pipeline.ServerPeak].
func (p *Pipeline) Processes() (server, worker int64) {
	server, worker = p.live()
	return protocol.ProcessBytes(server * p.replicas()), protocol.ProcessBytes(worker)
}

// replicas returns the number of servers that hold each shard at the start.
func (p *Pipeline) replicas() int64 { return int64(min(max(1, p.Spec.Replicas), p.Servers)) }

// Takes estimates the total memory, in bytes, of a server process that runs held of the job's shards, when the job has
// shards shards in all.
func (p *Pipeline) Takes(held, shards int) int64 { return protocol.ProcessBytes(p.Holds(held, shards)) }

// Holds estimates the bytes that held of the job's shards add to a server's memory, excluding the overhead of the
// process. shards is the job's total number of shards.
func (p *Pipeline) Holds(held, shards int) int64 {
	server, _ := p.live()
	return server * int64(p.Servers) / int64(shards) * int64(held)
}

// Together estimates the total memory, in bytes, of all the job's servers and workers on one machine. They run as
// separate processes if processes is true, and in a single process otherwise.
func (p *Pipeline) Together(processes bool) int64 {
	server, worker := p.live()
	server *= p.replicas()
	servers, workers := int64(p.Servers), int64(p.Spec.Workers)
	if processes {
		return servers*protocol.ProcessBytes(server) + workers*(protocol.ProcessBytes(worker)-p.Shared())
	}
	return protocol.ProcessBytes(servers*server + workers*(worker-p.Shared()))
}

// live estimates the bytes of live data in one server and in one worker, excluding garbage and program code.
func (p *Pipeline) live() (server, worker int64) {
	return p.serverBytes(p.usualStaged() + p.streamBytes()), p.workerBytes(p.packing())
}

// serverBytes estimates the live data in one server's primaries, which hold the given bytes of pushes and aggregates.
func (p *Pipeline) serverBytes(passing int64) int64 {
	s, servers := p.Spec, int64(p.Servers)
	params := int64(bytesF32 * p.Layout.P)
	versions := int64(protocol.Versions(p.Closing, s.Staleness, p.Rule.Spec()))
	m := &p.Memory
	heap := passing + p.batchBytes() + m.Slots + m.Sums + m.Copies + m.Held + m.States + m.Added + p.logBytes()
	heap += p.BaseBytes / servers
	if p.Rule.Spec().Eval != "" && p.EvalEvery > 0 && p.Closing.Who != round.Each {
		heap += int64(protocol.EvalCopies(s.Staleness, p.EvalEvery)) * params / servers
	}
	return ((versions+p.scratchVectors())*params+p.stateBytes())/servers + m.Aggregate + p.tableBytes() + protocol.HeapBytes(heap)
}

// logBytes returns the most bytes that the delta logs of one server's primaries take.
func (p *Pipeline) logBytes() int64 {
	if !p.Publish {
		return 0
	}
	return 2 * int64(p.Layout.P) / int64(p.Servers)
}

// Shared returns the bytes of a worker's memory that it shares with the servers if it runs on their host. These are the
// parameter versions, which it maps in whole pages. The servers in turn need no copy of what the worker pushes.
func (p *Pipeline) Shared() int64 {
	if p.Closing.Who == round.Each || p.Layout.ChunkLen*bytesF32%sharedPage != 0 || p.packing() != nil {
		return 0
	}
	mapped := int64(p.Layout.P)
	if p.Native.Pulls {
		mapped -= p.narrow
	}
	return int64(protocol.Versions(p.Closing, p.Spec.Staleness, p.Rule.Spec())) * bytesF32 * mapped
}

// usualStaged returns the bytes of contributions that a server holds if all pushes are dense. [Memory.Staged] is
// larger, because it allows for sparse pushes.
func (p *Pipeline) usualStaged() int64 {
	whole := int64(p.Ranks) * p.depth() * int64(p.Layout.P) * p.chunkBytes() / int64(p.Layout.ChunkLen) / int64(p.Servers)
	return min(whole, p.Memory.Staged/p.stagedBytes()*p.chunkBytes())
}

// stateBytes returns the size of the per-parameter optimizer state on all servers together.
func (p *Pipeline) stateBytes() int64 {
	state := 0 // elements
	for i := range p.Rule.Spec().Slots {
		sl := &p.Rule.Spec().Slots[i]
		if sl.By == nil && sl.Elements() {
			state += p.Layout.P
			continue
		}
		for ti := range p.Layout.Tensors {
			t := &p.Layout.Tensors[ti]
			if in := sl.In(t); sl.Elements() && !t.Buffer && in != nil && in.Class == optim.Element {
				state += t.Len
			}
		}
	}
	return int64(bytesF32 * state)
}

// scratchVectors returns the number of vectors with a value per parameter that the rule keeps between its passes.
func (p *Pipeline) scratchVectors() (most int64) {
	for _, phase := range p.Rule.Spec().Phases {
		n := 0
		for _, pass := range phase.Passes {
			n += pass.Scratch
		}
		most = max(most, int64(n))
	}
	return most
}

// chunkSaveBytes returns the most bytes that one chunk has in a checkpoint, without residuals.
func (p *Pipeline) chunkSaveBytes() int64 {
	rule := p.Rule.Spec()
	vectors := 1 + max(p.Staleness, rule.History()) + p.Agg.Spec().SlotVectors(p.Ranks)
	if p.Closing.Fragments > 0 && p.Pull != wire.F32 { // the parameters as learners know them
		vectors++
	}
	for i := range rule.Slots {
		if rule.Slots[i].Elements() {
			vectors++
		}
	}
	return int64(vectors)*bytesF32*int64(min(p.Layout.ChunkLen, p.Layout.P)) + p.BucketMemory()
}

// batchBytes returns the bytes of the batches of a checkpoint that the shards of one server write at a time.
func (p *Pipeline) batchBytes() int64 {
	chunk := p.chunkSaveBytes()
	return int64(p.perServer()) * chunk * min(int64(p.chunksPerShard()), (protocol.BatchBytes+chunk-1)/chunk)
}

// ServerPeak estimates the resident memory, in bytes, of a server that runs only this job and may use the given memory;
// 0 means no limit. Beyond its needs, the server has a checkpoint buffer, which is also returned, and may keep the
// gradients of its workers mapped if they are on its host (local).
func (p *Pipeline) ServerPeak(memory int64, local bool) (peak, buffer int64) {
	plan, held := p.Plan(), p.perServer()*int(p.replicas())
	spare := protocol.Spare(memory, plan.Holds(1, p.Shards), plan.Holds(held, p.Shards))
	timed := p.Spec.CanCheckpointWhileTraining() && (plan.CheckpointAfter > 0 || plan.ExtraCheckpoints)
	if timed || p.CutEvery > 0 && p.CutEvery < p.Steps { // training does not pass the last checkpoint
		buffer = min(int64(held)*plan.Buffer(spare, p.Shards), p.replicas()*p.serverCheckpoint())
	}
	peak = plan.Takes(held, p.Shards) + protocol.HeapBytes(buffer)
	if local && !plan.Tight(spare, p.Shards) {
		peak += p.mappedBytes()
	}
	return peak, buffer
}

// serverCheckpoint returns the bytes of one server's parts of a checkpoint.
func (p *Pipeline) serverCheckpoint() int64 {
	vectors := 1 + max(p.Staleness, p.Rule.Spec().History()) + p.Agg.Spec().SlotVectors(p.Ranks)
	return (int64(vectors)*bytesF32*int64(p.Layout.P) + p.stateBytes() + p.EmbeddingMemory) / int64(p.Servers)
}

// mappedBytes returns by how much a server's resident memory grows if all workers are on its host. It then reads their
// gradients in place instead of staging copies.
func (p *Pipeline) mappedBytes() int64 {
	if p.Push != wire.F32 {
		return 0
	}
	push, _ := p.StepBytes()
	if saved, _ := p.savedBytes(); p.packing() == nil { // The gradients are float32 in shared memory.
		push += saved
	}
	return max(0, int64(p.Ranks)*p.depth()*push/int64(p.Servers)-p.usualStaged())
}

// ExplainCapacity describes what the job takes on a server that may use the given bytes of memory, and whether training
// then waits for checkpoints.
func (p *Pipeline) ExplainCapacity(memory int64) string {
	need, _ := p.Processes()
	_, whole := p.ServerPeak(0, false)
	switch peak, buffer := p.ServerPeak(memory, false); {
	case memory < need:
		return fmt.Sprintf("%s is too little: the job needs about %s", Rounded(memory), Rounded(need))
	case buffer < whole:
		return fmt.Sprintf("the job takes about %s of %s; the buffer holds %s of a checkpoint, and training waits for the disk to take the other %s",
			Rounded(peak), Rounded(memory), Rounded(buffer), Rounded(whole-buffer))
	default:
		return fmt.Sprintf("the job takes up to %s of %s; training continues while a checkpoint is written", Rounded(peak), Rounded(memory))
	}
}

func (p *Pipeline) memory(stateOwners string) string {
	versions := protocol.Versions(p.Closing, p.Spec.Staleness, p.Rule.Spec())
	server, worker := p.Processes()
	text := fmt.Sprintf("about %s for a server and %s for a worker, without its data", Rounded(server), Rounded(worker))
	if len(p.Tables()) > 0 {
		text += "; the server's figure is for full tables"
	}
	if n := p.sharedWithOneServer(); n > 0 {
		text += fmt.Sprintf(", which on a server's host shares %s of it with the server", Rounded(n))
	}
	text += p.explainPacking() + p.explainUsualMachine()
	if p.Publish {
		text += fmt.Sprintf("\nthe server's figure includes up to %s of deltas for followers", Rounded(p.logBytes()*p.replicas()))
	}
	const worthMentioning = 32 << 20
	peak, buffer := p.ServerPeak(0, false)
	if buffer >= worthMentioning {
		text += fmt.Sprintf("\nup to %s for a server that can spare it, with a buffer of %s for a checkpoint; under a lower --capacity or container limit, training waits for the disk",
			Rounded(peak), Rounded(buffer))
	}
	if n := p.mappedBytes(); n >= worthMentioning {
		text += fmt.Sprintf("\nup to %s resident if the workers are on the server's host and it can spare %s to keep their gradients mapped", Rounded(peak+n), Rounded(n))
	}
	state := Rounded(p.stateBytes()) + " of optimizer state over all servers"
	if p.Rule.Spec().External {
		state = "the state of the workers' optimizer, which these figures omit and which also counts against the budget"
	}
	return text + fmt.Sprintf("\n%v at most on one server (budget %v)\n%s of parameters (%d versions) and %s",
		p.Memory.describe(stateOwners), p.Spec.MemoryBudget, Rounded(int64(bytesF32*p.Layout.P*versions)), versions, state)
}

// Rounded returns a rounded amount of memory for messages, such as "1.5 GB".
func Rounded(n int64) string { return measure.FormatBytes(n) }
