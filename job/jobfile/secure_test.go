package jobfile

import (
	"fmt"
	"strings"
	"testing"

	"tributary/job"
)

// rosterOf returns a roster as a YAML list. Each site is two letters: its name, and the letter that makes its key.
func rosterOf(sites ...string) string {
	for i, site := range sites {
		sites[i] = fmt.Sprintf("%s %sA=", site[:1], strings.Repeat(site[1:], 42))
	}
	return "[" + strings.Join(sites, ", ") + "]"
}

const threeClients = "model: {kind: softmax}\ndata: {name: digits}\nfederated: {clients: 3, rounds: 2}\n"

func secureSpec(t *testing.T) *job.Spec {
	t.Helper()
	s, err := Parse([]byte(threeClients + "secure_sum: {roster: " + rosterOf("aa", "bb", "cc") + "}"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSecureSumRefusals(t *testing.T) {
	const all, each, state = "every round needs every site", "servers would need each update", "singles out a site"
	for set, want := range map[string]string{
		"secure_sum.roster=" + rosterOf("aa", "bb"):       "has 2 sites",
		"secure_sum.roster=" + rosterOf("aa", "ab", "cc"): "the name a twice",
		"secure_sum.roster=" + rosterOf("aa", "ba", "cc"): "one key for a and b",

		"secure_sum.roster=[a, b, c]":                "line 1",
		`secure_sum.roster=["a\0", b, c]`:            "save the file as UTF-8",
		"federated.clients=4":                        "want the 3 sites",
		"federated.fraction_train=0.9":               all,
		"federated.min_available_nodes=2":            all,
		"closing.quorum=2":                           all,
		"closing.late=count":                         all,
		"aggregate.rule=median":                      each,
		"aggregate.clip=1":                           each,
		"privacy={epsilon: 4, delta: 1e-4, clip: 1}": each,
		"encoding.push=int8":                         each,
		"optimizer.shadow.reference=true":            "reference model",
		"strategy=SCAFFOLD":                          state,
		"strategy=FedDyn":                            state,
		"strategy=MimeLite":                          state,
		"strategy=FedNova":                           each,
	} {
		s := secureSpec(t)
		if err := Apply(s, set); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(s.Validate()); !strings.Contains(got, want) || !strings.Contains(got, "secure_sum") {
			t.Errorf("%s: got %s, want secure_sum and %q", set, got, want)
		}
	}
}

func TestEmptySecureSumIsNoPlainJob(t *testing.T) {
	for _, section := range []string{"", "{}", "true", "{roster: }", "{roster: []}", `{roster: ""}`} {
		if s, err := Parse([]byte(threeClients + "secure_sum: " + section)); err == nil && !s.HasSecureSum() {
			t.Errorf("secure_sum: %s is ignored", section)
		}
	}
}

func TestSecureSumStays(t *testing.T) {
	secure, plain := secureSpec(t), secureSpec(t)
	plain.SecureSum = job.SecureSum{}
	if secure.CheckAmendment(plain) == nil || plain.CheckAmendment(secure) == nil {
		t.Error("a run can gain or lose its secure sum")
	}
}
