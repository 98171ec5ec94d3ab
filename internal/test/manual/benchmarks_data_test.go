package manual

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// measurements is the file figures.json, which `make figures` writes.
type measurements struct {
	t *testing.T

	measuredSystem
	Rows map[string]measuredRow
}

// measuredSystem describes the program and the computer of one run of `make figures`.
type measuredSystem struct {
	Version, Processor, Torch string
	Cores                     int
	MemoryGiB                 int `json:"memory_gib"`
}

// measuredRow is one command, which has measured some variants and their baseline in each run.
type measuredRow struct {
	System   measuredSystem // zero if the latest run has measured the row
	Settings map[string]any
	Runs     []struct {
		BusyShare float64 `json:"busy_share"`
		Values    map[string]sample
	}
}

func readMeasurements(t *testing.T) *measurements {
	m := &measurements{t: t}
	if err := json.Unmarshal([]byte(read(t, "figures.json")), m); err != nil {
		t.Fatalf("figures.json: %v", err)
	}
	return m
}

// values returns the values of a measure from all runs of a row.
func (m *measurements) values(row, measure string) sample {
	var all sample
	for _, run := range m.Rows[row].Runs {
		all = append(all, run.Values[measure]...)
	}
	if len(all) == 0 {
		m.t.Fatalf("figures.json has no %q in the row %s: run make figures", measure, row)
	}
	return all
}

func (m *measurements) setting(row, name string) float64 {
	value, ok := m.Rows[row].Settings[name].(float64)
	if !ok {
		m.t.Fatalf("figures.json has no setting %q in the row %s: run make figures", name, row)
	}
	return value
}

// model describes a row's model and link.
func (m *measurements) model(row string) string {
	return fmt.Sprintf("%.2g M parameters at %g Mbit/s", m.setting(row, "parameters")/1e6, m.setting(row, "mbit"))
}

// busyRows returns the sorted rows with a run before which the cores were more than 10 % busy.
func (m *measurements) busyRows() (names []string) {
	for name, row := range m.Rows {
		for _, run := range row.Runs {
			if run.BusyShare > 0.1 {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// sample has the values of one measure, in the order of their runs.
type sample []float64

func (s sample) median() float64 {
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
}

func (s sample) mean() (mean float64) {
	for _, value := range s {
		mean += value / float64(len(s))
	}
	return mean
}

// over divides each value by that of the same run in another sample.
func (s sample) over(divisors sample) sample {
	ratios := slices.Clone(s)
	for i := range ratios {
		ratios[i] /= divisors[i]
	}
	return ratios
}

func (s sample) times(factor float64) sample {
	products := slices.Clone(s)
	for i := range products {
		products[i] *= factor
	}
	return products
}

// String returns the median and the range, with three significant digits and at most two decimals.
func (s sample) String() string {
	decimals := 2 - int(math.Log10(max(1, s.median())))
	return s.around(s.median(), max(0, decimals))
}

// around returns a central value and the sample's range. It omits a range whose ends look the same.
func (s sample) around(center float64, decimals int) string {
	format := func(x float64) string {
		text := strconv.FormatFloat(x, 'f', decimals, 64)
		if strings.Trim(text, "-0.") == "" { // A value that rounds to zero has no sign.
			return strings.TrimPrefix(text, "-")
		}
		return text
	}
	least, most := format(slices.Min(s)), format(slices.Max(s))
	if least == most {
		return format(center)
	}
	if strings.HasPrefix(most, "-") {
		return fmt.Sprintf("%s (%s to %s)", format(center), least, most)
	}
	return fmt.Sprintf("%s (%s–%s)", format(center), least, most)
}

func TestSample(t *testing.T) {
	for want, s := range map[string]sample{
		"2.00 (1.00–9.00)": {9, 1, 2},
		"12.5 (12.0–13.0)": {12, 13},
		"0.10 (0.00–0.20)": {-0.004, 0.1, 0.2},
		"1235":             {1234.6},
		"0.31":             {0.311, 0.312},
		"1.25 (0.50–2.00)": sample{1, 8}.over(sample{2, 4}),
	} {
		if got := s.String(); got != want {
			t.Errorf("%v is shown as %s, want %s", []float64(s), got, want)
		}
	}
}
