package world

import "tributary/objective"

// earlierColumns returns the columns that hold the earlier moves of each game's open episode; see
// [objective.Policy.Earlier].
func (w *games) earlierColumns() []Column {
	columns := []Column{{Name: objective.Earlier + "observations", Rows: w.Limit, Cols: w.spec.Inputs}}
	for _, name := range append([]string{"rewards", "mask"}, earlierPrepared...) {
		columns = append(columns, Column{Name: objective.Earlier + name, Rows: w.Limit, Cols: 1})
	}
	return columns
}

// earlierPrepared names the columns of the earlier moves that the objective computes.
var earlierPrepared = []string{"returns", "old_values"}

// keepEarlier updates the earlier moves from the previous rollout, which r still holds. It appends the moves of an
// episode that has gone on throughout that rollout, and starts over if an episode has ended there.
func (w *games) keepEarlier(r *Rollout) {
	steps, episodes := w.setup.Steps, r.Column("episodes")
	for g := range w.setup.Games {
		made := int(episodes[g*(1+w.State)])
		kept := max(0, made-steps)
		keep := func(name string, cols int) {
			to := r.Column(objective.Earlier + name)[g*w.Limit*cols:][:w.Limit*cols]
			window := r.Column(name)[g*steps*cols:][:steps*cols]
			copy(to[kept*cols:], window[(steps-(made-kept))*cols:])
			clear(to[made*cols:])
		}
		keep("observations", w.spec.Inputs)
		keep("rewards", 1)
		mask := r.Column(objective.Earlier + "mask")[g*w.Limit:][:w.Limit]
		for i := range mask {
			mask[i] = oneIf(i < made)
		}
	}
}
