package machines

import (
	"encoding/json"
	"slices"
	"testing"
	"time"
)

const noError = "<nil>"

func training(t *testing.T, size int) (*world, []*launcher) {
	w := newWorld(t, 1, size)
	all := w.startAll()
	w.awaitTraining()
	return w, all
}

func TestStartWaitsForNoTimeout(t *testing.T) {
	w := newWorld(t, 1, 4)
	w.startAll()
	w.await("all plans", 16*instant, func() bool { return w.find(func(l *launcher) bool { return !l.own.hasPlan() }) == nil })
}

func TestIdleLaunchersOnlyPing(t *testing.T) {
	for _, size := range []int{4, 32} {
		w, all := training(t, size)
		w.pass(time.Second)
		first, last := all[0], all[size-1]
		first.messages, first.pings, last.messages = 0, 0, 0
		w.pass(10 * time.Second)
		if last.messages > 10*2*w.brokers || first.messages != first.pings || !w.trains() {
			t.Errorf("%d machines in 10 s: the last has %d messages, and the first %d beside pings", size, last.messages, first.messages-first.pings)
		}
	}
}

func TestOldListsFindReplacedBrokers(t *testing.T) {
	w, all := training(t, 4)
	original := slices.Clone(w.list)
	for place := range 3 {
		w.freeze(all[place], time.Hour)
		next := w.replace(place)
		w.await("the replacement", time.Minute, func() bool { return next.own.Trains() })
	}
	w.freeze(all[0], 0)
	w.exits(all[0], 5*time.Second, "h4 has replaced this machine as machine 1")
	w.kill(all[1])
	w.kill(all[2])
	w.kill(all[3])
	w.start(original, 3)
	w.awaitTraining()
}

func TestNewcomerHasNoVoteForItself(t *testing.T) {
	w, all := training(t, 3)
	w.cut("h0", "h1", time.Minute)
	w.cut("h0", "h2", time.Minute)
	w.cut("h3", "h2", time.Minute)
	rival := w.replace(1)
	w.exits(rival, 2*time.Minute, "entry 2 is h3 here, but h1 has that entry")
	if w.awaitTraining(); all[1].exited {
		w.fail("the holder has ended")
	}
}

// The three brokers are cut off from each other. Then h2 hears a replacement for h0 from the side of h1, and one for h1
// from the side of h0. If both were admitted, each side would have a majority.
func TestTwoReplacementsDoNotFormTwoMajorities(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(t, seed, 3)
		w.startAll()
		w.awaitTraining()
		for _, left := range []string{"h0", "new1"} {
			w.cut(left, "h1", time.Minute)
			w.cut(left, "new0", time.Minute)
		}
		w.cut("h2", "h0", time.Minute)
		w.cut("h2", "h1", time.Minute)
		w.pass(Silence + time.Second)
		first := w.start(List{"new0", "h1", "h2"}, 0)
		second := w.start(List{"h0", "new1", "h2"}, 1)
		w.pass(3 * time.Second)
		if first.own.hasStarted() && second.own.hasStarted() {
			w.fail("with the seed %d, both replacements were admitted", seed)
		}
		w.recover()
	}
}

func TestRefusals(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.start(w.list, 0)
	w.pass(time.Second)
	w.exits(w.start(List{"h0", "h1", "x"}, 1), 2*findWithin, "the lists differ: entry 3 is x here and h2 on h0")
	w.start(w.list, 1)
	w.start(w.list, 2)
	w.awaitTraining()
	w.exits(w.start(List{"h0", "h1", "h2", "x"}, 3), 2*time.Second, "the lists differ: entry 4 is x here and missing")
	w.exits(w.start(List{"h0", "h1", "x"}, 2), 4*time.Second, "h2 has that entry")
	w.awaitTraining()
}

func TestTwoSignalsAmongTheBrokers(t *testing.T) {
	for flag, want := range map[bool]string{false: noError, true: "has waited for the step timeout of 5m0s for h1 and h2"} {
		w := newWorld(t, 1, 4)
		w.config.UntilFinished = flag
		all := w.startAll()
		w.awaitTraining()
		w.signal(all[1])
		w.signal(all[2])
		w.exits(all[0], 6*time.Minute, want)
		if w.job().end != Stopped || flag != (w.now > 5*time.Minute) || !flag && !all[0].own.Interrupted {
			w.fail("with the flag %v the job is %q", flag, w.job().end)
		}
	}
}

func TestLauncherHearsOfSignalsAfterTheStop(t *testing.T) {
	w, all := training(t, 4)
	w.signal(all[1])
	w.signal(all[2])
	w.await("the decision to stop", time.Minute, func() bool { return all[1].own.Interrupted || all[2].own.Interrupted })
	late := all[3]
	if late.own.Interrupted {
		w.fail("%s has heard of the signals too early for this test", late.host)
	}
	late.finish(w.stopJob(late), false)
	if w.pass(30 * time.Second); late.exited {
		w.fail("%s has exited, although the job is unfinished", late.host)
	}
}

func TestMachineSleepsThroughAStop(t *testing.T) {
	w, all := training(t, 4)
	w.freeze(all[3], 20*time.Second)
	w.signal(all[1])
	w.signal(all[2])
	w.pass(30 * time.Second)
	for place := 1; place <= 2; place++ {
		w.start(w.list, place).update(func(s *State) { s.Fresh = true }) // The scheduler repeats the first command.
	}
	w.awaitTraining()
}

func TestOnlySurvivorMissesAStop(t *testing.T) {
	w, all := training(t, 3)
	w.cut("h0", "h1", 20*time.Second)
	w.cut("h0", "h2", 20*time.Second)
	w.signal(all[1])
	w.signal(all[2])
	w.pass(21 * time.Second)
	w.start(w.list, 1)
	w.start(w.list, 2)
	w.awaitTraining()
}

func TestEvictedMachineReturnsAfterTheEnd(t *testing.T) {
	for finishedIn, want := range map[int64]string{9: "the job has finished", 1: "the job is unfinished"} {
		w := newWorld(t, 1, 3)
		l := w.start(w.list, 0)
		l.cfg.Notes = map[int]Note{0: {Plan: Plan{Size: 3}, End: Stopped, Term: 5}, 1: {End: Finished, Term: finishedIn}}
		w.exits(l, 6*time.Minute, want)
	}
}

// FuzzMessages checks that no greeting and no message makes a launcher panic.
func FuzzMessages(f *testing.F) {
	f.Add(`{"List":["a","b","c"],"Name":"b"}`, `{"Report":{"Phase":"training","Term":5},"Vote":"granted","States":{"1":{"Phase":"meeting"},"7":{}}}`)
	f.Add(`{"List":["a","x","c"],"Name":"x","Runs":true,"Holders":[{"Host":"y","Term":2}]}`, `{"Vote":"denied"}`)
	f.Add(`{"List":["a","x","c"],"Runs":true,"Holders":[{},{},{"Term":2}],"ToFormer":true,"Side":{"Store":2,"Trains":true}}`, `{}`)
	f.Add(`{"List":["a","b","c"],"Name":"b","Side":{"Run":1,"Store":1}}`,
		`{"Vote":"granted","States":{"1":{"Phase":"closing","Departs":true,"KnownRun":1,"Stock":{"Run":1,"Jobs":[{"Checkpoints":[{"Parts":2}]}]}}}}`)
	f.Fuzz(func(t *testing.T, greeting, text string) {
		var h hello
		var m message
		if json.Unmarshal([]byte(greeting), &h) != nil || json.Unmarshal([]byte(text), &m) != nil {
			return
		}
		a := newAgreement(Config{Machine: Machine{List: List{"a", "b", "c"}}}, State{Process: Process{Started: 1}})
		a.accept(0)
		a.tick(0)
		for _, l := range slices.Clone(a.open) {
			a.receive(l, message{Hello: &h}, 0)
			a.receive(l, m, 0)
		}
		if a.tick(time.Second); len(a.status.Hosts) != 3 || a.status.Hosts[0] != "a" {
			t.Errorf("the hosts are %v", a.status.Hosts)
		}
	})
}
