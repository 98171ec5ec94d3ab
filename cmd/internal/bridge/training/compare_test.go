package training

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
)

// differences compares two jobs with the given fields and five tensors of the given lengths.
func differences(t *testing.T, there, here string, thereLength, hereLength int) string {
	t.Helper()
	file := func(fields string, n int) json.RawMessage {
		var tensors []string
		for _, name := range "abcde" {
			tensors = append(tensors, fmt.Sprintf(`{"name":"%c","shape":[%d]}`, name, n))
		}
		return fmt.Appendf(nil, `{%s,"data":{"name":"none"},"model":{"kind":"tensors","tensors":[%s]}}`, fields, strings.Join(tensors, ","))
	}
	a, errA := jobfile.Parse(file(there, thereLength))
	b, errB := jobfile.Parse(file(here, hereLength))
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	if err := sameJob(a, b, file(here, hereLength)); err != nil {
		_, lines, _ := strings.Cut(err.Error(), "\n")
		return lines
	}
	return ""
}

func TestLeftOutEqualsDefault(t *testing.T) {
	for _, c := range [][3]string{
		{`"workers":1`, `"ranks":1`, ""},
		{`"optimizer":{}`, `"optimizer":{"hyper":{"betas":[0.9,0.999],"amsgrad":false}}`, ""},
		{`"aggregate":{}`, `"aggregate":{"by":"examples"}`, ""},
		{`"optimizer":{"hyper":{"lr":2},"groups":[{"match":["a"]}]}`,
			`"optimizer":{"hyper":{"lr":2},"groups":[{"match":["a"],"rule":"adamw","hyper":{"lr":2}}]}`, ""},
		{`"optimizer":{"hyper":{"lr":2},"groups":[{"match":["a"]}]}`,
			`"optimizer":{"hyper":{"lr":2},"groups":[{"match":["a"],"hyper":{"lr":0.001}}]}`, "optimizer.groups[0].hyper"},
		{`"optimizer":{"hyper":{"lr":2}}`, `"optimizer":{"hyper":{"lr":2,"amsgrad":true}}`, "optimizer.hyper.amsgrad"},
		{`"workers":1`, `"ranks":2`, "ranks"},
	} {
		for _, order := range [][2]string{{c[0], c[1]}, {c[1], c[0]}} {
			if order[1] == `"workers":1` { // a parent that names no ranks joins any job
				continue
			}
			if got, _, _ := strings.Cut(differences(t, order[0], order[1], 2, 2), " is "); got != c[2] {
				t.Errorf("%s and %s differ in %q, want %q", order[0], order[1], got, c[2])
			}
		}
	}
}

// Releases up to 0.10.0 listed the names of a group's tensors as patterns.
func TestPatternsEqualNumbers(t *testing.T) {
	file := func(match string, a, b int) json.RawMessage {
		return fmt.Appendf(nil, `{"optimizer":{"groups":[{"match":[%s],"hyper":{"lr":2}}]},"data":{"name":"none"},"model":{"kind":"tensors",
			"tensors":[{"name":"a","shape":[2],"group":%d},{"name":"b","shape":[2],"group":%d}]}}`, match, a, b)
	}
	stored, errStored := ParseJob(file(`"b"`, 0, 0))
	same, errSame := ParseJob(file("", 0, 1))
	other, errOther := ParseJob(file("", 1, 0))
	if err := errors.Join(errStored, errSame, errOther); err != nil {
		t.Fatal(err)
	}
	if e, _, err := editOf(job.NewRecord(stored, nil), same, file("", 0, 1)); err != nil || !e.isEmpty() {
		t.Errorf("the same groups by number: %v, %v", e, err)
	}
	const want = "tensor a is in the default group there and in group 1 here"
	if _, _, err := editOf(job.NewRecord(stored, nil), other, file("", 1, 0)); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	for _, number := range []int{-1, 0, 2} {
		if _, err := ParseJob(file("", 0, number)); err == nil {
			t.Errorf("a group without patterns, and a tensor with the number %d, are accepted", number)
		}
	}
}

func TestAtMostThreeTensorsAreListed(t *testing.T) {
	if got := differences(t, `"steps":1`, `"steps":1`, 2, 3); strings.Count(got, "tensor ") != 3 || !strings.HasSuffix(got, "and 2 more") {
		t.Errorf("differences:\n%s", got)
	}
}
