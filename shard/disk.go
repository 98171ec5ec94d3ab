package shard

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/snapshot"
)

// CutLoaded restores the shard from the sections of its base cut. Sections may
// cover more than this shard; all of what it needs must be there.
func (s *Shard) CutLoaded(id ledger.CutID, parts []snapshot.Section, now time.Duration) []Out {
	s.outs, s.now = s.outs[:0], now
	if s.phase != loading || id != s.led.Base {
		return s.outs
	}
	if err := s.restore(id, parts); err != nil {
		return s.CutUnread(id, true, err, now)
	}
	s.reportDue = true
	s.readers.answerEarly()
	return s.settle()
}

// Needed returns those sections of a checkpoint's file that the shard restores from. A driver
// that reads the files of another number of shards keeps no others.
func (c *Config) Needed(sections []snapshot.Section) []snapshot.Section {
	lo, hi := c.Layout.Chunk(c.Chunks.Lo).Lo, c.Layout.Chunk(c.Chunks.Hi-1).Hi
	return slices.DeleteFunc(sections, func(s snapshot.Section) bool {
		if kind, number, _ := strings.Cut(s.Name, "/"); kind == "rank" || kind == "client" {
			n, err := strconv.Atoi(number)
			return err == nil && n%c.Shards != c.ID
		}
		return s.Hi > 0 && (s.Hi <= lo || s.Lo >= hi)
	})
}

func (s *Shard) restore(id ledger.CutID, parts []snapshot.Section) error {
	v := id.Step
	if !s.traits.Lockstep { // the only version has no number in the model
		v = 0
	}
	if err := s.model.Restore(v, id == (ledger.CutID{}), s.cfg.Initial, parts); err != nil {
		return err
	}
	var counters []float64
	for _, p := range parts {
		var n int
		switch _, err := fmt.Sscanf(p.Name[strings.Index(p.Name, "/")+1:], "%d", &n); {
		case p.Name == "applied":
			if lo := s.model.Range().Lo; p.Lo <= lo && lo < p.Hi {
				counters = p.F64
			}
		case err != nil || n < 0:
		case strings.HasPrefix(p.Name, "rank/") && n%s.cfg.Shards == s.cfg.ID:
			s.states.byRank[stateKey{n, id.Step}] = p.Raw
		case strings.HasPrefix(p.Name, "client/") && n%s.cfg.Shards == s.cfg.ID:
			s.states.clients[n] = p.Raw
		case strings.HasPrefix(p.Name, "residual/"):
			s.residuals.restore(n, p)
		}
	}
	if !s.closer.Restore(id.Step, counters) {
		return errors.New("section \"applied\" is not whole")
	}
	s.run(v)
	return nil
}

// loadError is why a shard has not loaded its base cut yet.
type loadError struct {
	why     string
	damaged bool          // for good: the coordinator chooses another
	again   time.Duration // else, when to try again; 0: trying
}

// CutUnread tells the shard that the driver could not read its base cut. A
// damaged one is given up by the coordinator; for any other the shard waits: a
// disk may be away, and the cut on it is whole.
func (s *Shard) CutUnread(id ledger.CutID, damaged bool, err error, now time.Duration) []Out {
	s.outs = s.outs[:0]
	if s.phase == loading && id == s.led.Base { // else the next timeline begins elsewhere already
		s.loadErr = loadError{err.Error(), damaged, now + rereadEvery}
		s.sendUnread()
	}
	return s.outs
}

// reread tells the coordinator why the shard does not go on, and tries again when
// it is time.
func (s *Shard) reread(now time.Duration) {
	s.sendUnread()
	if u := &s.loadErr; !u.damaged && u.again != 0 && now >= u.again {
		u.again = 0
		s.outs = append(s.outs, Out{Kind: LoadCut, Cut: s.led.Base})
	}
}

func (s *Shard) sendUnread() {
	h := s.header(wire.Report)
	h.Known = s.led.N
	h.Code, h.Text = wire.ErrBusy, s.loadErr.why
	if s.loadErr.damaged {
		h.Code = wire.ErrGone
	}
	s.toCoord(h, nil)
}

// Start hands a new shard the decisions so far, the last timeline of which names it.
func (s *Shard) Start(led *ledger.State, now time.Duration) []Out {
	rec := ledger.Record{State: *led}
	return s.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: s.cfg.Job, Seq: led.N}, rec.Encode(), nil), now)
}

// Reopen makes a new shard the owner of its part of a job that has finished, as led says,
// under the epoch of the owner before. It loads the last cut, which is the model, in place
// of the one that the timeline began with.
func (s *Shard) Reopen(led *ledger.State, now time.Duration) []Out {
	s.outs, s.now = s.outs[:0], now
	s.led.State = *led
	s.led.Base = led.Newest()
	s.begin()
	return s.outs
}

// Needed reports whether the shard has more to do than to hand out the model of a finished
// job, which is in its last cut.
func (s *Shard) Needed() bool {
	return !s.led.Finished || s.led.Halted || s.phase != running || s.failure != "" || s.cuts.writing != nil
}

// rereadEvery is how long a shard waits before it tries again to read its base
// cut.
const rereadEvery = time.Second

// CutSaved tells the shard that the driver finished a SaveCut.
func (s *Shard) CutSaved(id ledger.CutID, now time.Duration) []Out {
	s.outs, s.now = s.outs[:0], now
	s.cuts.writing, s.cuts.unsaved = nil, unsaved{}
	if id.Timeline == s.led.Timeline && id.Step > s.led.Newest().Step { // else it ended, or went on, while the cut was written
		s.cuts.saving[id] = true
		s.cuts.sendSaved(id)
	}
	s.cuts.writeNext()
	s.retry()
	return s.settle()
}

// CutNotSaved tells the shard that the driver could not write a cut: the disk may be full,
// or away. It tries again, and the job goes on as far as it does with a slow disk: work that
// is lost at the next crash must not grow without end.
func (s *Shard) CutNotSaved(id ledger.CutID, err error) []Out {
	s.outs = s.outs[:0]
	if id.Timeline != s.led.Timeline || s.cuts.writing == nil { // nobody wants it any more
		s.cuts.writing = nil
		s.cuts.writeNext()
		return s.outs
	}
	s.cuts.unsaved = unsaved{fmt.Sprintf("cannot save the checkpoint at step %d: %v", id.Step/s.phases, err), s.now + resaveEvery}
	s.reportDue = true
	return s.outs
}
