package job

// checkRegression refuses the settings that need classes in a job with a continuous label.
func (s *Spec) checkRegression(c *checker) {
	d := &s.Data
	if !d.Regression {
		return
	}
	if s.OwnWorkers() {
		c.bad("data.regression", "is for built-in models, and a model of tensors has its own loss: leave it out")
		return
	}
	for _, x := range []struct {
		path string
		set  bool
	}{
		{"distill.teacher", s.Distill.Teacher != ""}, {"objective", !s.Loss.IsZero()},
		{"data.upsample", d.Upsample != ""}, {"data.target", d.Target != ""}, {"data.columns", len(d.Columns) > 0},
		{"data.label_noise", d.LabelNoise != 0}, {"data.tail", d.Tail != 0}, {"data.balance", d.Balance},
		{"data.only", len(d.Only) > 0}, {"federated.local.surrogate", s.Federated.Local.Surrogate > 0},
	} {
		if x.set {
			c.bad(x.path, "needs classes, and this job is a regression, whose label is continuous: leave it out, or name a column of classes with data.label")
		}
	}
	if s.IsPrivate() && d.IsTable() && d.Schema == "" {
		c.bad("data.schema", "a private regression takes the mean of its label only from a public schema: write one with tributary data sample.csv --regression --public -o schema.json")
	}
}
