// Package metrics forwards to package [tributary/cluster/node/metrics].
//
// Deprecated: Import tributary/cluster/node/metrics, which takes a plan and depends on no job package.
package metrics

import (
	"io"
	"log/slog"

	"tributary/cluster/node/metrics"
	"tributary/job/plan"
	"tributary/ledger"
)

// These types are in package [metrics].
type (
	Clients  = metrics.Clients
	Journal  = metrics.Journal
	Recorder = metrics.Recorder
	Times    = metrics.Times
)

// These constants are in package [metrics].
const MetricsFile, DecisionsFile = metrics.MetricsFile, metrics.DecisionsFile

// Bounds is a copy of [metrics.Bounds].
var Bounds = metrics.Bounds

// KeepEvery is the variable that [metrics.KeepEvery] points to in programs that import this package.
var KeepEvery = *metrics.KeepEvery

func init() { metrics.KeepEvery = &KeepEvery }

// New calls [metrics.New] with the pipeline's plan.
func New(pipe *plan.Pipeline, dir string, log *slog.Logger) *Recorder {
	return metrics.New(pipe.Plan(), dir, log)
}

// LastStep calls [metrics.LastStep].
func LastStep(dir string) uint64 { return metrics.LastStep(dir) }

// Merge calls [metrics.Merge].
func Merge(w io.Writer, files []string) error { return metrics.Merge(w, files) }

// ReadDecisions calls [metrics.ReadDecisions].
func ReadDecisions(dir string) ([]*ledger.Decision, error) { return metrics.ReadDecisions(dir) }

// ReadProgress calls [metrics.ReadProgress].
func ReadProgress(dir string) ledger.Progress { return metrics.ReadProgress(dir) }

// ReadRecord calls [metrics.ReadRecord].
func ReadRecord(dir string, first ledger.State) (*ledger.Record, error) {
	return metrics.ReadRecord(dir, first)
}

// WriteDecisions calls [metrics.WriteDecisions].
func WriteDecisions(dir string, ds []*ledger.Decision) error { return metrics.WriteDecisions(dir, ds) }
