package training

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/core/snapshot"
	"tributary/job"
	"tributary/job/jobfile"
)

// firstWith returns the first checkpoint of a job with two rules, given the state that follows its 8 parameters.
func firstWith(t *testing.T, entries []stateEntry, state ...float32) (*admin.First, error) {
	spec, err := jobfile.Parse([]byte(`{"name": "x", "data": {"name": "none"},
		"model": {"kind": "tensors", "tensors": [{"name": "a", "shape": [2]}, {"name": "b", "shape": [2]}, {"name": "c", "shape": [2, 2]}]},
		"optimizer": {"rule": "adagrad", "hyper": {"initial_accumulator_value": 0.5}, "groups": [{"match": ["c"], "rule": "torch_adafactor"}]}}`))
	if err != nil {
		t.Fatal(err)
	}
	first := &admin.First{Params: bytes.NewReader(attach.Raw(append([]float32{1, 2, 3, 4, 5, 6, 7, 8}, state...)))}
	return first, addTensorState(first, job.NewRecord(spec, nil), entries)
}

func TestTensorStateFillsSlotsOfGroups(t *testing.T) {
	first, err := firstWith(t, []stateEntry{{"c", "r", 2}, {"b", "s", 2}, {"c", "v", 2}}, 10, 11, 20, 21, 30, 31)
	if err != nil {
		t.Fatal(err)
	}
	sections := []snapshot.Section{{Name: "tensor/c/r", F64: []float64{10, 11}}, {Name: "tensor/c/s+v", F64: []float64{30, 31}}}
	if !slices.Equal(first.Slots, []string{"s+v"}) || !reflect.DeepEqual(first.Sections, sections) {
		t.Errorf("slots %q, sections %+v", first.Slots, first.Sections)
	}
	want := []float32{1, 2, 3, 4, 5, 6, 7, 8, 0.5, 0.5, 20, 21, 0, 0, 0, 0}
	for lo := range want {
		for hi := lo + 1; hi <= len(want); hi++ {
			got := make([]float32, hi-lo)
			if _, err := first.Params.ReadAt(attach.Raw(got), 4*int64(lo)); err != nil || !slices.Equal(got, want[lo:hi]) {
				t.Fatalf("numbers %d to %d: %v, %v", lo, hi, got, err)
			}
		}
	}
}

func TestTensorStateThatDoesNotFit(t *testing.T) {
	for want, e := range map[string]stateEntry{
		"trains no tensor d":             {"d", "s", 2},
		"tensor a has no state tensor r": {"a", "r", 2},
		"has -1 values, want 2":          {"a", "s", -1},
		"has 4 values, want 2":           {"c", "v", 4},
		"state tensor/c/r: EOF":          {"c", "r", 2},
	} {
		if _, err := firstWith(t, []stateEntry{e}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", e, err, want)
		}
	}
}
