package plan

import (
	"fmt"
	"strings"
	"testing"
)

func TestPrivateJobsAndSecureSumsStayRaw(t *testing.T) {
	const federated = "model: {kind: tensors, tensors: [{name: w, shape: [10]}]}\ndata: {name: local}\nfederated: {clients: 3, rounds: 2}\n"
	key := func(letter string) string { return strings.Repeat(letter, 42) + "A=" }
	for more, raw := range map[string]bool{
		"": false,
		"privacy: {epsilon: 100, delta: 1e-3, clip: 1, noise: 1}":                             true,
		fmt.Sprintf("secure_sum: {roster: [a %s, b %s, c %s]}", key("a"), key("b"), key("c")): true,
	} {
		p, err := Compile(nodesRecord(t, federated+more, 10))
		if err != nil {
			t.Fatal(err)
		}
		if (p.Plan().Coding == nil) != raw || strings.Contains(p.Explain(), "would tell of its values") != raw {
			t.Errorf("%q has the coding %+v:\n%s", more, p.Plan().Coding, p.Explain())
		}
	}
}
