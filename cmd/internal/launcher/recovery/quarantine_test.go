package recovery

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/launcher/machines"
	"tributary/comm/wire"
	"tributary/job/jobfile"
)

// trainees are the machines of a [run] while they train, each with its Quarantine.
type trainees struct {
	*run
	quarantines []*Quarantine
}

// trainTo13 submits the job, and trains it past its first checkpoint.
func (r *run) trainTo13(sets ...string) trainees {
	r.submit(sets...)
	r.trains(0, 13)
	all := trainees{run: r}
	for _, m := range r.machines {
		m.Update(func(s *machines.State) { s.Phase = machines.Training })
		all.quarantines = append(all.quarantines, NewQuarantine(m.Machine))
	}
	return all
}

// pushNaN pushes a NaN in the last chunk, and ends the scripts of all machines. Those at the given places have pushed it.
func (r trainees) pushNaN(step uint64, places ...int) {
	r.Helper()
	if _, err := r.work(step+1, float32(math.NaN())); !errors.Is(err, wire.ErrNotFinite) {
		r.Fatalf("the push has ended with %v", err)
	}
	halts := make([]machines.Halt, len(r.machines))
	for _, place := range places {
		halts[place] = r.quarantines[place].Explain(r.Context(), r.cluster(), machines.Halt{Job: "fit", NotFinite: true, Step: step})
	}
	for place, m := range r.machines {
		if !halts[place].NotFinite {
			halts[place] = r.quarantines[place].Explain(r.Context(), r.cluster(), machines.Halt{})
		}
		if m.state().Trains() {
			m.Update(func(s *machines.State) { s.Phase, s.Failed, s.Halt = machines.Serving, true, halts[place] })
		}
	}
}

// advance lets all launchers act, and checks which of them train afterwards.
func (r trainees) advance(want string) {
	r.Helper()
	for range 2 {
		time.Sleep(time.Second)
		for _, q := range r.quarantines {
			q.Advance(r.Context(), r.cluster())
		}
	}
	if got := r.list.Names(r.machines[0].view().In(machines.Training)); got != want || r.history().State.Halted != (want == "") {
		r.Fatalf("%q train, want %q; the job has halted: %v", got, want, r.history().State.Halted)
	}
}

// concludes checks how often each launcher has printed a text when the run ends.
func (r trainees) concludes(counts map[string]int) {
	r.Helper()
	for place, m := range r.machines {
		r.quarantines[place].Conclude(r.Context(), r.cluster())
		for text, want := range counts {
			if strings.Count(m.output(), text) != want {
				r.Errorf("%s has not said %q %d times:\n%s", m.Name(), text, want, m.output())
			}
		}
	}
}

func TestJobResumesWithoutTheOnlyMachineWithANaN(t *testing.T) {
	inRun(t, 3, func(run *run) {
		r := run.trainTo13()
		r.pushNaN(13, 0)
		r.advance("b and c")
		if !r.quarantines[0].Excluded() || r.quarantines[1].Excluded() || r.machines[0].state().Failed {
			r.Errorf("the states are %+v", r.machines[0].view())
		}
		r.trains(10, 13) // It checks that no chunk of the bad gradient has stayed.
		r.advance("b and c")
		if said := r.machines[1].output(); strings.Contains(said, "faulty") {
			r.Errorf("the job has not passed the step, but: %s", said)
		}
		r.trains(13, 15)
		r.advance("b and c")
		r.machines[1].says("the hardware of a may be faulty")

		r.pushNaN(15, 1)
		r.advance("")
		r.concludes(map[string]int{"may be faulty": 1, "resumes from its checkpoint": 1, "the data or the model": 0})
	})
}

func TestSecondMachineWithANaNHaltsTheJob(t *testing.T) {
	inRun(t, 3, func(run *run) {
		r := run.trainTo13()
		r.pushNaN(13, 2)
		r.advance("a and b")
		r.trains(10, 13)
		r.pushNaN(13, 0)
		r.advance("")
		r.concludes(map[string]int{"may be faulty": 0, "on c (step 13) and a (step 13); the cause is the data or the model, unless": 1})
	})
}

func TestNaNsInDifferentStepsAreNotBlamedOnTheData(t *testing.T) {
	for step, want := range map[uint64]string{11: "step 11 was finite when it was first computed", 14: "the job has since passed step 13"} {
		inRun(t, 3, func(run *run) {
			r := run.trainTo13()
			r.pushNaN(13, 2)
			r.advance("a and b")
			r.trains(10, step)
			r.pushNaN(step, 0)
			r.concludes(map[string]int{want: 1, "may be faulty": 1, "the data or the model": 0})
		})
	}
}

func TestTwoMachinesWithANaNHaltTheJobAtOnce(t *testing.T) {
	inRun(t, 3, func(run *run) {
		r := run.trainTo13()
		r.pushNaN(13, 0, 1)
		r.advance("")
		r.concludes(map[string]int{"resumes": 0, "on a (step 13) and b (step 13); the cause is the data or the model, unless": 1})
	})
}

func TestJobThatCannotRepeatItsStepsStaysHalted(t *testing.T) {
	inRun(t, 2, func(run *run) {
		r := run.trainTo13("recompute=false")
		r.pushNaN(13, 0)
		r.advance("")
	})
}

func TestOnlySynchronousJobsWithAllRanksRepeatSteps(t *testing.T) {
	for file, want := range map[string]bool{
		"{}": true, "{replicas: 2, encoding: {push: bf16}}": true,
		"{staleness: 1}": false, "{staleness: -1}": false, "{on_loss: wait}": false, "{on_loss: shrink}": false, "{recompute: false}": false,
		"{ranks: 4, closing: {quorum: 3}}":      false,
		"{federated: {clients: 10, rounds: 5}}": false,
	} {
		spec, err := jobfile.Parse([]byte(file))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if got := repeatsSteps(spec); got != want {
			t.Errorf("%s: got %v", file, got)
		}
	}
}
