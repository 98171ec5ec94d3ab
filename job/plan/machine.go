package plan

import "fmt"

// bytesBesideServer estimates what one worker adds to the memory of a machine that also has a server of the job. The
// workers of a job with rounds hold only the clients that they train at the moment, so they have no such estimate.
func (p *Pipeline) bytesBesideServer() int64 {
	if p.Spec.Kind().HasRounds() {
		return 0
	}
	_, worker := p.Processes()
	return worker - p.Shared()*p.replicas()/int64(p.Servers)
}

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
