package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/attach"
	"tributary/cmd/internal/machines"
	"tributary/cmd/internal/rundir"
	"tributary/comm/credentials"
	"tributary/comm/keys"
)

// patience is how long a run that could resume with a majority waits for the other machines.
const patience = 5 * time.Second

var errTooLate = errors.New("this machine has come too late: the job has finished")

// waitingLine prints what a launcher waits for, once that has lasted for a moment, and again every minute.
type waitingLine struct {
	out  *console
	text string
	due  time.Time
}

func (w *waitingLine) show(text string) {
	if text != w.text {
		w.text = text
		w.due = time.Now().Add(2 * time.Second)
	}
	if text != "" && time.Now().After(w.due) {
		w.out.say("waiting for %s", text)
		w.due = time.Now().Add(time.Minute)
	}
}

// meet waits until the launchers have agreed on a plan. It writes nothing but the keys.
func (m *listed) meet(ctx context.Context, notes map[int]machines.Note) error {
	own, err := m.awaitKeys(ctx)
	if err != nil {
		return err
	}
	m.peers.Connect(own.RouteTLS())
	line := waitingLine{out: m.out}
	present, arrival, agreed := 0, time.Now(), time.Now()
	for admin.Sleep(ctx, lookEvery) {
		if err := m.peers.Refusal(); err != nil {
			return err
		}
		v := m.peers.View()
		if now := len(v) - len(v.In(machines.Absent)); now != present || v.Any(machines.State.Ends) {
			present, arrival = now, time.Now()
		}
		plan, err := m.Decide(v, time.Since(arrival) < patience)
		switch {
		case plan != nil:
			m.adopt(*plan, v)
			return nil
		case err == nil:
			agreed = time.Now()
		case time.Since(agreed) > m.spread(): // Until then, machines that train may still appear.
			admin.Sleep(ctx, m.spread()) // The others must come to the same error.
			return err
		}
		awaited := m.awaited(v)
		if time.Since(arrival) > max(m.cmd.Wait, 2*patience) {
			if err := m.whyGiveUp(v, notes); err != nil {
				return err
			}
			awaited += m.lateHint(v, notes)
		}
		line.show(awaited)
	}
	return ctx.Err()
}

// absolute returns a path that stays valid when a script changes its working directory, if there is one.
func absolute(path string) string {
	full, _ := filepath.Abs(path)
	return cmp.Or(full, path)
}

func (m *listed) keysFolder() string { return absolute(filepath.Join(m.cmd.Dir, keysDir)) }

func (m *listed) readKeys() (*keys.Broker, error) {
	if _, err := credentials.Read(credsPath(m.keysFolder(), keys.Operator)); err != nil {
		return nil, err
	}
	return keys.ReadBroker(filepath.Join(m.keysFolder(), keys.Brokers), time.Now())
}

// awaitKeys returns the run's keys. The first machine creates them, unless it has lost them and another has them.
func (m *listed) awaitKeys(ctx context.Context) (*keys.Broker, error) {
	own, err := m.readKeys()
	holder := 0
	if err != nil && m.Place == 0 {
		holder = m.peers.KeyHolder()
	}
	if holder < 0 {
		if err := createKeys(m.keysFolder(), m.brokerURLs()); err != nil {
			return nil, err
		}
		return m.readKeys()
	}
	for line := (waitingLine{out: m.out}); err != nil; own, err = m.readKeys() {
		text := fmt.Sprintf("the keys: copy the folder %s from %s to this machine, unless they share it", m.keysFolder(), m.List[holder])
		if rundir.Exists(m.keysFolder()) {
			text += fmt.Sprintf(" (%v)", err)
		}
		if line.show(text); !admin.Sleep(ctx, 4*lookEvery) {
			return nil, ctx.Err()
		}
	}
	return own, nil
}

// awaited says what keeps the launchers from starting.
func (m *listed) awaited(v machines.View) string {
	if ending := v.Where(machines.State.Ends); ending != nil {
		return "the end of the previous launch on " + m.List.Names(ending)
	}
	missing := v.In(machines.Absent)
	why := m.unreached()
	switch {
	case errors.Is(why, machines.ErrClosedPort), missing == nil && why != nil:
		return fmt.Sprintf("a connection: %v; %s", why, m.portsAdvice())
	case missing == nil:
		cut := v.Where(func(s machines.State) bool { return s.Reached < m.List.Brokers() })
		return fmt.Sprintf("%s to reach all brokers; %s", cmp.Or(m.List.Names(cut), m.List[0]), m.portsAdvice())
	case why != nil:
		return fmt.Sprintf("%s: start the same command there (%v)", m.List.Names(missing), why)
	}
	return m.List.Names(missing) + ": start the same command there"
}

func (m *listed) portsAdvice() string {
	return fmt.Sprintf("open the TCP ports %d to %d between all machines", m.Port, m.Port+machines.LauncherPort)
}

// unreached returns why this launcher lacks a connection to a broker's machine, or nil. A closed port comes first.
func (m *listed) unreached() (why error) {
	for place := range m.List.Brokers() {
		if err := m.peers.Unreached(place); why == nil || errors.Is(err, machines.ErrClosedPort) {
			why = err
		}
	}
	return why
}

// startsAnew reports whether this machine knows of no run with this list that it should resume.
func (m *listed) startsAnew(notes map[int]machines.Note) bool {
	return m.cmd.Fresh || notes[m.Place].Plan.Size != len(m.List)
}

// lateHint returns the end of the waiting line for a machine that cannot tell a new job from one that has ended, or "".
func (m *listed) lateHint(v machines.View, notes map[int]machines.Note) string {
	if !m.startsAnew(notes) || v.In(machines.Absent) == nil {
		return ""
	}
	return "; if the job has already ended there, this machine has come too late: end it with Ctrl-C"
}

// whyGiveUp returns an error if a launcher that has waited for --wait has no reason to expect a change. It does expect
// one for a new run, and for a run that all machines have stopped together.
func (m *listed) whyGiveUp(v machines.View, notes map[int]machines.Note) error {
	if why := m.unreached(); errors.Is(why, machines.ErrClosedPort) {
		return fmt.Errorf("%w: %s", why, m.portsAdvice())
	}
	own, missing := notes[m.Place], v.In(machines.Absent)
	if m.startsAnew(notes) || missing == nil {
		return nil
	}
	advice := fmt.Sprintf("start the same command on all machines within %v (--wait)", max(m.cmd.Wait, 2*patience))
	for _, note := range notes {
		if note.End == machines.Finished && own.End != machines.Stopped {
			return fmt.Errorf("%w; to run the script again, %s", errTooLate, advice)
		}
	}
	if own.End == machines.Stopped {
		return nil
	}
	return fmt.Errorf("no answer from %s, so this machine has probably come too late, and the job has ended; "+
		"if it has not, %s", m.List.Names(missing), advice)
}

// adopt makes the plan this launcher's own, and says what it means.
func (m *listed) adopt(plan machines.Plan, v machines.View) {
	c := m.cmd
	m.plan = plan
	m.late = v.Any(func(s machines.State) bool { return s.Job != "" })
	m.peers.Update(func(s *machines.State) {
		s.Phase = machines.Starting
		s.Plan = plan
	})
	c.Ranks = cmp.Or(c.Ranks, plan.Trainers*plan.Ranks)
	c.trainers = plan.Trainers
	c.place = attach.Place{Prefix: fmt.Sprintf("m%0*d-", len(strconv.Itoa(plan.Size)), m.Place+1), Servers: plan.Size,
		Follows: m.Place != plan.Leader}
	c.machineRanks = plan.Ranks
	m.out.say("%s is machine %d of %d: %s, state in %s", m.Name(), m.Place+1, plan.Size, processCount(c.Nproc), c.Dir)
	if plan.Size == 2 {
		m.out.say("with two machines only %s has a broker, so it must stay; of three or more, any one may fail", m.List[0])
	}
	if c.Nproc > 0 && c.localRanks() != plan.Ranks {
		m.out.say("warning: -n times --bundle is %d here and %d on %s, but all machines get equally many ranks",
			c.localRanks(), plan.Ranks, m.List[plan.Leader])
	}
	keepsRun := v.Any(func(s machines.State) bool { return s.Plan.Size > 0 && !s.Fresh })
	if c.Fresh && (m.late || keepsRun) || c.From != "" && m.late {
		m.out.say("the job is running, so this machine joins it; --fresh and --from apply only when all machines start")
	}
}
