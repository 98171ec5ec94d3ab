package rl

import "tributary/objective"

func init() {
	objective.Register(objective.Def{
		Name:    "cloning",
		Doc:     "behaviour cloning: makes stored actions likely; the baseline of offline learning",
		Paper:   "Pomerleau, NeurIPS 1988",
		Formula: `    −ln π(a|s)`,
		Notes:   []string{"It is meant for world.stored."},
		Columns: []string{"observations", "actions"},
		Policy:  &objective.Policy{World: "cartpole", Settings: []string{"world.epochs=1"}},
		Loss:    func(b *batch) value { return logp(b).Mean().Neg() },
	})
}
