package ledger

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A process that missed decisions, in whatever way, ends where those do that heard all, with one
// answer to its question.
func TestFollow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var whole State
		f, n := &Follower{}, rapid.IntRange(1, 12).Draw(t, "decisions")
		for i := range n {
			d := drawDecision(t, uint64(i+1))
			d.Reason = strings.ToValidUTF8(strings.ReplaceAll(d.Reason, "\ufffd", ""), "")
			if d.Kind == Begin {
				d.Timeline += whole.Timeline + 1
			}
			was := whole
			if !whole.Apply(d) {
				t.Fatalf("decision %d is not next", i+1)
			}
			switch rapid.IntRange(0, 5).Draw(t, "heard") {
			case 0: // the message is lost
			case 1: // and so is that one, but not the answer, which is that of a moment before
				for range f.Read((&Record{State: was, Last: d}).Encode()) {
				}
			default:
				for d := range f.Read(d.Encode()) {
					if d.N != f.N {
						t.Fatalf("decision %d handed out at %d", d.N, f.N)
					}
				}
			}
		}
		f.NoteExists(uint64(n))
		if next := f.Ask(0, time.Second); f.Behind() && next != f.N+1 || !f.Behind() && next != 0 {
			t.Fatalf("at %d of %d it asks for %d", f.N, n, next)
		}
		for range f.Read((&Record{State: whole}).Encode()) {
		}
		if f.Behind() || !reflect.DeepEqual(plain(&f.State), plain(&whole)) {
			t.Fatalf("follower: %+v\nall decisions: %+v", plain(&f.State), plain(&whole))
		}
	})
}

// plain is a state as it is stored.
func plain(s *State) *State {
	r, err := DecodeRecord((&Record{State: *s}).Encode())
	if err != nil {
		panic(err)
	}
	r.Closed = nil
	return &r.State
}

// What a process does about decisions that it missed has an order: closed steps, each in its
// round, then what the open round has counted, and only then the view.
func TestMissed(t *testing.T) {
	a, b := Member{"a", 1}, Member{"b", 2}
	round := func(step, try uint64) *Round {
		return &Round{Step: step, Try: try, Clients: []int{int(7 + step + try)}}
	}
	all := []*Decision{
		{Kind: View, View: 1, Ranks: []Member{a}}, {Kind: Begin, Timeline: 1, Epochs: []uint64{5}},
		{Kind: Open, View: 2, Ranks: []Member{a}, Round: round(0, 0)}, {Kind: Count, Ranks: []Member{a}}, // heard up to here
		{Kind: Abort}, {Kind: Open, View: 3, Ranks: []Member{a}, Round: round(0, 1)}, {Kind: Close, Step: 0, Ranks: []Member{a}},
		{Kind: Open, Step: 1, View: 4, Ranks: []Member{a}, Round: round(1, 0)}, {Kind: Close, Step: 1, Ranks: []Member{a}},
		{Kind: Checkpoint, Timeline: 1, Step: 2},
		{Kind: Open, Step: 2, View: 5, Ranks: []Member{b}, Round: round(2, 0)}, {Kind: Count, Step: 2, Ranks: []Member{b}},
		{Kind: View, View: 6, Ranks: []Member{a}},
		{Kind: Stop, Step: 3},
	}
	whole := State{Recent: 2}
	var f Follower
	for i, d := range all {
		d.N = uint64(i + 1)
		if whole.Apply(d); i < 4 {
			f.Apply(d)
		}
	}
	type did struct {
		kind   Kind
		step   uint64
		client int // of the round that it is done in
		by     Member
	}
	var got []did
	for d := range f.Read((&Record{State: whole}).Encode()) {
		x := did{d.Kind, d.Step, f.Round.Client(0), Member{}}
		if len(d.Ranks) > 0 {
			x.by = d.Ranks[0]
		}
		got = append(got, x)
	}
	want := []did{{Abort, 0, 7, Member{}}, {Close, 0, 8, a}, {Close, 1, 8, a}, {Count, 2, 9, b}, {View, 0, 9, a}, {Checkpoint, 2, 9, Member{}}, {Stop, 3, 9, Member{}}}
	if !slices.Equal(got, want) {
		t.Errorf("acts on %v\nwant    %v", got, want)
	}
}

// The same question is asked again only after some time.
func TestAsk(t *testing.T) {
	var f Follower
	ask := func(now time.Duration, want uint64, what string) {
		t.Helper()
		if n := f.Ask(now, time.Second); n != want {
			t.Errorf("%s: asks for %d, want %d", what, n, want)
		}
	}
	ask(0, 0, "nothing is missing")
	f.NoteMissing()
	ask(0, 1, "in doubt")
	ask(time.Hour, 0, "in doubt no more")
	f.NoteExists(3)
	ask(time.Hour, 1, "behind")
	ask(time.Hour, 0, "asked already")
	ask(time.Hour+time.Second, 1, "no answer")
	for range f.Read((&Record{State: State{N: 1}, Last: &Decision{N: 2}}).Encode()) {
	}
	ask(time.Hour+time.Second, 3, "an answer of before")
	for range f.Read([]byte("{\n")) {
	}
	ask(2*time.Hour, 3, "damaged")
	f.NoteCurrent()
	ask(3*time.Hour, 0, "there was none")
}
