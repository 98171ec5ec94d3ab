package jobfile

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"tributary/internal/core/privacy"
	"tributary/job"
	"tributary/job/plan"
)

const privateJob = `
model: {kind: tensors, tensors: [{name: w, shape: [4]}]}
data: {name: local}
federated: {clients: 200, rounds: 50, fraction_train: 0.1}
privacy: {epsilon: 4, delta: 1e-4, clip: 1}
`

func compilePrivate(sets ...string) (*plan.Pipeline, error) {
	s, err := Parse([]byte(privateJob))
	for _, set := range sets {
		if err == nil {
			err = Set(s, set)
		}
	}
	if err != nil {
		return nil, err
	}
	return plan.Compile(job.NewRecord(s, nil))
}

func TestPrivacyRefusals(t *testing.T) {
	for sets, want := range map[string]string{
		"federated.invite=1.5":                   "federated.invite: does not go with privacy",
		"closing.quorum=5":                       "closing.quorum: does not go with privacy",
		"closing.spread=3":                       "closing.spread: does not go with privacy",
		"closing.late=count":                     "closing.late: does not go with privacy",
		"aggregate.by=examples":                  "aggregate.by: does not go with privacy",
		"aggregate.rule=median":                  "aggregate.rule: does not go with privacy",
		"aggregate.clip=1":                       "aggregate.clip: does not go with privacy",
		"strategy=SCAFFOLD":                      "optimizer.rule: does not go with privacy, because scaffold keeps a state for each client",
		"strategy=MimeLite":                      "optimizer.rule: does not go with privacy",
		"rank_state=true":                        "rank_state: does not go with privacy",
		"encoding.push=sign":                     "encoding.push: does not go with privacy",
		"privacy.clip=0":                         "privacy.clip: got 0, want the largest norm",
		"privacy.clip=-1":                        "privacy.clip: want a number above 0, or adaptive",
		"privacy.delta=0":                        "privacy.delta: got 0",
		"privacy.epsilon=0":                      "privacy.epsilon: got 0",
		"privacy.noise=0.01":                     "privacy.noise: got 0.01",
		"privacy.epsilon=0.0001":                 "the smallest possible epsilon for 50 rounds with a noise multiplier of 1000 is 0.00",
		"privacy.noise=0.5; privacy.epsilon=1":   "privacy.epsilon: got 1, and the smallest possible epsilon for one round with a noise multiplier of 0.5 is ",
		"data.name=none; federated.clients=5000": "federated.clients: got 5000, and a cluster keeps the privacy budget of up to 4096",
		"model.tensors=[{name: w, shape: [4]}, {name: m, shape: [1], buffer: true}]": `privacy: tensor "m" is a buffer`,
	} {
		if _, err := compilePrivate(strings.Split(sets, "; ")...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", sets, err, want)
		}
	}
	for file, want := range map[string]string{
		"privacy: {epsilon: 4, delta: 1e-4, clip: 1}": "line 1: privacy: protects the clients of a federated job",
		"federated: {}\nprivacy: {epsilon: 0}":        "line 2: privacy: sets no budget",
	} {
		if _, err := Parse([]byte(file)); err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: got %v, want %q", file, err, want)
		}
	}
}

// TestStoredJobKeepsItsNoise has the noise multiplier that release 0.2.0 computed for a small epsilon.
func TestStoredJobKeepsItsNoise(t *testing.T) {
	sets := []string{"federated={rounds: 8, fraction_train: 0.05}", "privacy={epsilon: 0.13, delta: 1e-5}"}
	fresh, err := compilePrivate(sets...)
	if err != nil || fresh.Privacy.Noise != 4.4505 {
		t.Fatalf("a new job: %+v, %v", fresh, err)
	}
	without := func(text []byte, field string) []byte {
		if !bytes.Contains(text, []byte(field)) {
			t.Fatalf("no %q in %s", field, text)
		}
		return bytes.Replace(text, []byte(field), nil, 1)
	}
	file, _ := Marshal(fresh.Spec)
	saved, err := ParseSaved(without(file, "  large_orders: true\n"))
	if err != nil {
		t.Fatal(err)
	}
	now := job.NewRecord(fresh.Spec, nil)
	text, _ := now.Encode()
	stored, err := job.DecodeRecord(without(text, `,"large_orders":true`))
	if err != nil {
		t.Fatal(err)
	}
	if err := Set(saved, "privacy.clip=1"); err != nil {
		t.Fatal(err)
	}
	for what, s := range map[string]*job.Spec{"a run's folder": saved, "a record": stored.Spec, "the job file, submitted again": now.WithFormerDefaults(stored).Spec} {
		if p, err := s.PrivacyPlan(); err != nil || p.Noise != 5.1738 || p.MaxRounds != 8 {
			t.Errorf("%s: %+v, %v", what, p, err)
		}
	}
}

func TestPrivateJob(t *testing.T) {
	p, err := compilePrivate("privacy.clip=adaptive", "federated.fraction_evaluate=1")
	if err != nil {
		t.Fatal(err)
	}
	if !p.Agg.Spec().Private || p.Ranks != p.Privacy.Slots || p.Steps != 50 || p.CutEvery != 1 || p.Registration.Evaluators(200) != 0 {
		t.Errorf("compiled to %+v", p.Terms)
	}
	file, _ := Marshal(p.Spec)
	if again, err := ParseSaved(file); err != nil || again.Privacy != p.Spec.Privacy {
		t.Errorf("the saved file does not read back: %v\n%s", err, file)
	}
	record, _ := job.NewRecord(p.Spec, nil).Encode()
	if again, err := job.DecodeRecord(record); err != nil || again.Spec.Privacy != p.Spec.Privacy {
		t.Errorf("the record must read back: %v\n%s", err, record)
	}
	longer := *p.Spec
	longer.Federated.Rounds++
	if err := p.Spec.CheckAmendment(&longer); err == nil {
		t.Error("more rounds would change the noise multiplier with which past rounds are charged")
	}
	const warning = "privacy protects whole clients"
	if few, err := compilePrivate("federated.clients=99"); err != nil || !strings.Contains(few.Explain(), warning) || strings.Contains(p.Explain(), warning) {
		t.Errorf("want a warning for 99 clients and none for 200: %v", err)
	}
}

func TestExplainsTheEpsilonOfThePlannedRounds(t *testing.T) {
	for noise, end := range map[float64]string{2: "\n", 0.8: ", so the job ends earlier\n"} {
		p, err := compilePrivate(fmt.Sprint("privacy.noise=", noise))
		if err != nil {
			t.Fatal(err)
		}
		// A finished job reports the same number.
		reported := strings.Fields(p.Privacy.Report((*privacy.Spent)(nil).Add(50, nil)).String())[1]
		if want := "the 50 planned rounds need epsilon " + reported + end; !strings.Contains(p.Explain(), want) {
			t.Errorf("no %q in\n%s", want, p.Explain())
		}
	}
}
