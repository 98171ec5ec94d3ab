package plan

import (
	"fmt"
	"strings"

	"tributary/job"
	"tributary/layout"
)

// The largest numbers of rounds in one step of a decentralized job. Small nodes keep all messages of a step. Large nodes
// keep none, and a commit costs them as much traffic as three rounds.
const (
	maxStride      = 10
	maxLargeStride = 50
)

// shortStride is the number of rounds below which commits take a large share of the time of large nodes.
const shortStride = 10

// The fields whose values a step's rounds must divide.
const (
	roundsField     = "decentralized.rounds"
	checkpointField = "checkpoint.every"
	evalField       = "eval.every"
)

func strideLimit(large bool) uint64 {
	if large {
		return maxLargeStride
	}
	return maxStride
}

// strideOf returns the number of rounds in each step of a decentralized job: the largest number up to the limit at
// which the job's end, checkpoints and evaluations fall between steps. Stored checkpoints count steps, so the result
// follows from the job as it was first submitted, and this function must never change.
func strideOf(r *job.Record, large bool) uint64 {
	s := r.Spec
	if r.Began != nil {
		s = r.Began
	}
	return largestDivisor(strideLimit(large), s.Decentralized.Rounds, s.Checkpoint.Every, s.Eval.Every)
}

// largestDivisor returns the largest number up to limit that divides all values.
func largestDivisor(limit uint64, values ...uint64) uint64 {
	var common uint64
	for _, v := range values {
		for v != 0 {
			common, v = v, common%v
		}
	}
	for common%limit != 0 {
		limit--
	}
	return limit
}

// WithNodeIntervals returns the record of a new job with the defaults of large nodes. Each of checkpoint.every and
// eval.every that the user has not given becomes the fewest whole steps that reach 50 rounds. For any other job it
// returns r.
func WithNodeIntervals(r *job.Record, given func(field string) bool) *job.Record {
	l, err := layout.New(r.Tensors, 0)
	if err != nil || !r.Spec.HasLargeNodes(l.P) { // Compiling the job reports the error.
		return r
	}
	s := *r.Spec
	var free []*uint64
	for field, every := range map[string]*uint64{checkpointField: &s.Checkpoint.Every, evalField: &s.Eval.Every} {
		if !given(field) {
			*every = 0
			free = append(free, every)
		}
	}
	c := *r
	c.Spec = &s
	stride := strideOf(&c, true)
	for _, every := range free {
		*every = (maxLargeStride + stride - 1) / stride * stride
	}
	return &c
}

// shortStepsWarning returns a warning if large nodes commit often, with the values that give longer steps.
func (p *Pipeline) shortStepsWarning() string {
	s := p.Spec
	if !p.Network.Large || p.Stride >= min(shortStride, s.Decentralized.Rounds) {
		return ""
	}
	want := largestDivisor(maxLargeStride, s.Decentralized.Rounds)
	if want < min(shortStride, s.Decentralized.Rounds) {
		want = maxLargeStride
	}
	var better []string
	for _, f := range []struct {
		name  string
		value uint64
	}{{roundsField, s.Decentralized.Rounds}, {checkpointField, s.Checkpoint.Every}, {evalField, s.Eval.Every}} {
		if f.value%want != 0 {
			better = append(better, fmt.Sprintf("%s=%d", f.name, max(1, (f.value+want/2)/want)*want))
		}
	}
	if len(better) == 0 { // The job was changed after it had begun with short steps.
		return ""
	}
	return fmt.Sprintf("job %q commits after every %s, and a commit costs as much traffic as three: for steps of %d rounds, start a new job with %s",
		s.Name, countRounds(p.Stride), want, strings.Join(better, " and "))
}

func countRounds(n uint64) string {
	if n == 1 {
		return "round"
	}
	return fmt.Sprintf("%d rounds", n)
}
