package watch

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// A stored history keeps its exact last values and its newest rounds, even if all rounds are too many.
func TestStoredHistoryKeepsItsEnd(t *testing.T) {
	var h History
	random := rand.New(rand.NewPCG(1, 2))
	for round := uint64(1); round <= 5003; round++ {
		h.Add("loss", 1, round, 0, float64(round)+0.123456789)
		h.Add("accuracy", 1, round, 0, random.Float64())
		c := Column{Round: round, Outcomes: strings.Repeat("c", 10)}
		for range 10 {
			c.Clients = append(c.Clients, random.IntN(1<<40))
		}
		h.AddRound(c)
	}
	mark := h.Since(Mark{}, 1).Next
	h.AddRound(Column{Round: 5001})
	if got := h.Since(mark, 1).Rounds; len(got) != 1 || got[0].Round != 5001 {
		t.Errorf("after a rollback the new rounds are %v", got)
	}
	b, err := h.Encode()
	if err != nil || len(b) > MaxStored {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	read, err := DecodeHistory(b)
	if err != nil {
		t.Fatal(err)
	}
	news := read.Since(Mark{}, 1)
	if n := len(news.Rounds); n < 100 || news.Rounds[n-1].Round != 5001 || news.Rounds[n-2].Round != 5000 {
		t.Errorf("%d rounds are left, or not the newest", n)
	}
	var mirror History
	mirror.Take(&news)
	if x, _ := mirror.Last("loss"); x != 5003.123456789 {
		t.Errorf("the last loss is %v", x)
	}
}
