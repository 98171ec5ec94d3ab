package training

import (
	"fmt"

	"tributary/job/plan"
)

// memoryWarning returns a warning if this machine has less memory than its workers and its server need for the job, or
// else "". The job may still fit, because that is an estimate.
func (o *Options) memoryWarning(p *plan.Pipeline) string {
	machines := o.Machines.Count
	if machines == 0 && o.OneServer {
		machines = 1
	} else if machines == 0 { // Under another launcher, each worker may have its own machine.
		machines = p.Spec.Workers
	}
	need, parts := p.Plan().WorkersBytes(machines), "workers"
	onlyServing := max(0, o.Machines.Servers-o.Machines.Count) // These machines get shards first.
	if o.OneServer && p.Servers > onlyServing {
		server, _ := p.Processes()
		need, parts = need+server, "server and workers"
	}
	if o.Memory == 0 || need <= o.Memory {
		return ""
	}
	return fmt.Sprintf("job %q needs about %s for the %s of this machine, which has %s of memory, so the system may end them: "+
		"use larger machines, or more machines with fewer ranks on each", p.Spec.Name, plan.Rounded(need), parts, plan.Rounded(o.Memory))
}
