package optim

import (
	"math"
	"math/bits"
	"slices"

	"tributary/internal/base/portable"
)

// Shortened returns the schedule for a job of now updates, given one that is valid for was updates. The warm-up, the decay, periods, milestones and
// stages keep their share of the job. The result is valid unless it has more stages than updates. s is not changed.
func (s ScheduleSpec) Shortened(was, now uint64) ScheduleSpec {
	if now >= was || s.Warmup > was {
		return s
	}
	warmup := scaled(s.Warmup, was, now)
	was, now = was-s.Warmup, now-warmup // the other fields count updates after the warm-up
	if s.Warmup = warmup; warmup == 0 {
		s.WarmupFrom = 0
	}
	if now >= was || now == 0 {
		return s
	}
	span := func(x uint64) uint64 { return max(scaled(x, was, now), min(x, 1)) } // 0 means absent
	every := s.Every
	s.Over, s.Every, s.Decay = span(s.Over), span(s.Every), span(s.Decay)
	if s.Kind == "exponential" { // the factor makes up for a period that was rounded
		power := float64(max(s.Every, 1)) * float64(was) / (float64(max(every, 1)) * float64(now))
		s.Factor = max(portable.Pow(s.Factor, power), math.SmallestNonzeroFloat64)
	}
	s.Milestones = slices.Clone(s.Milestones)
	for i, m := range s.Milestones {
		if s.Milestones[i] = scaled(m, was, now); i > 0 {
			s.Milestones[i] = max(s.Milestones[i], s.Milestones[i-1]+1)
		}
	}
	if all := s.Rates; len(all) > 0 && len(s.Milestones) == 0 { // one rate for each update
		s.Rates = make([]float64, min(now, uint64(len(all))))
		for i := range s.Rates {
			s.Rates[i] = all[min(scaled(uint64(i), now, was), uint64(len(all)-1))]
		}
	}
	s.Product = slices.Clone(s.Product)
	for i, factor := range s.Product {
		s.Product[i] = factor.Shortened(was, now)
	}
	s.Stages = shortenedStages(s.Stages, was, now)
	return s
}

// shortenedStages scales the end of each stage, and leaves every stage at least one update.
func shortenedStages(stages []ScheduleSpec, was, now uint64) []ScheduleSpec {
	stages = slices.Clone(stages)
	var oldEnd, newEnd uint64
	for i, stage := range stages {
		length, later := or(stage.Length, was-oldEnd), uint64(len(stages)-1-i)
		oldEnd += length
		end := max(min(scaled(oldEnd, was, now), now-min(later, now)), newEnd+1)
		if stages[i] = stage.Shortened(length, end-newEnd); stage.Length != 0 {
			stages[i].Length = end - newEnd
		}
		newEnd = end
	}
	return stages
}

// scaled is x·to/from, rounded down. The result must fit into 64 bits.
func scaled(x, from, to uint64) uint64 {
	high, low := bits.Mul64(x, to)
	quotient, _ := bits.Div64(high, low, from)
	return quotient
}
