package watch

import "testing"

func TestSurvivorIsNotBlamed(t *testing.T) {
	workers := []Worker{{Name: "w1", Alive: true, Ranks: []int{0, 2}}, {Name: "w2", Alive: true, Ranks: []int{1}}, {Name: "w3"}}
	for want, s := range map[string]Status{
		"c is absent, so the other machines do more work": {Workers: workers, Slow: &Slow{Worker: "w1"}, AbsentMachines: []string{"c"}},
		"w3 has vanished, so the job has fewer workers":   {Workers: workers, Slow: &Slow{Worker: "w1"}, Vanished: &Wait{Text: "w3"}},
		"d is absent, so the other machines do more work": {Workers: workers, Vanished: &Wait{Text: "w3"}, AbsentMachines: []string{"d"}},
		"w2 is slowing the job down":                      {Workers: workers, Slow: &Slow{Worker: "w2"}, AbsentMachines: []string{"c"}},

		"w1 is slowing the job down: it serves 2 ranks, and others serve fewer": {Workers: workers[:2], Slow: &Slow{Worker: "w1"}},
	} {
		if got := s.Verdict().Text; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestStands(t *testing.T) {
	for i, c := range []struct {
		status Status
		want   bool
	}{
		{Status{}, false},
		{Status{WaitingFor: &Wait{Kind: ForCheckpoint, Seconds: 3}}, false},
		{Status{WaitingFor: &Wait{Kind: ForCheckpoint, Seconds: 30}}, true},
		{Status{WaitingFor: &Wait{Kind: ForCheckpoint, Seconds: 30}, State: Finished}, false},
		{Status{WaitingFor: &Wait{Kind: ForServer, Seconds: 30}, Nodes: []Node{{Alive: true}}}, false},
		{Status{WaitingFor: &Wait{Kind: ForServer, Seconds: 30}, Nodes: []Node{{}}}, true},
		{Status{WaitingFor: &Wait{Kind: ForBroker}, NeededMachines: []string{"c"}}, true},
	} {
		if c.status.Stands() != c.want {
			t.Errorf("case %d: want %v", i, c.want)
		}
	}
}
