package restore

import "tributary/internal/core/privacy"

// spent returns what a private job has spent of its budget, or nil for another job. It takes the highest count of any
// server. A server's journal may lack the latest decisions, so it also charges a round that the journal leaves open, or
// the rounds up to the furthest checkpoint, and for a running job those up to the next checkpoint. Such rounds count
// as having invited all clients.
func (f *found) spent(all []Holding) (most *privacy.Spent) {
	if f.Privacy == nil {
		return nil
	}
	for i := range all {
		led, unknown := &all[i].Decided, uint64(0)
		if led.Open {
			unknown = 1
		}
		for p := range f.holders {
			if p.Cut.Timeline >= led.Timeline && p.Cut.Step > led.Next {
				unknown = max(unknown, p.Cut.Step-led.Next)
			}
		}
		if every := f.CutEvery; every > 0 && !led.AtStop() && !led.Finished {
			known := led.Next + unknown
			if led.Open && unknown == 1 {
				known = led.Next
			}
			unknown = max(unknown, max(min((known/every+1)*every, f.Steps), led.Next)-led.Next)
		}
		// Of two equal counts, the one with fewer unknown rounds has the more exact invitations.
		n := led.Spent.Charged() + unknown
		if most == nil || n > most.Rounds || n == most.Rounds && unknown == 0 {
			most = led.Spent.AddForAll(unknown, f.Privacy.Clients)
		}
	}
	return most
}
