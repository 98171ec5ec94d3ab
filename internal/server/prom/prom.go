// Package prom exports the state of a node and its jobs to Prometheus. It keeps no counters of its own: each scrape
// reads what the node already tracks.
package prom

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"tributary/internal/core/watch"
	"tributary/internal/server/metrics"
	"tributary/internal/server/node"
)

const (
	// keptAfter is how long a job's metrics are still exported after it has finished or stopped. A halted job
	// keeps them, so that its alert lasts until the job is resumed or deleted.
	keptAfter = 5 * time.Minute
	// scrapeTime is how long shards have to answer a scrape.
	scrapeTime = 2 * time.Second
	// ranksNamed is the number of ranks that get their own time series; the others share one.
	ranksNamed = 64
	// tablesNamed is the same for embedding tables.
	tablesNamed = 16
)

// Source provides the job states and traffic counters that the metrics are read from. *[node.Node] implements it.
// The source of a process with a broker also has the method CertificateExpiry() time.Time. The source of a launcher also
// has Machines() (absent int, neededByJob map[string]int).
type Source interface {
	Parts(context.Context) []node.Part
	Traffic() node.Traffic
}

// Handler returns an HTTP handler that serves the metrics of the node that source returns. source returns nil while the
// node is not up yet, and no metrics are served then.
func Handler(source func() Source) http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(&collector{source, time.Now})
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{})
}

type collector struct {
	source func() Source
	now    func() time.Time
}

// Describe sends the Prometheus descriptor of every metric to the channel.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, m := range All {
		to <- m.desc
	}
}

// Collect sends the current traffic counters, and the metrics of running, halted and recently ended jobs, to the channel.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	s := c.source()
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTime)
	defer cancel()
	t := s.Traffic()
	out := sink{to: to}
	out.put(received, float64(t.In))
	out.put(sent, float64(t.Out))
	out.put(savedReceived, float64(t.SavedIn))
	out.put(savedSent, float64(t.SavedOut))
	if t.Dropped != nil {
		out.put(dropped, float64(*t.Dropped))
	}
	if b, ok := s.(interface{ CertificateExpiry() time.Time }); ok && !b.CertificateExpiry().IsZero() {
		out.put(certificateDays, b.CertificateExpiry().Sub(c.now()).Hours()/24)
	}
	if l, ok := s.(interface{ Machines() (int, map[string]int) }); ok {
		out.machines(l.Machines())
	}
	for _, p := range s.Parts(ctx) {
		halted := p.Status != nil && p.Status.State == watch.Halted
		if halted || p.Ended.IsZero() || c.now().Sub(p.Ended) < keptAfter {
			out.job = p.Job
			out.part(&p)
		}
	}
}

// sink sends metric values to Prometheus, with the job's name as the first label of those that have labels.
type sink struct {
	to  chan<- prometheus.Metric
	job string
}

func (s *sink) put(m *Metric, x float64, labels ...string) {
	s.to <- prometheus.MustNewConstMetric(m.desc, m.value, x, s.labels(m, labels)...)
}

func (s *sink) times(m *Metric, t *metrics.Times) {
	within := map[float64]uint64{}
	for i, b := range metrics.Bounds {
		within[b] = t.Within[i]
	}
	s.to <- prometheus.MustNewConstHistogram(m.desc, t.N, t.Seconds, within, s.labels(m, nil)...)
}

func (s *sink) labels(m *Metric, more []string) []string {
	if len(m.Labels) == 0 {
		return nil
	}
	return append([]string{s.job}, more...)
}

func (s *sink) machines(absent int, needed map[string]int) {
	s.put(absentMachines, float64(absent))
	for job, n := range needed {
		s.job = job
		s.put(neededMachines, float64(n))
	}
}

func (s *sink) part(p *node.Part) {
	if len(p.Shards) > 0 {
		s.shards(p.Shards)
		s.streams(p.Shards)
		s.times(checkpointWrite, &p.Writes)
	}
	if p.Status == nil {
		return
	}
	s.status(p.Status)
	s.backups(p.Status)
	if p.Rounds.N > 0 {
		s.times(round, &p.Rounds)
		for i, n := range []uint64{p.Clients.Counted, p.Clients.Dropped, p.Clients.Refused} {
			s.put(roundClients, float64(n), Outcomes[i])
		}
	}
}

func (s *sink) status(j *watch.Status) {
	for _, x := range watch.States {
		if x != watch.Unknown { // only remote clients see that state
			s.put(state, one(j.State == x), x)
		}
	}
	s.put(step, float64(j.Step))
	s.put(steps, float64(j.Steps))
	s.put(checkpointStep, float64(j.Checkpoint))
	s.put(made, float64(j.Made))
	if j.Loss != 0 {
		s.put(loss, j.Loss)
	}
	if j.Accuracy != 0 {
		s.put(accuracy, j.Accuracy)
	}
	for _, v := range j.Measured() {
		s.put(measured, v.Value, v.Name)
	}
	for _, k := range watch.Kinds {
		seconds := 0.0
		if w := j.WaitingFor; w != nil && w.Kind == k {
			seconds = w.Seconds + j.Age
		}
		s.put(waiting, seconds, string(k))
	}
	s.put(workers, float64(j.Live()), "alive")
	lost := len(j.Workers) - j.Live()
	if j.Ended() {
		lost = 0 // they leave with the job
	}
	missing := 0
	if j.Vanished != nil {
		missing = len(j.Vanished.Names)
	}
	s.put(vanished, float64(missing))
	s.put(workers, float64(lost), "lost")
	s.put(unrecorded, one(j.Trouble != ""))
	s.put(rollbacks, float64(j.Rollbacks))
	s.put(moves, float64(j.RankMoves))
	if j.Embeddings != nil {
		s.embeddings(j.Embeddings)
	}
}

func (s *sink) embeddings(e *watch.Embeddings) {
	s.put(embeddingBytes, float64(e.Bytes))
	s.put(embeddingLimit, float64(e.Limit))
	s.put(embeddingUsed, e.Used)
	other := int64(0)
	for i, t := range e.Tables {
		if i < tablesNamed {
			s.put(embeddingRows, float64(t.Rows), t.Name)
		} else {
			other += t.Rows
		}
	}
	if len(e.Tables) > tablesNamed {
		s.put(embeddingRows, float64(other), "(other)")
	}
}

// shards exports the push counts summed over this node's shards, and each rank's straggler time. A late rank delays all
// shards at once, so its time is the maximum over the shards.
func (s *sink) shards(all []node.ShardStats) {
	var taken, known, refused, logs, previewed, confirmed uint64
	var late []float64
	for _, x := range all {
		taken += x.Taken
		known += x.Duplicates
		logs += x.DeltaBytes
		previewed += x.Previewed
		confirmed += x.Confirmed
		refused += x.Pushes - min(x.Pushes, x.Taken+x.Duplicates)
		late = append(late, make([]float64, max(0, len(x.Awaited)-len(late)))...)
		for rank, seconds := range x.Awaited {
			late[rank] = max(late[rank], seconds)
		}
	}
	s.put(pushes, float64(taken), "applied")
	s.put(pushes, float64(known), "duplicate")
	s.put(pushes, float64(refused), "refused")
	s.put(deltaBytes, float64(logs))
	s.put(previewedChunks, float64(previewed))
	s.put(confirmedChunks, float64(confirmed))
	other := 0.0
	for rank, seconds := range late {
		if rank < ranksNamed {
			s.put(awaited, seconds, strconv.Itoa(rank))
		} else {
			other += seconds
		}
	}
	if len(late) > ranksNamed {
		s.put(awaited, other, "other")
	}
}

func one(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
