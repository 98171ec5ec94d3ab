package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"tributary/internal/core/watch"
	"tributary/job"
)

// Cluster gives access to the status of running jobs. Its methods are safe for concurrent use, and return within a few
// seconds.
type Cluster interface {
	// Records lists the jobs. With an error, which may be [ErrNoBroker], it returns those that it has listed before.
	Records(ctx context.Context) ([]*job.Record, error)
	// Look returns a job's status, even if the job does not answer. If the cursor since is not nil, Look also returns
	// the curve points and events added after that cursor, or nil if they are unknown.
	Look(ctx context.Context, job string, since *watch.Mark) (watch.Status, *watch.News)
	// Verdict returns the verdict of a status from Look, with a command that works for this cluster.
	Verdict(s *watch.Status) watch.Verdict
	// Processes lists the brokers and servers, or returns nil if they are unknown. The caller fills in [Process.Holds].
	Processes(ctx context.Context) []Process
}

// ErrNoBroker means that the connection to the cluster's broker is down.
var ErrNoBroker = errors.New("no connection to the broker")

// unreadable explains an error of [Cluster.Records].
func unreadable(err error) watch.Verdict {
	if errors.Is(err, ErrNoBroker) {
		return watch.Verdict{Level: watch.Stuck, Text: "The broker does not answer",
			Hint: "This page's server has lost its connection to it, and keeps trying. If the broker is down, start it again with its --dir."}
	}
	return watch.Verdict{Level: watch.Stuck, Text: "The list of jobs cannot be read from the brokers' store",
		Hint: "The store needs a majority of the brokers. For the exact error, list the jobs in a terminal."}
}

// Process is a broker or server of the cluster.
type Process struct {
	Name    string  `json:"name"`
	Role    string  `json:"role"`
	Address string  `json:"address,omitempty"`
	State   string  `json:"state"`             // alive, left, dead, silent or unknown
	Seconds float64 `json:"seconds,omitempty"` // how long it has been in this state, if known
	Remark  string  `json:"remark,omitempty"`  // whether a server is unfit or leaving
	Holds   []held  `json:"holds"`
}

// held describes the parts of a job that one server runs.
type held struct {
	Job         string `json:"job"`
	Run         string `json:"run"` // the ID of the job's page
	Shards      []int  `json:"shards"`
	Backups     []int  `json:"backups,omitempty"`
	Coordinates bool   `json:"coordinates"`
}

// clusterMessage is the update that is sent to the cluster's web page.
type clusterMessage struct {
	Say   watch.Verdict `json:"say"`
	Nodes []Process     `json:"nodes"`
	Jobs  []jobView     `json:"jobs"`
}

type jobView struct {
	Run    string        `json:"run"`
	Say    watch.Verdict `json:"say"`
	Status watch.Status  `json:"status"`
}

// maxJobs limits the number of a cluster's jobs whose status is queried.
const maxJobs = 200

// ask queries the status of all jobs of a cluster concurrently.
func ask(ctx context.Context, c Cluster) ([]watch.Status, error) {
	recs, err := c.Records(ctx)
	recs = recs[:min(len(recs), maxJobs)]
	all := make([]watch.Status, len(recs))
	var wg sync.WaitGroup
	for i, r := range recs {
		wg.Go(func() { all[i], _ = c.Look(ctx, r.Name, nil) })
	}
	wg.Wait()
	return all, err
}

func (s *Server) lookAtCluster(ctx context.Context) *clusterMessage {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	var processes []Process
	var wg sync.WaitGroup
	wg.Go(func() { processes = s.Cluster.Processes(ctx) })
	all, err := ask(ctx, s.Cluster)
	wg.Wait()
	m := &clusterMessage{Nodes: holding(processes, all), Jobs: []jobView{}}
	for i := range all {
		x := &all[i]
		v := jobView{Run: s.idOf(x), Say: s.Cluster.Verdict(x), Status: *x}
		v.Status.Shards = nil // Omit the shards from the message, because Status.Nodes lists them too.
		m.Jobs = append(m.Jobs, v)
	}
	for i := range m.Nodes {
		for j := range m.Nodes[i].Holds {
			h := &m.Nodes[i].Holds[j]
			h.Run = m.Jobs[slices.IndexFunc(m.Jobs, func(v jobView) bool { return v.Status.Job == h.Job })].Run
		}
	}
	m.Say = sum(m, err)
	return m
}

// holding returns a sorted copy of processes with each server's Holds filled in from the given job statuses. A server
// that appears in a status but not in processes is added, with an unknown state.
func holding(processes []Process, all []watch.Status) []Process {
	processes = slices.Clone(processes)
	for _, s := range all {
		for _, n := range s.Nodes {
			i := slices.IndexFunc(processes, func(p Process) bool { return p.Name == n.Name })
			if i < 0 {
				i = len(processes)
				processes = append(processes, Process{Name: n.Name, Role: "server", State: "unknown"})
			}
			processes[i].Holds = append(processes[i].Holds, held{Job: s.Job, Shards: n.Shards, Backups: n.Backups, Coordinates: n.Coordinates})
		}
	}
	for i := range processes {
		if processes[i].Holds == nil {
			processes[i].Holds = []held{}
		}
	}
	slices.SortStableFunc(processes, func(a, b Process) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
	})
	return processes
}

// sum returns the state of the cluster in one sentence.
func sum(m *clusterMessage, err error) watch.Verdict {
	if err != nil {
		return unreadable(err)
	}
	var away []string
	alive := 0
	for _, n := range m.Nodes {
		if n.State == "dead" || n.State == "silent" {
			away = append(away, n.Name)
		} else if n.State == "alive" {
			alive++
		}
	}
	if len(away) > 0 {
		return watch.Verdict{Level: watch.Stuck, Text: "No heartbeat: " + watch.List(away), Hint: "Start it again with its own --name and --dir, on any machine."}
	}
	running := 0
	for i := range m.Jobs {
		if x := &m.Jobs[i]; x.Say.Level != watch.Fine {
			return watch.Verdict{Level: x.Say.Level, Text: x.Status.Job + ": " + x.Say.Text, Hint: x.Say.Hint, Command: x.Say.Command}
		} else if !x.Status.Ended() {
			running++
		}
	}
	some := "All"
	if alive < len(m.Nodes) {
		some = fmt.Sprint(alive, " of")
	}
	return watch.Verdict{Level: watch.Fine, Text: fmt.Sprintf("%s %d processes answer; %d of %d jobs running", some, len(m.Nodes), running, len(m.Jobs))}
}
