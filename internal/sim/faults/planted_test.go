package faults

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"tributary/internal/core/round"
	"tributary/job"
	"tributary/optim"
)

// maxPlantedRuns is the number of runs within which the simulation must find a planted fault.
const maxPlantedRuns = 5000

// planted is a deliberate bug in the product, which the simulation must find. It is defined by a file in the folder
// planted, which also explains how to add one.
type planted struct {
	name   string
	broken *regexp.Regexp // matches the violation that must be reported
	runs   schedule
	hunks  map[string][][]string // by file of the product, the lines of each change
}

// schedule selects the runs that can find a planted fault.
type schedule struct {
	twin bool             // If false, the undisturbed run is left out, and the fault must show in the run's own audits.
	with string           // the features that are drawn besides commonFeatures
	bits uint64           // are added to the seeds
	has  func(*Plan) bool // selects the plans in which the fault can show; nil selects all
}

// schedules holds the values that the line "runs" of a planted fault can have.
var schedules = map[string]schedule{
	"":           {},
	"twin":       {twin: true},
	"backups":    {with: "backups", has: (*Plan).hasBackups},
	"aggregates": {with: "backups strikes", has: (*Plan).hasStrikes},
	"handovers":  {with: "backups handovers", has: (*Plan).strikesHandovers},
	"tables":     {with: "tables", has: (*Plan).hasTables},
	"followers":  {with: "followers", has: func(p *Plan) bool { return p.Followers.Count > 0 }},
	"logs": {with: "operator followers", has: func(p *Plan) bool {
		return p.Followers.LogBytes > 0 && (p.Faults.ServerCrash > 0 || p.Operator.Commands > 0)
	}},
	"operator":     {twin: true, with: "backups operator", has: func(p *Plan) bool { return p.Operator.Alone }},
	"asynchronous": {with: "operator", has: func(p *Plan) bool { return p.Operator.Alone && p.Closing.Who == round.Each }},
	"recomputed": {with: "tables", has: func(p *Plan) bool {
		return p.hasTables() && p.Staleness == 0 && p.Closing == round.Closing{} && p.Faults.WorkerCrash > 0
	}},
	"shared":      {twin: true, bits: Shared, has: func(p *Plan) bool { return p.Exact() && p.Pull == job.F32 && p.Workers+p.Late > 1 }},
	"bundles":     {twin: true, with: "bundles", has: func(p *Plan) bool { return p.Bundle > 0 }},
	"parts":       {twin: true, with: "bundles parts native", has: func(p *Plan) bool { return p.Parts > 0 && p.Push == job.Native }},
	"rounding":    {twin: true, with: "backups native rounding", has: func(p *Plan) bool { return p.Rounded && p.hasBackups() }},
	"overrides":   {twin: true, with: "overrides", has: func(p *Plan) bool { return p.takesOverrides() && p.Twin() }},
	"loop code":   {twin: true, with: "overrides loop", bits: Overrides | LoopCode, has: func(p *Plan) bool { return p.LoopCode && p.Exact() }},
	"external":    {with: "operator external", bits: External, has: func(p *Plan) bool { return p.Rule == optim.External && p.Operator.Commands > 0 }},
	"claims":      {twin: true, with: "external", bits: External, has: (*Plan).hasClaims},
	"previews":    {twin: true, with: "clipping", has: (*Plan).hasPreviews},
	"stuck":       {twin: true, bits: Stuck},
	"learners":    {twin: true, with: "fragments", bits: Learners},
	"private":     {twin: true, with: "privacy", bits: Private},
	"nodes":       {twin: true, with: "nodes", bits: Nodes},
	"large nodes": {twin: true, with: "nodes pieces", bits: Nodes, has: (*Plan).hasLargeNodes},
	"registered":  {with: "registered", bits: Registered},
	"steered":     {with: "registered study", bits: Registered, has: func(p *Plan) bool { return p.Study.Steered }},
	"secure":      {with: "registered operator study secure", bits: Registered, has: func(p *Plan) bool { return p.Secure }},
	"lapses":      {twin: true, with: "registered study secure", bits: Registered, has: func(p *Plan) bool { return p.Study.Lapses }},
	"counting":    {has: func(p *Plan) bool { return p.Tickets > 0 && p.Faults.CoordRestart > 0 }},
	"stopping":    {has: func(p *Plan) bool { return p.Faults.ServerCrash > 0 && p.Moves.Rebalance > 0 }},
	"lasting":     {has: func(p *Plan) bool { return p.RankState && p.statesLast() && p.Skips() && p.Staleness == 0 }},
	"pieces":      {twin: true, with: "pieces", has: func(p *Plan) bool { return p.Piece > 0 }},
	"rounds":      {twin: true, has: func(p *Plan) bool { return p.Clients > 0 && !p.waitsByDesign() }},
	"resubmitted": {has: func(p *Plan) bool { return p.Faults.Resubmitted > 0 }},
	"late":        {has: func(p *Plan) bool { return p.Clients > 0 && p.Waits.MaxLag > 0 }},
}

// run runs one plan of the schedule.
func (s schedule) run(p Plan) (r Result) {
	if s.twin {
		return run(p, nil)
	}
	defer r.conclude()
	w, err := newWorld(p, nil, nil)
	if err != nil {
		return Result{Fault: err.Error()}
	}
	w.begin()
	w.run()
	if w.fault == "" {
		w.audit.end()
	}
	return Result{Fault: w.fault}
}

// readPlanted reads the file of a fault.
func readPlanted(name string) (planted, error) {
	text, err := os.ReadFile(filepath.Join("planted", name+".txt"))
	if err != nil {
		return planted{}, err
	}
	p := planted{name: name, hunks: map[string][][]string{}}
	head, hunks, _ := strings.Cut(strings.ReplaceAll(string(text), "\r\n", "\n"), "\n\n")
	for _, line := range strings.Split(head, "\n")[1:] {
		switch key, value, _ := strings.Cut(line, ": "); key {
		case "broken":
			if p.broken, err = regexp.Compile(value); err != nil {
				return p, err
			}
		case "runs":
			var known bool
			if p.runs, known = schedules[value]; !known {
				return p, fmt.Errorf("%s: want one of %q", line, slices.Sorted(maps.Keys(schedules)))
			}
		default:
			return p, fmt.Errorf("unknown line %q: want broken or runs", line)
		}
	}
	if p.broken == nil || hunks == "" {
		return p, errors.New(`a fault needs the line "broken", and changes after an empty line`)
	}
	for _, hunk := range strings.Split(strings.TrimSpace(hunks), "\n\n") {
		lines := strings.Split(hunk, "\n")
		p.hunks[lines[0]] = append(p.hunks[lines[0]], lines[1:])
	}
	return p, nil
}

// TestPlanted builds this package's tests once with all planted faults, and requires that the simulation finds each,
// for the right reason. With -short it only checks that the changes apply.
func TestPlanted(t *testing.T) {
	files, err := filepath.Glob("planted/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no planted faults: %v", err)
	}
	faulty, dir := overlay{}, t.TempDir()
	build := sync.OnceValues(func() (string, error) { return buildTests(faulty, dir) })
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".txt")
		t.Run(name, func(t *testing.T) {
			p, err := readPlanted(name)
			if err == nil {
				err = faulty.add(p)
			}
			if err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			if testing.Short() {
				return
			}
			t.Parallel() // This returns when all selected subtests have added their faults.
			program, err := build()
			if err != nil {
				t.Fatal(err)
			}
			search := exec.CommandContext(t.Context(), program, "-test.run=^TestSearchForFault$")
			search.Env = append(os.Environ(), plantedVariable+"="+name, "GOMAXPROCS=1", "GOGC=400")
			out, err := search.CombinedOutput()
			found := regexp.MustCompile(`(?m)^found in run .*`).Find(out)
			if err != nil || found == nil {
				t.Fatalf("%v\n%s", err, out)
			}
			t.Logf("%.1f s of CPU, %s", search.ProcessState.UserTime().Seconds(), found)
		})
	}
}

// buildTests compiles this package's tests with the overlay, and returns the path of the program in dir.
func buildTests(o overlay, dir string) (string, error) {
	list, err := o.write(dir)
	if err != nil {
		return "", err
	}
	program := filepath.Join(dir, "planted.test")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-w", "-overlay", list, "-o", program, ".").CombinedOutput(); err != nil {
		return "", fmt.Errorf("building the planted faults: %w\n%s", err, out)
	}
	return program, nil
}

// TestSearchForFault is the process that TestPlanted starts. It runs seeds until one has the expected violation.
func TestSearchForFault(t *testing.T) {
	name := os.Getenv(plantedVariable)
	if name == "" {
		t.Skip("runs as a part of TestPlanted")
	}
	fault, err := readPlanted(name)
	if err != nil {
		t.Fatal(err)
	}
	s, runs := fault.runs, 0
	var others []string
	for p := range plansWith(t, s.bits|number(t, "FAULT_FROM", 1), maxPlantedRuns, featuresWith(s.with), s.has) {
		runs++
		r := s.run(p)
		if r.OK {
			continue
		}
		if fault.broken.MatchString(r.Fault) {
			fmt.Printf("found in run %d, seed %d: %s\n", runs, p.Seed, r.Fault)
			return
		}
		others = append(others, fmt.Sprintf("seed %d: %s", p.Seed, r.Fault))
	}
	t.Errorf("not found in %d runs; %d had other violations:\n%s", runs, len(others), strings.Join(others[:min(10, len(others))], "\n"))
}
