package coord

import (
	"cmp"
	"fmt"
	"time"

	"tributary/internal/core/watch"
)

// describe lists the registered clients in s.
func (x *clients) describe(s *watch.Status, now time.Duration) {
	inRound := map[int]watch.ClientState{}
	if x.led.Open {
		for rank, number := range x.led.Round.Clients {
			inRound[number] = watch.ClientTraining
			if x.rounds.members.Counts(rank) {
				inRound[number] = watch.ClientCounted
			}
		}
	}
	for number, name := range x.led.Clients {
		if name == "" {
			continue
		}
		one := watch.Client{Number: number, Name: name, State: watch.ClientIdle}
		w := x.workers.byName[name]
		if w != nil {
			one.Silent = (now - w.seen).Seconds()
		}
		switch state := inRound[number]; {
		case s.Ended():
		case state != watch.ClientCounted && (x.lost(number, now) || w == nil && state == ""):
			one.State = watch.ClientLost
		case state != "":
			one.State = state
		}
		s.Clients = append(s.Clients, one)
	}
}

// waiting returns the clients that an evaluation or the next round is waiting for, or nil.
func (x *clients) waiting(now time.Duration) *watch.Wait {
	if e := x.evaluation; e != nil && now-e.began >= longStep && (x.patient() || x.stop.ends(e.version)) {
		var names []string
		for _, number := range e.missing() {
			names = append(names, x.led.ClientName(number))
		}
		return &watch.Wait{Kind: watch.ForWorker, Names: names, Seconds: (now - e.began).Seconds(), Text: watch.List(names),
			Hint: fmt.Sprintf("The evaluation of round %d lacks their answers. closing.deadline limits this wait.", e.round.Round)}
	}
	if x.led.Open && !x.lacksClients(now) { // If neither applies, the shards know which updates are missing.
		return cmp.Or(x.forFailing(now), x.forCheckpoint(now))
	}
	if w := x.forSteering(now); w != nil {
		return w
	}
	if !x.tooFew() || x.led.Timeline > 0 && x.stop.ends(x.led.Next) {
		return nil
	}
	if x.cfg.SecureSum != nil {
		return x.forRoster(now)
	}
	w := x.forClients(now)
	for number, name := range x.led.Clients {
		if name != "" && x.connected(number) == nil {
			w.Names = append(w.Names, name)
		}
	}
	if len(w.Names) > 0 {
		w.Hint = "Registered, but not connected: " + watch.List(w.Names) + ". "
	}
	tooFewRegistered := x.cfg.Registration.MinAvailable > len(x.numbers)
	if x.awaitsAll() {
		w.Hint += x.describeStart()
	} else if n := x.available(); (tooFewRegistered || n >= x.cfg.Patience.Quorum) && n > 0 && (x.led.Timeline > 0 || x.cfg.Privacy != nil) {
		w.Hint += fmt.Sprintf("To continue with these, stop the job and resume it with --set federated.min_available_nodes=%d. ", n)
	}
	if x.cfg.Own {
		w.Hint += watch.OwnClients + "."
		return w
	}
	w.Hint += "Start one at each site with:"
	w.Command = "tributary worker run --job " + x.cfg.Job + " --name SITE --data FILE"
	return w
}

// forClients returns the wait for enough connected clients, without names or advice.
func (x *clients) forClients(now time.Duration) *watch.Wait {
	w := &watch.Wait{Kind: watch.ForWorker, Text: fmt.Sprintf("clients: %d of the %d that a round needs are connected", x.available(), x.needed())}
	if x.short != 0 {
		w.Seconds = (now - x.short).Seconds()
	}
	if x.led.Timeline == 0 {
		w.Kind = watch.ForStart
	}
	return w
}
