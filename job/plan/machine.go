package plan

import (
	"fmt"

	"tributary/internal/core/protocol"
)

// bytesBesideServer estimates what one worker adds to the memory of a machine that also has a server of the job. The
// workers of a job with rounds hold only the clients that they train at the moment, so they have no such estimate.
func (p *Pipeline) bytesBesideServer() int64 {
	if p.Spec.Kind().HasRounds() {
		return 0
	}
	_, worker := p.Processes()
	return worker - p.sharedWithOneServer()
}

// sharedWithOneServer returns the part of [Pipeline.Shared] that one server holds, in its primaries and its backups.
func (p *Pipeline) sharedWithOneServer() int64 { return p.Shared() * p.replicas() / int64(p.Servers) }

// ExplainMachine is like [Pipeline.ExplainCapacity] for a server on one of the given number of machines that run the
// job's workers. That number is 0 for a server on another machine.
func (p *Pipeline) ExplainMachine(memory int64, machines int) string {
	workers := p.Plan().WorkersBytes(machines)
	if workers == 0 {
		return p.ExplainCapacity(memory)
	}
	if server, _ := p.Processes(); server+workers > memory {
		return fmt.Sprintf("%s is too little: the job's server and workers need about %s", Rounded(memory), Rounded(server+workers))
	}
	return fmt.Sprintf("beside %s for the machine's workers, %s", Rounded(workers), p.ExplainCapacity(memory-workers))
}

// usualMachineBytes estimates the peak memory of a machine with a server and a worker while no bundle is divided. Only
// the bundles' means are staged then, whereas [Pipeline.Processes] leaves room for the pushes of all ranks. The
// estimate leaves out the checkpoint buffer, which fills only while the disk is slower than the steps.
func (p *Pipeline) usualMachineBytes() int64 {
	passing := min(p.usualStaged()/int64(p.Bundle), p.depth()*p.pushedBytes()/int64(p.Servers))
	if p.StreamsAggregates() {
		passing += p.aggregateWindowBytes()
	} else {
		passing += p.streamBytes()
	}
	return protocol.ProcessBytes(p.serverBytes(passing)*p.replicas()) + p.bytesBesideServer()
}

// explainUsualMachine returns a further line about the memory of a launcher's job with bundles, and "" for other jobs.
func (p *Pipeline) explainUsualMachine() string {
	if !p.launched || !p.Spec.HasBundles() {
		return ""
	}
	peak := p.usualMachineBytes()
	text := "\na machine with both peaks at about " + Rounded(peak)
	if _, buffer := p.ServerPeak(0, false); buffer > 0 {
		text += fmt.Sprintf(", or at %s if a slow disk fills its checkpoint buffer", Rounded(peak+protocol.HeapBytes(buffer)))
	}
	return text + "; the server's figure also leaves room for divided bundles"
}
