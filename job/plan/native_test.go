package plan

import (
	"errors"
	"strings"
	"testing"
	"time"

	"tributary/job"
)

func nativeRecord(change func(*job.Spec)) *job.Record {
	rec := job.NewRecord(tensorsJob(func(s *job.Spec) {
		s.Encoding = job.Encoding{Push: job.Native, Pull: job.Native}
		s.Ranks, s.Bundle, s.BundleParts = 12, 6, 3
		change(s)
	}), nil)
	rec.BFloat16 = []int{0}
	return rec
}

func TestExplainOfAJobOfMachines(t *testing.T) {
	p, err := Compile(nativeRecord(func(s *job.Spec) { s.Checkpoint.After = job.Duration(5 * time.Minute) }))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"bundle (6), bundle_parts (3), encoding (native)", "after 5m0s without one", "of rounded parameters"} {
		if !strings.Contains(p.Explain(), want) {
			t.Errorf("explain lacks %q:\n%s", want, p.Explain())
		}
	}
}

func TestPartsDivideTheirBundle(t *testing.T) {
	for _, bundle := range []int{0, 4} {
		if _, err := Compile(nativeRecord(func(s *job.Spec) { s.Bundle = bundle })); err == nil || !strings.Contains(err.Error(), "bundle_parts") {
			t.Errorf("three parts of %d ranks: %v", bundle, err)
		}
	}
}

func TestMalformedListOfBFloat16(t *testing.T) {
	for _, list := range [][]int{{-1}, {0, 0}, {99}} {
		rec := nativeRecord(func(*job.Spec) {})
		rec.BFloat16 = list
		if _, err := Compile(rec); !errors.Is(err, job.ErrRecord) {
			t.Errorf("%v: %v", list, err)
		}
	}
}

func TestRoundingNeedsNativePushes(t *testing.T) {
	for want, change := range map[string]func(*job.Spec){
		"encoding (native), round_aggregate (true)": func(s *job.Spec) { s.Bundle, s.BundleParts = 0, 0 },
		"the job has f32 and":                       func(s *job.Spec) { s.Encoding.Push = job.F32 },
		"the job has native and external":           func(s *job.Spec) { s.Optimizer = job.Optimizer{Rule: "external"} },
	} {
		rec := nativeRecord(change)
		rec.Spec.RoundAggregate = true
		p, err := Compile(rec)
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && !strings.Contains(p.Explain(), want) {
			t.Errorf("neither explain nor the error has %q: %v", want, err)
		}
	}
}
