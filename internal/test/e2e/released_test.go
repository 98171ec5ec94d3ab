package e2e

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

// released has a file per released version with what it stored; its README says how they are
// made.
const released = "../testdata/released"

// alwaysResumed are the stores of the first and the latest release. The others are always opened, but only the long
// tests train their jobs to the end.
var alwaysResumed = []string{"84be7ef.tar.gz", "e56e7229.tar.gz"}

// wrongForUnused are the releases that gave a script's unused tensors a gradient of zero.
var wrongForUnused = []string{"84be7ef.tar.gz", "adb19cc.tar.gz", "b13a6a2.tar.gz", "11711ac.tar.gz", "a10900b.tar.gz"}

// TestReleased opens what each released version stored, and goes on with it to the parameters
// that the old program reached. Where the arithmetic has changed since, it reaches its accuracy.
func TestReleased(t *testing.T) {
	t.Parallel()
	if err := buildPlain(); err != nil {
		t.Fatal(err)
	}
	openReleased(t, plain, tier.IsLong())
}

// openReleased does it with the programs in a folder below binDir. Without resumeAll, it trains only the jobs of
// alwaysResumed.
func openReleased(t *testing.T, bin string, resumeAll bool) {
	files, err := filepath.Glob(released + "/*.tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("stores of released versions: %v, %v", files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".tar.gz"), func(t *testing.T) {
			t.Parallel()
			s := &stored{t: t, bin: bin, dir: t.TempDir(), release: filepath.Base(file)}
			unpack(t, file, s.dir)
			if !resumeAll && !slices.Contains(alwaysResumed, filepath.Base(file)) {
				s.reached("finished", s.model(s.serve(s.path("broker")), "finished"), exactly)
				return
			}
			t.Run("ps up", func(t *testing.T) { s.on(t).up() })
			if exists(s.path("amounts")) {
				t.Run("regression", func(t *testing.T) { s.on(t).regression() })
			}
			if exists(s.path("simulated")) {
				t.Run("ps simulate", func(t *testing.T) { s.on(t).simulated() })
			}
			t.Run("cluster", func(t *testing.T) { s.on(t).cluster() })
			if exists(s.path("halfway.tar")) {
				t.Run("backup file", func(t *testing.T) { s.on(t).backupFile("halfway") })
			}
			if exists(s.path("schemas")) {
				t.Run("schemas", func(t *testing.T) { s.on(t).schemas() })
			}
			if exists(s.path("killed")) {
				t.Run("timed checkpoint", func(t *testing.T) { s.on(t).killed() })
			}
			if exists(s.path("ps-1/stopped/submitted.json")) {
				t.Run("old store", func(t *testing.T) { s.on(t).oldStore(file) })
			}
		})
	}
}

// stored are the stores of a version.
type stored struct {
	t   *testing.T
	bin string // folder of the programs
	dir string

	release string // the name of its archive
}

func (s stored) on(t *testing.T) *stored { s.t = t; return &s }

func (s *stored) path(name string) string { return filepath.Join(s.dir, "store", name) }

func (s *stored) start(name, bin string, args ...string) *proc {
	return start(s.t, name, filepath.Join(s.bin, bin), args...)
}

// up goes on with a run that was stopped, and makes it longer.
func (s *stored) up() {
	dir := s.path("up")
	numerics := numericsIn(s.t, dir, "up")
	s.start("up", "ps", "up", "--plain", "--resume", dir).succeeds()
	s.reached("up", filepath.Join(dir, "model.safetensors"), numerics)
	out := s.start("longer", "ps", "up", "--plain", "--resume", dir, "--set", "steps=1100").succeeds()
	if !strings.Contains(out, "finished after 1100 of 1100 steps") {
		s.t.Errorf("made longer:\n%s", out)
	}
}

// regression resumes a stopped run on a standardised table with a continuous label.
func (s *stored) regression() {
	dir := s.path("amounts")
	numerics := numericsIn(s.t, dir, "amounts")
	s.start("amounts", "ps", "up", "--plain", "--resume", dir).succeeds()
	s.reached("amounts", filepath.Join(dir, "model.safetensors"), numerics)
}

// simulated goes on with a simulation that was stopped.
func (s *stored) simulated() {
	dir := s.path("simulated")
	numerics := numericsIn(s.t, dir, "simulated")
	s.start("simulate", "ps", "simulate", "--plain", "--resume", dir).succeeds()
	s.reached("simulated", filepath.Join(dir, "model.safetensors"), numerics)
}

// schemas combines the schemas that the sites have written.
func (s *stored) schemas() {
	columns := func(file string) any {
		var schema struct{ Columns, Counts any }
		text, err := os.ReadFile(file)
		closed(s.t, cmp.Or(err, json.Unmarshal(text, &schema)))
		if schema.Columns == nil || schema.Counts == nil {
			s.t.Fatalf("%s has no columns or no counts: %s", file, text)
		}
		return schema
	}
	file := filepath.Join(s.t.TempDir(), "combined.json")
	s.start("data", "ps", "data", s.path("schemas/site-0.json"), s.path("schemas/site-1.json"), s.path("schemas/site-2.json"), "-o", file).succeeds()
	if got, want := columns(file), columns(filepath.Join(s.dir, "final", "combined.json")); !reflect.DeepEqual(got, want) {
		s.t.Errorf("the combined schema has %v, and the old program's %v", got, want)
	}
}

// serve starts a broker on a folder, and the servers on the folders that they had.
func (s *stored) serve(store string) (url string) { return s.serveIn(store, s.path("")) }

// serveIn is like serve for servers whose folders are in dir.
func (s *stored) serveIn(store, dir string) (url string) {
	broker := s.start("broker", "ps", "broker", "--port", "0", "--dir", store)
	broker.says("broker at ", patience)
	await(s.t, patience, say("no address"), func() bool { return brokerAt.MatchString(broker.output()) })
	url = brokerAt.FindStringSubmatch(broker.output())[1]
	for _, name := range []string{"ps-1", "ps-2"} {
		s.start(name, "ps", "serve", "--nats", url, "--name", name, "--dir", filepath.Join(dir, name))
	}
	return url
}

// model saves the model of a job, and returns the file.
func (s *stored) model(url, name string) string {
	file := filepath.Join(s.t.TempDir(), "model.safetensors")
	s.start("model", "ps", "model", name, "--no-eval", "-o", file, "--nats", url, "--timeout", patience.String()).succeeds()
	return file
}

// oldStore puts the store that the release wrote back after its jobs have finished, and restores them.
func (s *stored) oldStore(archive string) {
	backup := s.t.TempDir()
	unpack(s.t, archive, backup)
	url := s.serve(filepath.Join(backup, "store", "broker"))
	await(s.t, patience, say("both servers are alive"), func() bool {
		nodes := s.start("nodes", "ps", "nodes", "--nats", url)
		nodes.exits(patience)
		return strings.Count(nodes.output(), " alive") >= 2
	})
	s.start("restore", "ps", "restore", "stopped", "--yes", "--nats", url).succeeds()
	s.reached("stopped", s.model(url, "stopped"), numericsIn(s.t, s.path("broker"), "stopped"))
}

// cluster starts the broker and the servers on the folders that they had, reads the model of
// a job that had finished, and resumes those that were stopped.
func (s *stored) cluster() {
	names := slices.DeleteFunc([]string{"stopped", "given", "tensors", "rounds", "backups", "private", "tables", "halfway", "bundled", "uneven", "secure"}, func(name string) bool {
		return !exists(s.final(name)) // That version had no such jobs.
	})
	numerics := map[string]int{}
	for _, name := range names { // A running broker adds and removes files in its store.
		numerics[name] = numericsIn(s.t, s.path("broker"), name)
	}
	url := s.serve(s.path("broker"))
	s.reached("finished", s.model(url, "finished"), exactly)
	s.submitsAgain(url, "finished", "stopped", "tensors", "rounds", "backups", "private", "tables", "bundled", "uneven")

	for _, name := range names {
		args := []string{"resume", name, "--nats", url, "--timeout", patience.String()}
		if name == "given" { // which needs the parameters that it began with
			args = append(args, "--from", "start")
		}
		s.start("resume", "ps", args...).succeeds()
		s.finish(url, name, numerics[name])
	}
	s.namesCorrection(url, "tensors")
}

// namesCorrection checks that the status of a script's job names the step from which it has today's rule for unused
// tensors, if and only if the release had another.
func (s *stored) namesCorrection(url, name string) {
	var status watch.Status
	out := s.start("status", "ps", "status", name, "--json", "--nats", url).succeeds()
	closed(s.t, json.Unmarshal([]byte(out), &status))
	corrected := status.Numerics == job.CorrectedNumerics && status.NumericsFrom > 0
	if want := slices.Contains(wrongForUnused, s.release); corrected != want {
		s.t.Errorf("%s has numerics version %d from step %d; want a correction: %v", name, status.Numerics, status.NumericsFrom, want)
	}
}

// submitsAgain checks that the job files, with today's defaults, still describe those of the jobs that the release had.
func (s *stored) submitsAgain(url string, names ...string) {
	files, err := filepath.Abs(filepath.Join(released, "jobs"))
	closed(s.t, err)
	for _, name := range names {
		if exists(s.final(name)) {
			s.start("submit", "ps", "submit", filepath.Join(files, name+".yaml"), "--nats", url).succeeds()
		}
	}
}

// killed starts a cluster that was killed during a timed checkpoint. Its job continues without a command.
func (s *stored) killed() {
	store := s.path("killed/broker")
	numerics := numericsIn(s.t, store, "timed")
	s.finish(s.serveIn(store, s.path("killed")), "timed", numerics)
}

// backupFile resumes a job from the file that the release's backup command wrote, in an empty folder.
func (s *stored) backupFile(name string) {
	backup, err := os.ReadFile(s.path(name + ".tar"))
	closed(s.t, err)
	there, run := (&rig{t: s.t}).runFrom(filepath.Join(s.t.TempDir(), "run"), backup)
	run.says("job "+name+" at", patience)
	s.finish(there.url, name, exactly)
}

// finish trains a resumed job to its end, and compares the result with that of the old program.
func (s *stored) finish(url, name string, numerics int) {
	for _, w := range s.workers(url, name) {
		w.succeeds()
	}
	switch file := s.model(url, name); name {
	case "private":
		s.spentBudget(url, name)
	case "tables", "halfway", "secure":
		for _, tensor := range tensorNames(s.t, s.final(name)) { // The new file may have more tensors.
			if got, want := tensorOf(s.t, file, tensor), tensorOf(s.t, s.final(name), tensor); !bytes.Equal(got, want) {
				s.t.Errorf("%s: %s differs from the old program's: %d bytes, want %d", name, tensor, len(got), len(want))
			}
		}
	default:
		s.reached(name, file, numerics)
	}
}

// workers starts two workers, or the three sites of the secure sum.
func (s *stored) workers(url, job string) (all []*proc) {
	if job != "secure" {
		return []*proc{s.worker(url, job, "worker-1"), s.worker(url, job, "worker-2")}
	}
	for _, n := range []string{"0", "1", "2"} {
		all = append(all, s.start("s"+n, "worker", "run", "--nats", url, "--job", job, "--name", "s"+n, "--client", n,
			"--data", s.path("sites/client-"+n+".csv"), "--key", s.path("sites/s"+n+".key"), "--roster", s.path("sites/roster.txt")))
	}
	return all
}

// worker starts the job's own worker, or else the built-in one.
func (s *stored) worker(url, job, name string) *proc {
	program := cmp.Or(map[string]string{"halfway": "tables", "timed": "tensors"}[job], job)
	build := buildOwnWorker[program]
	if build == nil {
		return s.start(name, "worker", "run", "--nats", url, "--job", job, "--name", name)
	}
	if err := build(); err != nil {
		s.t.Fatal(err)
	}
	return start(s.t, name, program, url, job, name)
}

// spentBudget checks that the rounds of the old program stay charged. The noise of a private job cannot be repeated, so
// its parameters are not compared.
func (s *stored) spentBudget(url, name string) {
	var status watch.Status
	out := s.start("status", "ps", "status", name, "--json", "--nats", url).succeeds()
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	if p := status.Privacy; p == nil || p.Rounds != 40 || p.Epsilon < 3.9 || p.Epsilon > 4 {
		s.t.Errorf("%s: want 40 rounds and an epsilon of 4, got %+v", name, p)
	}
}

// tensorNames returns the names of the tensors in a safetensors file.
func tensorNames(t *testing.T, file string) []string {
	b, err := os.ReadFile(file)
	closed(t, err)
	var head map[string]any
	closed(t, json.Unmarshal(b[8:8+binary.LittleEndian.Uint64(b)], &head))
	delete(head, "__metadata__")
	return slices.Collect(maps.Keys(head))
}

func (s *stored) final(name string) string {
	return filepath.Join(s.dir, "final", name+".safetensors")
}

// exactly is in place of a numerics version where nothing is computed.
const exactly = -1

// reached compares a model with the one that the old program reached without a break.
func (s *stored) reached(name, file string, numerics int) {
	s.t.Helper()
	got, _, err := readSafetensors(file)
	want, _, werr := readSafetensors(s.final(name))
	if err = errors.Join(err, werr); err != nil {
		s.t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(released, "jobs", name+".yaml"))
	if err != nil {
		s.t.Fatal(err)
	}
	spec, err := jobfile.Parse(text)
	if err != nil {
		s.t.Fatal(err)
	}
	if numerics == exactly || numerics == spec.Numerics() {
		if !bytes.Equal(got, want) {
			s.t.Errorf("%s: other parameters than the old program's: %s", name, firstDifference(got, want))
		}
		return
	}
	if d := distance(s.t, spec, floats(got), floats(want)); !(d < 0.02) {
		s.t.Errorf("%s: with other arithmetic the results are %v apart", name, d)
	}
}

// distance is that between the accuracies of two models or, of one that only its workers know,
// the greatest one between their parameters.
func distance(t *testing.T, spec *job.Spec, a, b []float32) (most float64) {
	t.Helper()
	if spec.Model.Kind == "tensors" {
		for i := range a {
			most = max(most, math.Abs(float64(a[i]-b[i])))
		}
		return most
	}
	task, err := worker.NewTask(spec)
	if err != nil {
		t.Fatal(err)
	}
	_, x, errX := task.Evaluate(a)
	_, y, errY := task.Evaluate(b)
	if err := errors.Join(errX, errY); err != nil {
		t.Fatal(err)
	}
	t.Logf("accuracy %v, the old program's %v", x, y)
	return math.Abs(x - y)
}

func floats(b []byte) []float32 {
	x := make([]float32, len(b)/4)
	for i := range x {
		x[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
	}
	return x
}

// numericsIn is the version that a job's record in a store names. Records are stored as text.
func numericsIn(t *testing.T, dir, job string) (version int) {
	t.Helper()
	recorded := regexp.MustCompile(`"name":"` + job + `",(?:"\w+":[^,{]*,)*?"numerics":([0-9]+)`)
	err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if m := recorded.FindSubmatch(b); m != nil {
			if version, err = strconv.Atoi(string(m[1])); err == nil {
				err = filepath.SkipAll
			}
		}
		return err
	})
	if err != nil || version == 0 {
		t.Fatalf("no numerics version in %s: %v", dir, err)
	}
	return version
}

// buildOwnWorker has a function for each job with a worker of its own. It builds the worker in binDir, under the job's name.
var buildOwnWorker = map[string]func() error{"tensors": buildOnce("tensors"), "tables": buildOnce("tables"), "uneven": buildOnce("uneven")}

func buildOnce(name string) func() error {
	return sync.OnceValue(func() error {
		return goBuild(filepath.Join(binDir, name), false, "./internal/test/testdata/released/"+name)
	})
}

// unpack writes the files of a tar.gz below dir.
func unpack(t *testing.T, file, dir string) {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() // only read
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else if b, rerr := io.ReadAll(r); rerr == nil {
			err = os.WriteFile(path, b, 0o644)
		} else {
			err = rerr
		}
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
