package comm

import "testing"

func TestDescribeMissing(t *testing.T) {
	of := func(broker string, peers ...string) Reach { return Reach{Broker: broker, Size: 3, Peers: peers} }
	for want, reports := range map[string][]Reach{
		"":                                     {of("a", "b", "c"), of("b", "a", "c"), {}},
		"no route between brokers a and c":     {of("a", "b"), of("b", "a", "c"), of("c", "b")},
		"no route between brokers b and c":     {{Broker: "b", Size: 3, Peers: []string{"a"}, Lost: []string{"c"}}},
		"broker c has routes to 0 of 2 others": {of("c")},
	} {
		if got := describeMissing(reports); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
