package jobfile

import (
	"strings"
	"testing"
)

func TestWhichJobsNeedAllSites(t *testing.T) {
	const three = "clients: 3"
	for _, c := range []struct {
		federated, sets string
		want            bool
	}{
		{three, "", true},
		{three, "federated.rounds=5", true},
		{"rounds: 5", "federated.clients=3", true},
		{"rounds: 5", "", false},
		{three, "federated.min_available_nodes=2", false},
		{"min_available_nodes: 2", "federated.clients=3", false},
		{three, "closing.quorum=2", false},
		{three, "federated.fraction_train=0.5", false},
		{three, "federated.all_sites=false", false},
		{three, "data=digits", false},
	} {
		file := []byte("data: {name: local, schema: s.json}\nfederated: {" + c.federated + "}")
		s, err := Parse(file)
		if err != nil {
			t.Fatal(err)
		}
		combined, err := Combine(s, file, strings.Fields(c.sets))
		if err != nil || combined.Spec.Federated.AllSites != c.want {
			t.Errorf("%s with %q: all_sites is not %v (%v)", c.federated, c.sets, c.want, err)
		}
		if !c.want {
			continue
		}
		printed, _ := Marshal(combined.Spec)
		if s, err = Parse(printed); err != nil || !s.Federated.AllSites {
			t.Errorf("%s with %q: the printed job differs (%v)", c.federated, c.sets, err)
		} else if err := Apply(s, "federated.min_available_nodes=2"); err != nil || s.Federated.AllSites {
			t.Errorf("%s with %q: a resume cannot do with fewer sites (%v)", c.federated, c.sets, err)
		}
	}
}
