package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"tributary/cmd/internal/commands/bench/stats"
)

// benchmark is one line of a benchmark's JSON output. If there is a baseline, its runs were interleaved with the
// measured runs, and Ratio is the median of the ratios of those pairs. A ratio above 1 is better than the baseline,
// whatever the unit.
type benchmark struct {
	Name     string  `json:"name"`
	Value    float64 `json:"value"` // median
	Unit     string  `json:"unit"`
	Baseline float64 `json:"baseline,omitempty"` // median
	Ratio    float64 `json:"ratio,omitempty"`
	Least    float64 `json:"ratio_least,omitempty"`
	Most     float64 `json:"ratio_most,omitempty"`
	Turns    int     `json:"turns,omitempty"`
}

func printMeasures(w io.Writer, all []benchmark) error {
	for i := range all {
		if err := json.NewEncoder(w).Encode(&all[i]); err != nil {
			return err
		}
	}
	return nil
}

// pair compares one transport with a baseline transport, whose name is in the field "to". The slices have one ratio for
// each turn in which both transports ran.
type pair struct {
	to         string
	step, cpu  []float64 // the baseline's step time and CPU time, divided by those of the measured transport
	base, work float64   // the baseline's median step time and CPU time, in milliseconds
}

// pairs compares the transport ways[i] with each other transport. runs[j] holds the results of ways[j], one per turn.
func pairs(ways []string, runs [][]stepResult, i int) []pair {
	var all []pair
	for j, to := range ways {
		if i == j {
			continue
		}
		p := pair{to: to}
		var steps, work []float64
		for turn, r := range runs[i] {
			o := runs[j][turn]
			p.step = append(p.step, o.Step/r.Step)
			if o.CPU > 0 && r.CPU > 0 { // Otherwise a run was too short to measure its CPU time.
				p.cpu = append(p.cpu, o.CPU/r.CPU)
			}
			steps, work = append(steps, o.Step), append(work, o.CPU)
		}
		p.base, p.work = stats.Median(steps), stats.Median(work)
		all = append(all, p)
	}
	return all
}

// against formats the speedup over another transport, with its range. It returns "–" if that transport did not run.
func (r *stepResult) against(way string) string {
	for _, p := range r.ratios {
		if p.to == way {
			return fmt.Sprintf("%.2f (%.2f–%.2f)", stats.Median(p.step), slices.Min(p.step), slices.Max(p.step))
		}
	}
	return "–"
}

// againstF32 formats the speedup over the same transport with float32 tensors, or "–" if r itself used float32.
func (r *stepResult) againstF32() string {
	direct, encoding, _ := strings.Cut(r.Direct, " ")
	if encoding == "" {
		return "–"
	}
	return r.against(direct)
}

// stepMeasures converts the results for one model size and number of workers into lines of JSON output.
func stepMeasures(rs []stepResult) []benchmark {
	var all []benchmark
	add := func(r *stepResult, what, unit string, value, base float64, to string, ratios []float64) {
		m := benchmark{Name: fmt.Sprintf("step %.4g M, %d workers, %s: %s", float64(r.Params)/1e6, r.Workers, r.Direct, what), Value: value, Unit: unit}
		if to != "" {
			m.Name += " against " + to
			m.Baseline, m.Ratio, m.Least, m.Most, m.Turns = base, stats.Median(ratios), slices.Min(ratios), slices.Max(ratios), len(ratios)
		}
		all = append(all, m)
	}
	for i := range rs {
		r := &rs[i]
		if len(r.ratios) == 0 {
			add(r, "time", "ms", r.Step, 0, "", nil)
		}
		for _, p := range r.ratios {
			add(r, "time", "ms", r.Step, p.base, p.to, p.step)
			if len(p.cpu) > 0 {
				add(r, "processors", "ms", r.CPU, p.work, p.to, p.cpu)
			}
		}
		if r.Extra > 0 && !math.IsNaN(r.Extra) {
			add(r, "bytes sent over needed", "1", r.Extra, 0, "", nil)
		}
	}
	return all
}
