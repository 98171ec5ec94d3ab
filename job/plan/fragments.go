package plan

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/job"
)

// divide configures a DiLoCo job, whose model is synchronized in fragments. The rounds of one pass over all fragments
// are the phases of one update, so checkpoints and stops occur only between passes.
func (p *Pipeline) divide() error {
	d := &p.Spec.DiLoCo
	if n := p.Layout.Chunks(); d.Fragments > n {
		return job.Problems{{Path: "diloco.fragments", Text: fmt.Sprintf("got %d, and the model has %d chunks of %d parameters: want 1 to %d, or a smaller chunk", d.Fragments, n, p.Layout.ChunkLen, n)}}
	}
	p.Closing = closing(p.Spec, p.Rule.Spec(), p.Agg.Spec())
	p.Closing.Who, p.Closing.Fragments, p.Phases = round.Decided, d.Fragments, uint64(d.Fragments)
	p.DiLoCo = protocol.DiLoCo{Every: uint64(d.Every), Align: d.Align, Mix: d.Mix}
	return nil
}

// budgetFragments computes the memory of a DiLoCo job, and returns an error if the budget has no room for one learner's
// update. The rest of the budget is used for updates that arrive early.
func (p *Pipeline) budgetFragments() error {
	p.Window = p.window()
	m, shards := p.memoryOf(), int64(p.perServer())
	chunks := shards * int64(p.chunksPerShard())
	if p.Pull != wire.F32 {
		m.Copies = chunks * int64(bytesF32*p.Layout.ChunkLen+protocol.KeptCommits*p.Pull.Bytes(p.Layout.ChunkLen, nil))
	}
	all := m.Staged
	m.Staged = chunks * p.chunkBytes() / int64(p.Phases)
	left := int64(p.Spec.MemoryBudget) - m.Sum()
	if left < 0 {
		return job.Problems{{Path: "memory_budget", Text: fmt.Sprintf("with one update a server holds %v, more than %v: use more servers, more fragments or a larger budget", &m, p.Spec.MemoryBudget)}}
	}
	p.DiLoCo.Room = (m.Staged + left) / shards
	m.Staged = min(all, m.Staged+left)
	p.Memory = m
	return nil
}

// explainFragments gives the rows of [Pipeline.Explain] for a job with fragments.
func (p *Pipeline) explainFragments(row func(name, format string, args ...any)) {
	s, l := p.Spec, p.Layout
	quorum := "half of the live learners"
	if s.Closing.Quorum > 0 {
		quorum = fmt.Sprintf("%d learners, or all that are alive", s.Closing.Quorum)
	}
	row("job", "%s: %d passes over %d fragments, %d inner steps each; up to %d learners", s.Name, s.Steps, p.Phases, p.DiLoCo.Every, p.Ranks)
	row("model", "%d parameters in %d tensors, split into %d chunks of %d", l.P, len(l.Tensors), l.Chunks(), l.ChunkLen)
	row("pipeline", "%s", p.Path())
	row("closing", "a round needs %s, and waits for others at most until the next call", quorum)
	row("encoding", "an update takes %s in %v, a commit %s in %v", Rounded(int64(p.FragmentBytes(0, p.Push))), p.Push, Rounded(int64(p.FragmentBytes(0, p.Pull))), p.Pull)
	if p.Shards > 0 {
		row("memory", "%v on one server (budget %v); updates for the open round are never held back", &p.Memory, s.MemoryBudget)
		p.explainBackups(row)
		p.explainCoding(row)
		row("checkpoints", "%s", p.checkpoints("steps"))
		row("reproducible", "no: which updates count depends on timing; a replay of decisions.jsonl is bitwise identical")
	}
}
