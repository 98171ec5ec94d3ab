package search

import (
	"fmt"
	"hash/crc32"
	"math"
	"testing"
)

// run answers all trials of a search with the sum of their settings.
func run(t *testing.T, c *Config, seed uint64) []Row {
	t.Helper()
	table := make([]float32, len(c.Columns())*c.Trials)
	for first := 0; first < c.Trials; first += c.Parallel {
		asked, err := c.Next(seed, c.Table(table), first, min(c.Parallel, c.Trials-first))
		if err != nil {
			t.Fatal(err)
		}
		for i, settings := range asked {
			row := Row{Number: first + i, Settings: settings, Measured: map[string]float64{"loss": 0}}
			for _, x := range settings {
				row.Measured["loss"] += float64(x)
			}
			row.Write(c, table, 1)
		}
	}
	if best, _ := c.Table(table).Best(seed); best == nil {
		t.Errorf("%s finds no best trial", c.By)
	}
	return c.Table(table).Rows()
}

func TestNoSettingsTwiceWhileOthersAreUntried(t *testing.T) {
	three, two := Dimension{Values: []Value{"a", "b", "c"}}, Dimension{Values: []Value{"x", "y"}}
	for _, over := range [][]Dimension{{three}, {two, two}, {three, {From: -1, To: 2, Whole: true}}, {{From: 1, To: 20, Whole: true, Log: true}},
		{two, {From: 0.1, To: 1}}} {
		for _, method := range Methods() {
			for seed := range uint64(3) {
				c := &Config{By: method.Name, Parallel: 4, Over: over, Minimise: "loss", Version: StrictVersion}
				c.Trials = int(math.Min(c.Size()+2, 22))
				rows := run(t, c, seed)
				if method.Seeds { // later steps repeat settings with new seeds
					rows = rows[:c.Parallel]
				}
				for n := range rows {
					if got, want := Distinct(rows[:n+1]), int(math.Min(float64(n+1), c.Size())); got != want {
						t.Fatalf("%s over %v, seed %d: %d different settings in the first %d trials, want %d", method.Name, over, seed, got, n+1, want)
					}
				}
			}
		}
	}
}

// The checksum is that of the settings that commit 2a5541f5 chose.
func TestVersion1KeepsItsTrials(t *testing.T) {
	c := &Config{By: "config", Trials: 64, Parallel: 4, Over: []Dimension{{From: 1, To: 9, Whole: true}, {From: 0, To: 30, Whole: true}}, Minimise: "loss", Version: 1}
	if got := crc32.ChecksumIEEE(fmt.Append(nil, run(t, c, 1))); got != 1609717540 {
		t.Errorf("the checksum is %d", got)
	}
}

func TestSurrogateIsFittedToBestAndWorst(t *testing.T) {
	q := Request{Config: &Config{Version: StrictVersion}}
	for n := range 1000 {
		q.Answers = append(q.Answers, Result{Value: float64(n * 7 % 1000)})
	}
	known := q.fitted()
	if len(known) != mostFitted || known[mostFitted/2-1].Value != mostFitted/2-1 || known[mostFitted-1].Value != 999 {
		t.Errorf("the model is fitted to %v", known)
	}
}

// The settings are those that commit a10900b chose.
func TestVersion0KeepsItsTrials(t *testing.T) {
	for by, want := range map[string]string{
		"config":      "21 21 23 12 21 02 12 03 02 02 02 02 ",
		"consensus":   "21 21 23 12 02 21 01 21 01 01 01 01 ",
		"grid":        "01 11 21 02 12 22 02 12 22 03 13 23 ",
		"improvement": "21 21 23 12 21 02 12 03 02 02 02 02 ",
		"race":        "21 23 12 21 21 02 21 01 12 02 23 13 ",
		"random":      "21 21 23 12 21 02 12 03 22 21 22 03 ",
		"swarm":       "21 21 23 12 21 21 23 12 21 21 23 22 ",
	} {
		c := &Config{By: by, Trials: 12, Parallel: 4, Over: []Dimension{{Values: []Value{"a", "b", "c"}}, {From: 1, To: 3, Whole: true}}, Minimise: "loss"}
		got := ""
		for _, r := range run(t, c, 1) {
			got += fmt.Sprint(r.Settings[0]) + fmt.Sprint(r.Settings[1]) + " "
		}
		if got != want {
			t.Errorf("%s: %q, want %q", by, got, want)
		}
	}
}
