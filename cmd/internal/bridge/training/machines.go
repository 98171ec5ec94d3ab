package training

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// MachinesVariable is the environment variable in which `tributary run --machines` passes [Machines] to its scripts.
const MachinesVariable = "TRIBUTARY_RUN_MACHINES"

// Machines describes a launch with `tributary run --machines`. The zero value stands for any other launch.
type Machines struct {
	Count     int `json:"count"`     // machines that train
	Processes int `json:"processes"` // scripts on this machine
	Bundle    int `json:"bundle"`    // ranks of this machine
	Batches   int `json:"batches"`   // ranks of each script, from --bundle
	Ranks     int `json:"ranks"`     // ranks of a new job whose script sets none
	Place
}

// Place describes one machine of a list. It is zero if --machines is a number.
type Place struct {
	// Prefix starts the names of this machine's workers. Ranks are assigned in the order of names.
	Prefix  string `json:"prefix,omitempty"`
	Servers int    `json:"servers,omitempty"` // the length of the list
	Absent  int    `json:"absent,omitempty"`  // the machines of the list without which the run has started
	Follows bool   `json:"follows,omitempty"` // Another machine leads at the start.
	Log     string `json:"log,omitempty"`     // the file for the logs of connections
	// ThirdCopy becomes [job.Record.ThirdCopy].
	ThirdCopy bool `json:"third_copy,omitempty"`
	// NATS is the value of TRIBUTARY_NATS that the launcher has set, and BrokersFile has the current one.
	NATS        string `json:"nats,omitempty"`
	BrokersFile string `json:"brokers_file,omitempty"`
}

// HasBrokers reports whether urls are the launcher's brokers. A script may name others.
func (p Place) HasBrokers(urls string) bool { return p.NATS != "" && urls == p.NATS }

// CurrentBrokers returns urls, unless they are the launcher's brokers and other machines have replaced those.
func (p Place) CurrentBrokers(urls string) string {
	if !p.HasBrokers(urls) {
		return urls
	}
	current, err := os.ReadFile(p.BrokersFile)
	if err != nil {
		return urls
	}
	return strings.TrimSpace(string(current))
}

// MachinesOfLauncher returns what the launcher of this process has put into [MachinesVariable].
func MachinesOfLauncher() (m Machines) {
	_ = json.Unmarshal([]byte(os.Getenv(MachinesVariable)), &m) // Other launchers do not set the variable.
	return m
}

// Variable returns the value of [MachinesVariable], which is empty for the zero value.
func (m Machines) Variable() string {
	if m.Count == 0 {
		return ""
	}
	text, _ := json.Marshal(m) // Numbers and strings always encode.
	return string(text)
}

// newRecord returns the record of a new job that a script has described.
func (m Machines) newRecord(described *job.Spec, q *Description, warn func(string)) *job.Record {
	plain := job.NewRecord(described, nil)
	rec, spec := plain, described
	if m.Count > 0 && !described.IsFederated() {
		spec = m.withDefaults(*described, q, warn)
	}
	if spec = q.withClipping(spec); spec != described {
		rec = job.NewRecord(spec, nil)
	}
	if rec = plan.WithNodeIntervals(rec, q.NamesField); rec == plain {
		return rec
	}
	// The defaults count like changes by a command, so a script that does not name them never differs from its job.
	own := *described
	own.Model = job.Model{}
	rec.Amendment.Described = &own
	return rec
}

// present returns the number of machines for whose workers a new job waits. Nothing that affects its result may depend on it.
func (m Machines) present() int { return max(1, m.Count-m.Absent) }

// withDefaults sets all defaults in which a new job of --machines differs from other jobs.
func (m Machines) withDefaults(s job.Spec, q *Description, warn func(string)) *job.Spec {
	if !q.names("timeouts", "step") {
		s.Timeouts.Step = job.Duration(stepTimeoutOfMachines)
	}
	if s.IsDecentralized() {
		s.Workers = m.present() * min(s.Workers, m.Processes)
		return &s
	}
	if q.AnyRanks && s.Ranks == 0 {
		s.Ranks = m.Ranks
	}
	s.Ranks = s.RankCount()
	s.Workers = min(s.Ranks, m.present()*min(s.Workers, m.Processes))
	if s.CanCheckpointAnyStep() && !q.namesCheckpoints() {
		s.Checkpoint.After = job.Duration(5 * time.Minute) // The default of 100 steps can be an hour's work.
	}
	if s.CanCheckpointWhileTraining() && !q.names("checkpoint") {
		s.Checkpoint.Extra = true // Every machine has a server, so every loss is a rollback.
	}
	if m.Bundle > 1 && !q.names("bundle") {
		if why := s.WhyNoBundle(m.Bundle); why == "" {
			s.Bundle = m.Bundle
		} else if m.Processes == 1 { // Otherwise [Session.handOver] says why, also when the job resumes.
			warn(fmt.Sprintf("job %q has no bundles, so each rank sends its own gradients: %s", s.Name, why))
		}
	}
	if s.HasBundles() { // The processes of a machine share one worker.
		s.Workers = min(m.present(), s.Ranks/s.Bundle)
	}
	if !q.names("chunk") && !q.names("chunks") && !s.HasTables() && !s.HasFragments() && s.Estimator() == nil {
		s.Chunks = max(s.Chunks, m.chunks(s.Model.Tensors, q))
	}
	return &s
}

// bundleParts returns the number of parts into which a new job cuts the bundle of a machine, so that the other machines
// can share it. Each part has equally many batches of every process. It prefers at most one part for each survivor.
func (m Machines) bundleParts() int {
	survivors := m.Count - 1
	if survivors < 2 || m.Bundle <= survivors || m.Batches < 2 || m.Bundle%m.Batches != 0 {
		return 1
	}
	parts := 1
	for n := 2; n <= m.Batches && n < m.Bundle && (n <= survivors || parts == 1); n++ {
		if m.Batches%n == 0 {
			parts = n
		}
	}
	return parts
}

// roundsAggregate reports whether a new job gets round_aggregate. That changes its bits, so it must depend neither on
// the replicas nor on the memory. Two machines without bundles get no replicas, and keep the bits of float32.
func (m Machines) roundsAggregate(rec *job.Record) bool {
	if len(rec.BFloat16) == 0 || !rec.Spec.CanRoundAggregate() {
		return false
	}
	return m.Count > 2 || m.Count == 2 && rec.Spec.HasBundles()
}

// warnOfUntimedCheckpoints warns if a new job lacks the checkpoint after five minutes that other jobs of --machines get.
func (m Machines) warnOfUntimedCheckpoints(s *job.Spec, q *Description, warn func(string)) {
	if m.Count == 0 || s.Kind().HasRounds() || s.CanCheckpointAnyStep() || q.namesCheckpoints() {
		return
	}
	unit := "steps"
	if s.HasFragments() {
		unit = "rounds"
	}
	warn(fmt.Sprintf(`job %q takes a checkpoint every %d %s but none after five minutes, which would change results with topk, sign `+
		`or DiLoCo; if they take much longer, choose fewer with settings={"checkpoint": {"every": N}}`, s.Name, s.Checkpoint.Every, unit))
}

// chunks returns the number of chunks with which links are busy in both directions: a step's download lags behind its
// upload by about one chunk of each server. Small models get fewer, because each message has a fixed cost.
func (m Machines) chunks(tensors []layout.Tensor, q *Description) int {
	const perMachine, leastBytes = 64, 64 << 10
	l, err := layout.New(tensors, 0)
	if err != nil || m.Count == 1 {
		return 0 // Compiling the job reports the error.
	}
	narrow, shortest := 0, leastBytes/4
	for _, i := range q.bfloat16In(tensors) {
		narrow += l.Tensors[i].Len
	}
	if 2*narrow > l.P {
		shortest = leastBytes / 2
	}
	return min(perMachine*m.Count, (l.P+shortest-1)/shortest, ledger.MaxShards)
}
