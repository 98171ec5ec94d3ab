package coord

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/ledger"
)

// sendDecisions replies to a process that lacks the decisions from m.Seq on. It sends the job's record, which
// summarizes all decisions.
func (c *Coordinator) sendDecisions(m *wire.Message, record func(*ledger.Decision) *ledger.Record) {
	if c.led.N == 0 || m.Seq > c.led.N {
		return
	}
	if c.answered != c.led.N {
		c.answer = record(nil).Encode()
		c.answered = c.led.N
	}
	h := c.header(wire.News)
	h.Seq = c.led.N
	o := Out{Kind: ToShard, Shard: int(m.Shard), H: h, Tail: c.answer}
	if m.Worker != "" {
		o.Kind = ToWorker
		o.Worker = m.Worker
	}
	c.output(o)
}

// learn applies, broadcasts and logs a committed decision. It returns false, and does nothing, if d is not the next
// decision.
func (c *Coordinator) learn(d *ledger.Decision) bool {
	lost := ""
	reached := max(c.unsavedTo(), c.before, c.led.Newest().Step)
	if d.Kind == ledger.Begin && c.led.Timeline > 0 && reached > d.Step {
		lost = fmt.Sprintf("; the steps up to %d are rolled back", c.cfg.Progress(reached))
	}
	if !c.apply(d) {
		return false
	}
	c.noteAuthor(d)
	c.output(c.announcement(d))
	routine := d.Kind == ledger.Open || d.Kind == ledger.Count || d.Kind == ledger.Close ||
		d.Kind == ledger.Steer && !d.Ends
	if !routine { // Those occur in every step, and the journal has them.
		c.note("decision %d: %s%s", d.N, describe(d, c.cfg.Progress(c.slowestAt(d))), lost)
	}
	return true
}
