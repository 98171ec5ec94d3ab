package job

import "tributary/optim"

// checkExternal refuses the settings that do not work if the workers compute the update ([optim.External]). The second
// phase of that rule must deliver rank 0's parameters unchanged, and every rank's share of the optimizer's state. Other
// checks refuse staleness, tables and rounds for all rules with several phases.
func (s *Spec) checkExternal(c *checker) {
	if s.Optimizer.Rule != optim.External {
		return
	}
	if !s.OwnWorkers() {
		c.bad("optimizer.rule", "external needs the optimizer of a script that calls tributary.wrap: want another optimizer for a built-in model")
		return
	}
	const (
		rounds  = "would round the parameters that rank 0 sends"
		changes = "would also change the parameters that rank 0 sends"
		skips   = "would let a step commit without the parameters or the optimizer state that a rank sends"
	)
	for _, x := range []struct {
		path string
		set  bool
		why  string
	}{
		{"encoding", !s.Encoding.Push.KeepsValues() || !s.Encoding.Pull.KeepsValues(), rounds},
		{"aggregate.rule", s.Aggregate.Name() != "mean", changes},
		{"aggregate.clip", s.Aggregate.Clip > 0, changes},
		{"optimizer.clip", s.Optimizer.Clip != optim.ClipSpec{}, changes},
		{"optimizer.project", s.Optimizer.Project != "", changes},
		{"optimizer.no_decay", len(s.Optimizer.NoDecay) > 0, "would not reach that optimizer"},
		{"estimate", s.Estimator() != nil, changes},
		{"closing", s.Closing.Impatient(), skips},
		{"on_loss", s.OnLoss == Shrink, skips},
		{"on_bad", s.OnBad == "null", skips},
	} {
		if x.set {
			c.bad(x.path, "%s, because the optimizer runs in the workers (rule external): leave it out, or use an optimizer that the servers have", x.why)
		}
	}
}
