package aggregate

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/internal/test/golden"
)

// elsewhere are the recorded cases that are of no rule of this package: the package
// that replays them, or "" if that is not there yet.
var elsewhere = map[string]string{
	"moe_bias": "optim", "normalized_gd": "optim", "o2nc": "optim", "spider": "optim",
	"cbo": "estimate", "cge": "estimate", "dp_fedavg_adaptive_clip": "", "dp_rdp_epsilon": "", "es_antithetic": "estimate", "game_dynamics": "",
	"mezo": "estimate", "optex_kernel": "", "optex_loop": "", "rge": "estimate", "zo_rank": "estimate",
}

// goldenFile is a file of testdata/golden (see its README.md).
type goldenFile struct {
	Rule      string
	Tolerance struct {
		Rel       float64
		AbsScaled float64 `json:"abs_scaled"`
		AbsMax    float64 `json:"abs_times_maxabs_input"`
	}
	Cases []map[string]json.RawMessage
}

// goldenCase is one case, to be replayed on so many shards.
type goldenCase struct {
	t      testing.TB
	fields map[string]json.RawMessage
	shards int
}

// field decodes a field of the case; it is the zero value where the case has none.
func field[V any](c *goldenCase, name string) (v V) {
	c.t.Helper()
	raw, ok := c.fields[name]
	if !ok {
		return v
	}
	if err := json.Unmarshal(raw, &v); err != nil {
		c.t.Fatalf("%s: %v", name, err)
	}
	return v
}

func (c *goldenCase) matrix(name string) [][]float64 { return field[[][]float64](c, name) }
func (c *goldenCase) vector(name string) []float64   { return field[[]float64](c, name) }
func (c *goldenCase) hyper(name string) any          { return field[map[string]any](c, "hyper")[name] }

// number is a hyper-parameter that is one.
func (c *goldenCase) number(name string) float64 {
	c.t.Helper()
	x, ok := c.hyper(name).(float64)
	if !ok {
		c.t.Fatalf("hyper-parameter %s is %v", name, c.hyper(name))
	}
	return x
}

// goldenFolder is that in TRIBUTARY_GOLDEN, or this package's own.
func goldenFolder() string {
	if d := os.Getenv("TRIBUTARY_GOLDEN"); d != "" {
		return filepath.Join(d, "aggregation")
	}
	return "testdata/golden"
}

// TestGolden replays recorded cases in float64, whole and spread over shards, which
// may change no bit.
func TestGolden(t *testing.T) {
	dir := goldenFolder()
	files, err := filepath.Glob(filepath.Join(dir, "*.json*"))
	if err != nil || len(files) == 0 {
		t.Skipf("NOTHING IS COMPARED: no recorded cases in %s", dir)
	}
	replayed := map[string]bool{}
	for _, path := range files {
		name, _, _ := strings.Cut(filepath.Base(path), ".")
		replayed[name] = true
		t.Run(name, func(t *testing.T) {
			replay, where := replays[name], elsewhere[name]
			if _, known := elsewhere[name]; replay == nil && known {
				if where == "" {
					t.Skip("NOT REPLAYED: nothing here does this yet")
				}
				t.Skipf("replayed by package %s", where)
			}
			if replay == nil {
				t.Fatal("nothing replays this file, and it is not listed as replayed elsewhere")
			}
			f, err := readGolden(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, fields := range f.Cases {
				f.check(t, fields, replay)
			}
		})
	}
	for name := range replays {
		if !replayed[name] {
			t.Errorf("%s has no recorded cases of %s", dir, name)
		}
	}
}

func (f *goldenFile) check(t *testing.T, fields map[string]json.RawMessage, replay func(*goldenCase) [][]float64) {
	t.Helper()
	whole := replay(&goldenCase{t, fields, 1})
	if err := f.compare(fields, whole); err != nil {
		t.Errorf("%s: %v", fields["name"], err)
	}
	if greatest(anyRows(whole)) > 1e-5 { // a comparison that cannot fail is none
		wrong := make([][]float64, len(whole))
		for i, row := range whole {
			for _, x := range row {
				wrong[i] = append(wrong[i], x*1.001)
			}
		}
		if f.compare(fields, wrong) == nil {
			t.Errorf("%s: an error of a thousandth goes unnoticed", fields["name"])
		}
	}
	for _, shards := range []int{2, 3, 7} {
		if cut := replay(&goldenCase{t, fields, shards}); !slices.EqualFunc(whole, cut, slices.Equal[[]float64]) {
			t.Errorf("%s: %v on %d shards, %v on one", fields["name"], cut, shards, whole)
		}
	}
}

func readGolden(path string) (*goldenFile, error) {
	b, err := golden.Open(path)
	if err != nil {
		return nil, err
	}
	f := &goldenFile{}
	if err := json.Unmarshal(b, f); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if f.Tolerance.Rel <= 0 || len(f.Cases) == 0 {
		return nil, fmt.Errorf("%s: tolerance %+v over %d cases is not understood", path, f.Tolerance, len(f.Cases))
	}
	return f, nil
}

// goldenInputs are the fields that are inputs of some rule. Their greatest number
// scales what is tolerated.
var goldenInputs = []string{"jacobian", "server_gradient", "grad_val", "grad_main", "grad_aux", "gradients", "losses",
	"server_weights", "client_weights", "X", "y"}

// compare returns the first number x that is further from the recorded r than
// rel·max|r| + abs·max|inputs|.
func (f *goldenFile) compare(fields map[string]json.RawMessage, got [][]float64) error {
	var want [][]float64
	if json.Unmarshal(fields["result"], &want) != nil {
		want = make([][]float64, 1)
		if err := json.Unmarshal(fields["result"], &want[0]); err != nil {
			return err
		}
	}
	largest, inputs := 0.0, 0.0
	for _, name := range goldenInputs {
		var x any
		if raw, ok := fields[name]; ok {
			if err := json.Unmarshal(raw, &x); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		inputs = max(inputs, greatest(x))
	}
	for _, row := range want {
		for _, r := range row {
			largest = max(largest, math.Abs(r))
		}
	}
	tolerance := f.Tolerance.Rel*largest + (f.Tolerance.AbsMax+f.Tolerance.AbsScaled)*inputs
	if len(got) != len(want) {
		return fmt.Errorf("%d results, want %d", len(got), len(want))
	}
	for i, row := range want {
		if len(got[i]) != len(row) {
			return errors.New("a result of another length")
		}
		for j, r := range row {
			if !(math.Abs(got[i][j]-r) <= tolerance) {
				return fmt.Errorf("result %d: got %v, want %v within %g", i, got[i], row, tolerance)
			}
		}
	}
	return nil
}

func anyRows(rows [][]float64) (x []any) {
	for _, row := range rows {
		for _, v := range row {
			x = append(x, v)
		}
	}
	return x
}

// greatest is the greatest magnitude in decoded JSON.
func greatest(x any) (top float64) {
	switch x := x.(type) {
	case float64:
		return math.Abs(x)
	case []any:
		for _, y := range x {
			top = max(top, greatest(y))
		}
	}
	return top
}
