package coord

import (
	"fmt"
	"time"

	"tributary/watch"
)

// describe lists the registered clients in s.
func (x *clients) describe(s *watch.Status, now time.Duration) {
	c, inRound := x.c, map[int]watch.ClientState{}
	if c.led.Open {
		for rank, number := range c.led.Round.Clients {
			if inRound[number] = watch.ClientTraining; c.members.Counts(rank) {
				inRound[number] = watch.ClientCounted
			}
		}
	}
	for number, name := range c.led.Clients {
		if name == "" {
			continue
		}
		one := watch.Client{Number: number, Name: name, State: watch.ClientIdle}
		w := c.workers[name]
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

// waiting returns the clients that the job is waiting for, or nil if it is not blocked on clients.
func (x *clients) waiting(now time.Duration) *watch.Wait {
	c := x.c
	if e := x.evaluation; e != nil && now-e.began >= longStep && (x.patient() || c.ends(e.version)) {
		var names []string
		for _, number := range e.missing() {
			names = append(names, c.led.ClientName(number))
		}
		return &watch.Wait{Kind: watch.ForWorker, Names: names, Seconds: (now - e.began).Seconds(), Text: watch.List(names),
			Hint: fmt.Sprintf("The evaluation of round %d lacks their answers. closing.deadline limits this wait.", e.round.Round)}
	}
	if c.led.Open {
		return c.forRanks(now)
	}
	if w := x.forSteering(now); w != nil {
		return w
	}
	if !x.tooFew() || c.led.Timeline > 0 && c.ends(c.led.Next) {
		return nil
	}
	if c.cfg.SecureSum != nil {
		return x.forRoster(now)
	}
	w := x.forClients(now)
	for number, name := range c.led.Clients {
		if name != "" && x.connected(number) == nil {
			w.Names = append(w.Names, name)
		}
	}
	if len(w.Names) > 0 {
		w.Hint = "Registered, but not connected: " + watch.List(w.Names) + ". "
	}
	if n := x.available(); c.cfg.Registration.MinAvailable > len(x.numbers) && n > 0 && (c.led.Timeline > 0 || c.cfg.Privacy != nil) {
		w.Hint += fmt.Sprintf("To go on with these, stop the job and resume it with --set federated.min_available_nodes=%d. ", n)
	}
	if c.cfg.Own {
		w.Hint += watch.OwnClients + "."
		return w
	}
	w.Hint += "Start one at each site with:"
	w.Command = "tributary worker run --job " + c.cfg.Job + " --name SITE --data FILE"
	return w
}

// forClients returns the wait for enough connected clients, without names or advice.
func (x *clients) forClients(now time.Duration) *watch.Wait {
	c := x.c
	w := &watch.Wait{Kind: watch.ForWorker, Text: fmt.Sprintf("clients: %d of the %d that a round needs are connected", x.available(), c.cfg.Registration.MinAvailable)}
	if x.short != 0 {
		w.Seconds = (now - x.short).Seconds()
	}
	if c.led.Timeline == 0 {
		w.Kind = watch.ForStart
	}
	return w
}
