package ledger

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestRecordEncodeDecode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &Record{State: State{Recent: rapid.IntRange(0, 3).Draw(t, "recent")}}
		for i := range rapid.IntRange(0, 12).Draw(t, "decisions") {
			r.Apply(drawDecision(t, uint64(i+1)))
		}
		r.Last = drawDecision(t, r.N+1)
		r.Expected = rapid.SliceOfN(rapid.Int64Range(-1, 9), 0, 3).Draw(t, "expected")
		text := r.Encode()
		got, err := DecodeRecord(text)
		if err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if again := got.Encode(); string(again) != string(text) || len(got.Closed) != len(r.Closed) || !reflect.DeepEqual(got.Ranks, r.Ranks) {
			t.Fatalf("%s\nbecame %s", text, again)
		}
		if _, err := Decode(text); err == nil {
			t.Fatalf("an earlier program takes this record for a decision: %s", text)
		}
	})
}

// The record of a long job is no longer than that of a short one, but for its numbers.
func TestRecordSize(t *testing.T) {
	size := func(steps uint64) int {
		r := &Record{State: State{Recent: 1, Keep: 2}}
		ranks := make([]Member, 100)
		for i := range ranks {
			ranks[i] = Member{fmt.Sprintf("worker-%d", i), uint64(i + 1)}
		}
		for step := range steps {
			r.Apply(&Decision{N: r.N + 1, Kind: Close, Step: step, Ranks: ranks})
			if step%100 == 99 {
				r.Apply(&Decision{N: r.N + 1, Kind: Checkpoint, Step: step})
			}
		}
		return len(r.Encode())
	}
	if short, long := size(1000), size(100_000); float64(long) > 1.02*float64(short) {
		t.Errorf("%d bytes after 1,000 steps, %d after 100,000", short, long)
	}
}

func TestMost(t *testing.T) {
	for _, c := range []struct {
		ranks, recent int
		federated     bool
		fits          bool
	}{{1, 1, true, true}, {MaxRanks, 1, false, true}, {MaxRanks, 1, true, true}, {MaxRanks, 20, true, false}, {100, 101, false, true}} {
		if n := Most(c.ranks, 3, c.recent, c.federated); (n < MaxRecordBytes) != c.fits {
			t.Errorf("%+v: %d bytes", c, n)
		}
	}
}

func TestDecodeRecordRefuses(t *testing.T) {
	for _, text := range []string{"", "[]", `{"n":1}`, `{"record":4,"state":{"n":1}}`, `{"record":1}`,
		`{"record":1,"state":{"n":-1}}`, `{"record":1,"state":{"n":1},"ranks":[0]}`,
		`{"record":1,"workers":["a"],"state":{"n":1}}`, `{"record":1,"workers":["a"],"incs":[1],"state":{"n":1,"since":[1]},"ranks":[1]}`,
		`{"record":1,"state":{"n":1,"open":true}}`, `{"record":1,"state":{"n":1},"last":{"n":3}}`, `{"record":1,"state":{"n":1},"last":{"n":2,"kind":"open"}}`,
		`{"record":1,"state":{"n":1,"epochs":[` + strings.Repeat("0,", MaxShards) + `0]}}`,
		`{"record":1,"state":{"reason":"` + strings.Repeat("x", MaxRecordBytes) + `"}}`} {
		if r, err := DecodeRecord([]byte(text)); !errors.Is(err, ErrDecision) {
			t.Errorf("%.60s: %+v, %v", text, r, err)
		}
	}
}

func FuzzDecodeRecord(f *testing.F) {
	a := Member{"a", 1}
	f.Add((&Record{State: State{N: 2, Recent: 1, View: 1, Ranks: []Member{a, {}}, Since: []uint64{1, 1}, Closed: []Closed{{1, []Member{a, {}}, nil}}},
		Last: &Decision{N: 3, Kind: Close, Ranks: []Member{a, {}}}}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := DecodeRecord(b); err == nil {
			var g Follower
			for range g.Read(b) {
			}
			if g.N != r.Sum().N {
				t.Errorf("a follower is at %d, the record at %d", g.N, r.Sum().N)
			}
		}
	})
}
