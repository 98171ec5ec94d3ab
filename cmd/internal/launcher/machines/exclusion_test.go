package machines

import (
	"testing"
	"time"
)

// halt ends the scripts of a launcher because of a halt.
func (l *launcher) halt(notFinite bool) {
	l.update(func(s *State) {
		s.Phase, s.Failed, s.Halt = Serving, true, Halt{Job: "fit", NotFinite: notFinite, Step: 13}
	})
}

func (l *launcher) adoptExclusion(e Exclusion) { l.update(Excluded(e).Apply) }

// works lets time pass, and checks that no launcher has begun to stop the run.
func (w *world) works(count int) {
	w.t.Helper()
	if w.pass(time.Minute); len(w.launchers) != count || w.find(func(l *launcher) bool { return l.status.Duty != Work }) != nil {
		w.fail("the run stops")
	}
}

func (w *world) awaitEnd() {
	w.t.Helper()
	w.await("the end of all", time.Minute, func() bool { return len(w.launchers) == 0 })
}

func TestRunWaitsForTheResumeWithoutOneMachine(t *testing.T) {
	w, all := training(t, 4)
	all[3].update(func(s *State) { s.Phase = Serving }) // It has -n 0.
	all[0].halt(true)
	all[1].halt(false)
	w.works(4)
	if _, resumer := all[1].view.DueExclusion(); resumer >= 0 {
		w.fail("the launchers decide while a script may still find a NaN")
	}
	all[2].halt(false)
	w.works(4)
	e, resumer := all[3].view.DueExclusion()
	if resumer != 1 || !e.Excludes(all[0].own) || e.Step != 13 {
		w.fail("%d resumes the job with %+v", resumer, e)
	}
	all[1].adoptExclusion(e)
	all[0].adoptExclusion(e)
	all[1].halt(true) // The third launcher has not acted yet.
	w.works(4)
	all[2].adoptExclusion(e)
	w.works(4)
	all[2].halt(false)
	w.awaitEnd()
}

func TestHaltEndsTheRunUnlessOneMachineIsSuspected(t *testing.T) {
	for name, change := range map[string]func(all []*launcher){
		"no NaN":                    func(all []*launcher) { all[0].halt(false) },
		"two machines":              func(all []*launcher) { all[1].halt(true) },
		"one lacks the flag":        func(all []*launcher) { all[2].update(func(s *State) { s.Recovers = false }) },
		"no other machine can work": func(all []*launcher) { all[1].own.Halt, all[2].own.Halt = Halt{}, Halt{} },
	} {
		t.Run(name, func(t *testing.T) {
			w, all := training(t, 3)
			for place, l := range all {
				l.halt(place == 0)
			}
			change(all)
			w.awaitEnd()
		})
	}
}

func TestExclusionLastsAsLongAsItsLauncher(t *testing.T) {
	w, all := training(t, 3)
	e := Exclusion{Halt: Halt{Job: "fit"}, Host: all[2].host, Started: all[2].own.Started}
	all[2].adoptExclusion(e)
	if all[2].meetAgain(Holding{}); !all[2].own.Exclusion.Excludes(all[2].own) {
		t.Error("a return to the handshake ends the exclusion")
	}
	if w.kill(all[2]); e.Excludes(w.start(w.list, 2).own) {
		t.Error("the next launcher is excluded")
	}
}
