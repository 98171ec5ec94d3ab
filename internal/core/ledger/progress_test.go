package ledger

import "testing"

func TestBehind(t *testing.T) {
	stored := Progress{Decision: 20, Timeline: 2, Step: 100}
	for record, want := range map[Progress]bool{
		stored:                                     false,
		{Decision: 21, Timeline: 3, Step: 100}:     false,
		{Decision: 19, Timeline: 2, Step: 100}:     true,
		{Decision: 25, Timeline: 1, Step: 100}:     true,
		{Decision: 25, Timeline: 3, Step: 40}:      true,
		{Decision: 901, Step: 40, RestoredAt: 900}: false,
		{Decision: 11, Timeline: 2, RestoredAt: 9}: true,
	} {
		if got := record.Behind(stored); got != want {
			t.Errorf("%+v is behind %+v: %v, want %v", record, stored, got, want)
		}
	}
}
