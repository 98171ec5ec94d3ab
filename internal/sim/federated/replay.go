package federated

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
)

// newDecider returns the decider of a run: a replay of file if that is not nil, and otherwise the virtual clock.
func newDecider(s *job.Spec, file *os.File) (decider, error) {
	if file == nil {
		return newClock(s, latency{s.Federated.Latency, s.Seed}), nil
	}
	if s.IsPrivate() {
		return nil, errors.New("a private job cannot be replayed, because no file records its noise: simulate it without a replay")
	}
	if n := s.Places(); n > ledger.MaxRanks {
		return nil, fmt.Errorf("a replay supports rounds that invite up to %d clients, and this job's rounds invite %d", ledger.MaxRanks, n)
	}
	r := &replay{file: file}
	if err := r.read(s); err != nil {
		return nil, fmt.Errorf("%s: %w", file.Name(), err)
	}
	return r, nil
}

// replay is a decider that reads the decisions of an earlier run.
type replay struct {
	file *os.File
	ends []int64 // by step, the file offset after the decision that committed it
	step uint64
}

// maxLine limits the bytes in a line of the decisions file, which holds a decision and perhaps a digest of the model.
const maxLine = 2 << 20

// read fills r.ends from the file, leaving out the rounds that a cluster has rolled back. It also validates every
// decision, so that a replay does not fail halfway.
func (r *replay) read(s *job.Spec) error {
	in := bufio.NewScanner(r.file)
	in.Buffer(nil, maxLine)
	c := checker{cohorts: s.Cohorts(), enough: s.Federated.Trained()}
	at, before := int64(0), map[uint64][]int64{} // before holds r.ends for each earlier timeline.
	for n := 1; in.Scan(); n++ {
		at += int64(len(in.Bytes())) + 1
		l, err := readLine(in.Bytes())
		if err == nil && l.Kind == ledger.Checkpoint && len(r.ends) == 0 && !s.Draws() {
			return errors.New("a cluster records no rounds of this job, because each round waits for all clients: run tributary simulate without --replay, which gives the same model")
		}
		if err == nil {
			if l.Kind == ledger.Begin { // The run may resume from a checkpoint of any earlier timeline.
				before[c.led.Timeline] = r.ends
				r.ends = before[l.CutTimeline]
			}
			err = c.take(l.Decision, uint64(len(r.ends)))
		}
		if err != nil && isRecord(in.Bytes()) {
			return fmt.Errorf("line %d: this server missed decision %d: merge the files of all servers with tributary decisions FILE… > all.jsonl", n, c.led.N+1)
		}
		if err != nil && n == 1 {
			return errors.New("it does not begin like a decisions.jsonl: name the decisions.jsonl of a run")
		}
		if err != nil {
			return fmt.Errorf("line %d: %w: the file was cut or edited, or is another job's", n, err)
		}
		switch l.Kind {
		case ledger.Begin:
			r.ends = slices.Clip(r.ends[:l.Step])
		case ledger.Close:
			r.ends = append(r.ends, at)
		}
	}
	if err := in.Err(); err != nil {
		return err
	}
	if n := uint64(len(r.ends)); n != s.Federated.Rounds {
		return fmt.Errorf("it has decisions for %d rounds, and the job has %d: want the whole file of the same job, or federated.rounds: %d if that run was stopped", n, s.Federated.Rounds, n)
	}
	return nil
}

// isRecord reports whether a line is a [ledger.Record]: a snapshot of the job's state, which a server writes in place
// of decisions that it has missed.
func isRecord(b []byte) bool {
	_, noDecision := ledger.Decode(b)
	_, err := ledger.DecodeRecord(b)
	return noDecision != nil && err == nil
}

func readLine(b []byte) (l line, err error) {
	if l.Decision, err = ledger.Decode(b); err == nil && bytes.Contains(b, []byte(`"digest"`)) {
		var more struct{ Digest string }
		err = json.Unmarshal(b, &more)
		l.Digest = more.Digest
	}
	return l, err
}

// checker checks that a sequence of decisions can belong to a job.
type checker struct {
	cohorts round.Cohorts
	enough  int // the maximum number of clients that a round counts
	led     ledger.State
	last    *ledger.Round    // the previous round that was opened in this timeline
	end     *ledger.Decision // the decision that committed the previous step, or nil
}

// take validates the next decision d and applies it to c.led. The argument closed is the number of committed rounds.
func (c *checker) take(d *ledger.Decision, closed uint64) error {
	open := c.led.Open
	if next := c.led.N + 1; !c.led.Apply(d) {
		return fmt.Errorf("got decision %d, want decision %d", d.N, next)
	}
	switch d.Kind {
	case ledger.Begin:
		if c.last, c.end = nil, nil; d.Step > closed {
			return fmt.Errorf("it resumes after %d rounds, but the file has only %d", d.Step, closed)
		}
	case ledger.Open:
		if d.Round.Step != closed || !c.drawn(d.Round) {
			return fmt.Errorf("round %d invites other clients than this job does", d.Round.Step+1)
		}
		c.last = d.Round
	case ledger.Close:
		if !open || d.Step != closed {
			return fmt.Errorf("round %d closes and was not open", d.Step+1)
		}
		if n := len(members(d)); n == 0 || len(d.Updated()) > c.enough || len(d.Ranks) != len(c.last.Clients) {
			return fmt.Errorf("round %d counts %d clients, want 1 to %d", d.Step+1, n, c.enough)
		}
		for _, place := range members(d) {
			if d.Pulled != nil && (place >= len(d.Pulled) || d.Pulled[place] < c.last.AskedFor(place) || d.Pulled[place] > d.Step) {
				return fmt.Errorf("round %d counts a client that cannot have had the parameters it names", d.Step+1)
			}
		}
		c.end = d
	}
	return nil
}

// drawn reports whether the newly invited clients of round r are exactly those that the job's seed selects. A straggler
// carried over from the previous round must keep its index in the client list, and must not have been counted there.
func (c *checker) drawn(r *ledger.Round) bool {
	busy := map[int]bool{}
	var anew []int
	for place, client := range r.Clients {
		if !r.Lags(place) {
			anew = append(anew, client)
			continue
		}
		if c.last.Client(place) != client || c.last.AskedFor(place) != r.Asked[place] || c.end == nil || c.end.Ranks[place].Worker != "" {
			return false
		}
		busy[client] = true
	}
	return len(r.Clients) == c.cohorts.Places && slices.Equal(anew, round.Cohort(c.cohorts.Seed, r.Step+1, r.Try, c.cohorts.Clients, len(anew), busy))
}

// members returns the indices, in the round's client list, of the clients whose updates the commit d includes.
func members(d *ledger.Decision) (places []int) {
	for place, m := range d.Ranks {
		if m.Worker != "" {
			places = append(places, place)
		}
	}
	return places
}

// next reads the decisions of the next round.
func (r *replay) next() (*decided, error) {
	from, to := int64(0), r.ends[r.step]
	if r.step > 0 {
		from = r.ends[r.step-1]
	}
	b := make([]byte, to-from)
	n, err := r.file.ReadAt(b, from)
	if err != nil && !errors.Is(err, io.EOF) { // The last line may lack its newline.
		return &decided{}, err
	}
	r.step++
	d := &decided{}
	for text := range bytes.Lines(b[:n]) {
		l, err := readLine(text)
		if err != nil {
			return &decided{}, fmt.Errorf("%s has changed since it was checked: %w", r.file.Name(), err)
		}
		d.lines, d.want = append(d.lines, l.Decision), l.Digest
		if l.Kind == ledger.Open {
			d.open = l.Round
		}
	}
	d.Round = &watch.Round{Round: r.step, Voids: d.open.Try, Clients: make([]watch.Drawn, len(d.open.Clients))}
	for place, client := range d.open.Clients {
		d.Clients[place] = watch.Drawn{Client: client, Outcome: watch.LeftOut}
		if d.open.Lags(place) {
			d.Clients[place].Asked = d.open.Asked[place] + 1
		}
	}
	for _, place := range members(d.lines[len(d.lines)-1]) {
		d.Clients[place].Outcome = watch.Counted
	}
	return d, nil
}
