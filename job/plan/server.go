package plan

import (
	"time"

	"tributary/protocol"
)

// Plan returns what a server needs in order to run the job.
func (p *Pipeline) Plan() *protocol.Plan {
	s := p.Spec
	server, _ := p.live()
	plan := &protocol.Plan{
		Terms: p.Terms, Update: p.Update, Numerics: s.Numerics(),
		Workers: s.Workers, CustomWorkers: s.OwnWorkers(), OnLoss: s.OnLoss, Stragglers: s.Patience(),
		WorkerTimeout: time.Duration(s.Timeouts.Worker), StartTimeout: time.Duration(s.Timeouts.Start),
		MaxServers: s.Servers, ServerTimeout: time.Duration(s.Timeouts.Replace),
		Measures: s.Measures(), LossMayRise: s.HasWorld(), ShardBytes: server * int64(p.Servers),
	}
	plan.PushBytes, plan.PullBytes = p.StepBytes()
	if s.Draws() {
		plan.Cohorts = s.Cohorts()
	}
	return plan
}
