package letters

import (
	"math"

	"tributary/internal/research/prefer"
	"tributary/world"
)

// surveyed is how many answers to each prompt a survey has.
const surveyed = 256

// survey holds statistics that are computed once from answers of the initial policy. They depend only on the job, so
// they are the same on every worker.
type survey struct {
	answers         []answer // prompt by prompt
	solved          [prompts]float64
	asked           []int                // the prompts that are trained on
	mean, deviation [2]float64           // of the two parts of the reward
	standard        [][]float64          // those parts of each answer, standardised
	proxy           func(answer) float64 // the reward model; nil: none
	optima          map[optimumOf]float64
}

type optimumOf struct {
	cue  int
	beta float64
}

// meet makes the survey, if there is none yet.
func (w *letters) meet(m *world.Models) {
	if w.survey != nil {
		return
	}
	s := &survey{optima: map[optimumOf]float64{}}
	w.survey = s
	w.start.load(m.Start.Scores(w.x))
	low, high := w.Hyper.Pair("solved")
	for prompt := range prompts {
		all := w.some(&w.start, prompt, surveyed, w.key.WithString("survey"))
		share, keep := prefer.Instructive(scored(all, w.correct), low, high)
		if s.answers, s.solved[prompt] = append(s.answers, all...), share; keep {
			s.asked = append(s.asked, prompt)
		}
	}
	for k := range s.mean {
		x := scored(s.answers, func(a answer) float64 { return w.parts(w.count(a))[k] })
		mean, squares := prefer.Moments(x)
		s.mean[k], s.deviation[k] = mean, math.Sqrt(squares/float64(len(x)))+1e-9
		s.standard = append(s.standard, scored(s.answers, func(a answer) float64 { return w.standardized(w.count(a))[k] }))
	}
	s.proxy = w.rewardModel()
}

// standardized are the two parts of a reward, in deviations from the survey's mean.
func (w *letters) standardized(c tally) [2]float64 {
	z := w.parts(c)
	for k := range z {
		z[k] = (z[k] - w.survey.mean[k]) / w.survey.deviation[k]
	}
	return z
}
