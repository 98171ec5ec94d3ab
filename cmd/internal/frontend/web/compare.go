package web

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"tributary/internal/core/watch"
	"tributary/measure"
)

// comparison holds the two charts of the page that compares runs and groups.
type comparison struct {
	Metrics []measure.Measure `json:"metrics"` // all that the runs have, the main metric first
	Metric  string            `json:"metric"`  // the name of the one in Chosen
	// Loss and Chosen hold a curve for each ID of a run or group. It is empty if they lack the metric.
	Loss    map[string]meanCurve `json:"loss"`
	Chosen  map[string]meanCurve `json:"chosen"`
	Reading float64              `json:"reading"` // the fraction of the runs' files that has been read
}

// meanCurve has the mean, the lowest and the highest value of one or more runs in each interval of Width steps.
type meanCurve struct {
	Width     uint64          `json:"width"`
	Stretches []watch.Stretch `json:"stretches"`
	Last      *float64        `json:"last,omitempty"` // the mean of the last values of the runs that reach the last interval
}

// runCurves holds the metrics of one run, and the curves of some of them.
type runCurves struct {
	metrics []measure.Measure // Those of the metrics file have only a name.
	curves  map[string]watch.Patch
	read    float64 // the fraction of the run's files that has been read
}

// compareFor is how long one request starts to read the files of further runs. The page asks again for the rest.
const compareFor = 2 * time.Second

// serveCurves serves the comparison of the runs and groups whose IDs the parameters "show" name.
func (s *Server) serveCurves(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	ids := q["show"]
	answer(w, s.compare(r.Context(), ids[:min(len(ids), maxCompared)], q.Get("metric")))
}

// compare returns the curves of the loss and of one more metric. If no run has that metric, it takes the main one.
func (s *Server) compare(ctx context.Context, ids []string, metric string) comparison {
	runs := slices.DeleteFunc(slices.Clone(s.list(ctx)), func(r row) bool {
		return !slices.Contains(ids, r.ID) && (r.Group == "" || !slices.Contains(ids, r.Group))
	})
	snapshots := s.openRuns(ctx, runs)
	c := comparison{Metrics: offeredMetrics(runs, snapshots), Loss: map[string]meanCurve{}, Chosen: map[string]meanCurve{}, Reading: 1}
	if slices.ContainsFunc(c.Metrics, func(m measure.Measure) bool { return m.Name == metric }) {
		c.Metric = metric
	} else if len(c.Metrics) > 0 {
		c.Metric = c.Metrics[0].Name
	}
	members, read := map[string][]runCurves{}, 0.0
	for i, r := range runs {
		curves := snapshots[i](func(name string) bool { return name == trainingLoss.Name || name == c.Metric })
		members[r.ID] = []runCurves{curves}
		if r.Group != "" {
			members[r.Group] = append(members[r.Group], curves)
		}
		read += curves.read
	}
	for _, id := range ids {
		c.Loss[id] = meanOf(members[id], trainingLoss.Name)
		c.Chosen[id] = meanOf(members[id], c.Metric)
	}
	if len(runs) > 0 {
		c.Reading = read / float64(len(runs))
	}
	return c
}

// snapshot returns the metrics of a run, and the curves of those that are wanted.
type snapshot func(wanted func(name string) bool) runCurves

// openRuns refreshes the curves of runs from their files or from the cluster.
func (s *Server) openRuns(ctx context.Context, runs []row) []snapshot {
	snapshots, deadline := make([]snapshot, len(runs)), time.Now().Add(compareFor)
	inParallel(len(runs), func(i int) {
		f := runs[i].folder
		if f == nil {
			curves := s.clusterCurves(ctx, runs[i].ID)
			snapshots[i] = func(func(string) bool) runCurves { return curves }
			return
		}
		traces := s.traces.of(f)
		if ctx.Err() == nil && time.Now().Before(deadline) {
			traces.update(f)
		}
		snapshots[i] = traces.snapshot
	})
	return snapshots
}

// clusterCurves fetches all curves of a cluster's job that has no folder here.
func (s *Server) clusterCurves(ctx context.Context, id string) runCurves {
	ctx, cancel := context.WithTimeout(ctx, compareFor)
	defer cancel()
	c := runCurves{curves: map[string]watch.Patch{}, read: 1}
	if _, news := s.Cluster.Look(ctx, strings.TrimPrefix(id, jobID("")), &watch.Mark{}); news != nil {
		for _, patch := range news.Patches {
			c.metrics = append(c.metrics, measure.Measure{Name: patch.Curve})
			c.curves[patch.Curve] = patch
		}
	}
	return c
}

// offeredMetrics lists the metrics that some run has a curve of: the results of evaluations, and then the others.
func offeredMetrics(runs []row, snapshots []snapshot) []measure.Measure {
	var described, found []measure.Measure
	for i, r := range runs {
		for _, v := range slices.Concat(r.Measures, r.Latest) {
			described = append(described, v.Measure)
		}
		described = append(described, r.settings.measures...)
		found = append(found, snapshots[i](func(string) bool { return false }).metrics...)
	}
	pending := map[string]bool{}
	for _, m := range found {
		pending[m.Name] = true
	}
	offered := []measure.Measure{}
	for _, m := range slices.Concat(described, found) {
		if pending[m.Name] {
			offered = append(offered, withTitle(m))
			delete(pending, m.Name)
		}
	}
	last := map[string]int{"steps_per_second": 1, trainingLoss.Name: 2} // The first chart has the loss already.
	slices.SortStableFunc(offered, func(a, b measure.Measure) int { return last[a.Name] - last[b.Name] })
	return offered
}

// withTitle describes a metric of which only the name may be known.
func withTitle(m measure.Measure) measure.Measure {
	switch reported, ok := watch.ClientMeasure(m.Name); {
	case m.Title != "":
	case ok:
		return reported
	case m.Name == trainingLoss.Name:
		return trainingLoss
	case m.Name == "steps_per_second":
		m.Title = "steps per second"
	default:
		m.Title = m.Name
	}
	return m
}

// meanOf joins the runs' curves of one metric. Each run counts only at the steps that it has.
func meanOf(runs []runCurves, name string) meanCurve {
	c := meanCurve{Width: 1, Stretches: []watch.Stretch{}}
	for _, r := range runs {
		c.Width = max(c.Width, r.curves[name].Width) // All widths are powers of two.
	}
	joined := map[uint64]*watch.Stretch{}
	for _, r := range runs {
		for _, s := range r.curves[name].Stretches {
			from := s.From - s.From%c.Width
			j := joined[from]
			if j == nil {
				j = &watch.Stretch{From: from, Min: s.Min, Max: s.Max}
				joined[from] = j
			}
			j.N += s.N
			share := float64(s.N) / float64(j.N)
			j.Min, j.Max = min(j.Min, s.Min), max(j.Max, s.Max)
			j.Mean = j.Mean*(1-share) + s.Mean*share
			j.T = j.T*(1-share) + s.T*share
		}
	}
	for _, from := range slices.Sorted(maps.Keys(joined)) {
		s := *joined[from]
		if n := len(c.Stretches); n > 0 { // The mean time would fall where a slow run ends.
			s.T = max(s.T, c.Stretches[n-1].T)
		}
		c.Stretches = append(c.Stretches, s)
	}
	sum, n := 0.0, 0.0
	for _, r := range runs {
		if p := r.curves[name]; p.Last != nil && len(p.Stretches) > 0 && p.Stretches[len(p.Stretches)-1].From >= c.Stretches[len(c.Stretches)-1].From {
			sum, n = sum+*p.Last, n+1
			c.Last = new(sum / n)
		}
	}
	return c
}
