package plan

import "fmt"

// A new job of `tributary run --machines` gets second replicas where they cost little.
const (
	leastServersForReplicas = 3    // With fewer, no server is left for a repair.
	mostReplicaTraffic      = 0.05 // as a share of a link's traffic without replicas
	machinePerServer        = 4    // A server may need a quarter of its machine's memory.
	mostOfMachine           = 0.75 // The server and the workers together leave the rest to the scripts.
)

// DefaultReplicas returns why the job gets no second replicas by default. Otherwise it returns the memory that each
// machine must have for them. besideWorkers says whether every server's machine also trains.
func (p *Pipeline) DefaultReplicas(besideWorkers bool) (machineBytes int64, whyNot string) {
	with := *p
	with.Spec = new(*p.Spec)
	with.Spec.Replicas = 2
	switch more := p.replicaTraffic(besideWorkers); {
	case p.Servers < leastServersForReplicas:
		return 0, "fewer than three servers hold shards"
	case p.Rule.Spec().External:
		return 0, "the optimizer's state would cross the links a second time"
	case !with.StreamsAggregates():
		return 0, "every push would cross the links twice"
	case !with.handsOver():
		return 0, "the job would stop for each repair"
	case more > mostReplicaTraffic:
		return 0, fmt.Sprintf("they would add %.0f %% to a link's traffic", 100*more)
	}
	survivors := p.Servers - 1
	plan := with.Plan()
	server := plan.Takes((2*p.Shards+survivors-1)/survivors, p.Shards)
	together := server + plan.WorkersBytes(p.Servers)
	return max(machinePerServer*server, int64(float64(together)/mostOfMachine)), ""
}

// replicaTraffic returns by what share aggregates raise the traffic on a server's link.
func (p *Pipeline) replicaTraffic(besideWorkers bool) float64 {
	_, pull := p.StepBytes()
	aggregate := p.streamedBytes()
	if !besideWorkers {
		return float64(aggregate) / float64(p.pushedBytes())
	}
	perPeer := p.pushedBytes()/int64(p.Servers) + pull
	return float64(aggregate-pull) / float64(perPeer*int64(max(1, p.Servers-1))) // The aggregate replaces one download.
}

// explainOneReplica adds the row of [Pipeline.Explain] on why a script's job on several servers has no backups.
func (p *Pipeline) explainOneReplica(row func(name, format string, args ...any)) {
	if p.Servers < 2 || !p.launched {
		return
	}
	bytes, whyNot := p.DefaultReplicas(true)
	if whyNot == "" {
		whyNot = fmt.Sprintf("the job set replicas itself, already existed, or has a machine in --machines that does not train or lacks %s of memory", Rounded(bytes))
	}
	row("backups", "none; replicas: 2 adds them\ntributary run --machines has not chosen them, because %s", whyNot)
}
