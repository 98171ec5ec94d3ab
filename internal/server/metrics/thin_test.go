package metrics

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// The file of a short run has every step. That of a long one grows with the logarithm of the
// steps, loses none of the rare values, and ends with the last step.
func TestMetricsFileStaysShort(t *testing.T) {
	s := job.Default()
	s.Name, s.Model = "long", job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{300}}}}
	s.Data, s.Optimizer.Rule = job.Data{Name: "none"}, "sgd"
	pipe, err := plan.Compile(job.NewRecord(s, nil))
	if err != nil {
		t.Fatal(err)
	}
	m := New(pipe.Plan(), t.TempDir(), slog.New(slog.DiscardHandler))
	m.Open()
	read := func() (losses, accuracies int, text string) {
		b, err := os.ReadFile(filepath.Join(m.dir, MetricsFile))
		if err != nil {
			t.Fatal(err)
		}
		text = string(b)
		return strings.Count(text, `"loss"`), strings.Count(text, `"accuracy"`), text
	}
	const short, long, evaluated = 5000, 100_001, 1000
	for step := range uint64(long) {
		if step == short {
			if n, _, _ := read(); n != short {
				t.Errorf("%d losses after %d steps", n, short)
			}
		}
		m.Losses(step, []float64{float64(step + 1)})
		if (step+1)%evaluated == 0 {
			m.Named(step+1, "accuracy", 0.5)
		}
	}
	m.Progress(0, long, watch.Finished)
	n, acc, text := read()
	if most := wholeSteps * 3; n > most || acc != long/evaluated {
		t.Errorf("%d losses of %d steps, want %d at most; %d accuracies of %d", n, long, most, acc, long/evaluated)
	}
	if lines := strings.Split(strings.TrimSpace(text), "\n"); !strings.Contains(lines[len(lines)-1], `"loss":100001,"step":100001,`) {
		t.Errorf("the last line is %s", lines[len(lines)-1])
	}
	// A line has the mean of what is left out before it.
	if !strings.Contains(text, `"loss":10001.5,"step":10002,`) {
		t.Error("the line of step 10002 has not the mean of two losses")
	}
	m.Close()
	if more, _, _ := read(); more != n {
		t.Errorf("%d lines after the end, %d before", more, n)
	}
}

func TestSpacing(t *testing.T) {
	lines := 0.0
	for n := uint64(1); n < 1<<22; n += spacing(n) {
		lines++
	}
	if most := wholeSteps * (1 + math.Log2(1<<22/wholeSteps)/2); spacing(wholeSteps-1) != 1 || spacing(wholeSteps) != 2 || lines > most {
		t.Errorf("%v lines of 4 M steps, want %v at most", lines, most)
	}
}

// lateStep is a step at which a line is due, and after which the next one is due 128 steps later.
const lateStep = 1<<20 - 256

func TestManyMetricsAreThinned(t *testing.T) {
	const names = 20_000
	var thin thinned
	lines := map[uint64]int{}
	for step := uint64(lateStep); step <= lateStep+144; step += 16 {
		for i := range names {
			thin.add(fmt.Sprint("grad_norm/layer", i), 1, step, 1, func(_ string, step uint64, _ float64) { lines[step]++ })
		}
	}
	if len(lines) != 2 || lines[lateStep] != names || lines[lateStep+128] != names {
		t.Errorf("the numbers of lines by step are %v", lines)
	}
}

func TestEndlessNamesTakeLimitedMemoryAndLoseNoValue(t *testing.T) {
	var thin thinned
	var losses []float64
	write := func(name string, _ uint64, mean float64) {
		if name == "loss" {
			losses = append(losses, mean)
		}
	}
	thin.add("loss", 1, lateStep, 1, write)
	thin.add("loss", 1, lateStep+1, 2, write)
	const length = 4 << 10
	padding := strings.Repeat("x", length)
	for i := range maxSeriesBytes / length {
		thin.add(fmt.Sprint(padding, i), 1, lateStep+1, 0, write)
	}
	if len(thin.series) >= maxSeriesBytes/length || len(losses) != 2 || losses[1] != 2 {
		t.Errorf("%d names are tracked, and the losses in the file are %v", len(thin.series), losses)
	}
}

func TestLastValueIsNoMean(t *testing.T) {
	for _, last := range []uint64{10_000, 20_003} { // A line is due at the first, and none at the second.
		var thin thinned
		lines := map[uint64][]float64{}
		write := func(_ string, step uint64, x float64) { lines[step] = append(lines[step], x) }
		for step := uint64(1); step <= last; step++ {
			thin.add("loss", 1, step, float64(step), write)
		}
		thin.flush(write)
		if got := lines[last]; len(got) != 1 || got[0] != float64(last) || len(lines[last-1]) != 1 {
			t.Errorf("the last two of %d steps have the lines %v and %v", last, lines[last-1], got)
		}
	}
}
