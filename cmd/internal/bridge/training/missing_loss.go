package training

import (
	"sync"
	"sync/atomic"

	"tributary/internal/core/aggregate"
	"tributary/job"
	"tributary/optim"
)

// anyRank stands for a contributing rank whose number is unknown.
const anyRank = -1

// missingLoss notices that a rule of the job reads a loss that the user's code has not given. It is safe for concurrent
// use.
type missingLoss struct {
	load        sync.Once
	aggregation aggregate.Spec
	update      optim.Spec
	warned      atomic.Bool
}

// reader returns the name of a rule of the job that reads the loss of the rank, or "" if none does.
func (m *missingLoss) reader(spec *job.Spec, rank int) string {
	m.load.Do(func() { // The job has been validated, so both rules exist.
		if rule, err := spec.NewAggregate(); err == nil {
			m.aggregation = *rule.Spec()
		}
		if rule, err := spec.NewRule(); err == nil {
			m.update = *rule.Spec()
		}
	})
	switch {
	case m.aggregation.ReadsLoss(rank):
		return m.aggregation.Name
	case m.update.NeedsLoss:
		return m.update.Name
	}
	return ""
}

// WarnOfMissingLoss is called for a rank without a loss. It warns once if a rule of the job reads that loss.
func (c *Core) WarnOfMissingLoss(spec *job.Spec, rank int, remedy string) {
	if rule := c.missingLoss.reader(spec, rank); rule != "" && !c.missingLoss.warned.Swap(true) {
		c.Conn.Warn("the optimizer " + rule + " needs the loss, and none was given, so it takes 0 and does not train as it should: " + remedy)
	}
}
