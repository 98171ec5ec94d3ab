// Package rundir writes and reads the folder of a run: its job file, lock, summary, metrics and CSV files.
package rundir

import (
	"os"
	"path/filepath"
	"strings"

	"tributary/checkpoint"
	"tributary/internal/core/watch"
	"tributary/internal/server/metrics"
)

// These are the names of the files in a run folder.
const (
	JobFile     = "job.yaml"          // JobFile holds the job with all its fields.
	ModelFile   = "model.safetensors" // ModelFile holds the trained parameters.
	CurvesFile  = "curves.png"        // CurvesFile is the plot of the loss and of the main measure.
	SummaryFile = "summary.json"      // SummaryFile holds a [Summary], once the run has ended.
	MetricsFile = metrics.MetricsFile // MetricsFile has one JSON object per reported value. The coordinator writes it.
	LogFile     = "log.jsonl"         // LogFile is the log of `tributary up`.
	LockFile    = "lock"              // LockFile is locked by the process that is using the folder.
	PortFile    = "port"              // PortFile holds the port of the run's broker, so that `tributary web` can query the live job.
	BrokersFile = "brokers"           // BrokersFile holds the value of --nats for the cluster of `tributary run`.

	RoundsFile     = watch.RoundsFile   // RoundsFile has one JSON object per federated round.
	EventsFile     = watch.EventsFile   // EventsFile has one JSON object per event of the job.
	StudyFile      = "study.json"       // StudyFile holds what a study of a Python script records beyond its job.
	ExperimentFile = "experiment.json"  // ExperimentFile holds digests of the code and the initial parameters of a study.
	AdapterFile    = "adapter.json"     // AdapterFile holds the [job.PEFTAdapter] of a study.
	BestModelFile  = "best.safetensors" // BestModelFile holds the model that keep_best has chosen.
	SitesFile      = "sites.json"       // SitesFile lists the real sites of a study.
	StateFile      = "run.state"        // StateFile holds the state from which a simulation resumes.

	ResidualFile  = "residual.svg"  // ResidualFile plots how far the players of a game are from equilibrium.
	GraphFiles    = "graph"         // GraphFiles is the base name of the .csv and .png files of a causal graph.
	CurvatureFile = "curvature.svg" // CurvatureFile plots the sharpness of the loss.
	GoodputFile   = "goodput.svg"   // GoodputFile plots the useful share of the time of simulated learners.

	TrialsFile       = "trials.csv"   // TrialsFile lists the trials of a hyperparameter search.
	SettingsFile     = "settings.png" // SettingsFile plots the results of the trials against their settings.
	BestFile         = "best.yaml"    // BestFile is the job file of the best trial.
	BestSettingsFile = "best.json"    // BestSettingsFile takes its place if the search tunes a command.
)

// StoreOfUp returns the folder of the broker's store in a run of `tributary up`.
func StoreOfUp(dir string) string { return filepath.Join(dir, "broker") }

// StoreOfRun returns the folder of the broker's store in a run of `tributary run` without a list of machines.
func StoreOfRun(dir string) string { return filepath.Join(dir, "cluster", "broker") }

// Exists reports whether a file or folder exists at the given path.
func Exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// WritePort writes the port of the broker at url to the [PortFile] in dir.
func WritePort(dir, url string) error {
	return checkpoint.WriteFile(filepath.Join(dir, PortFile), []byte(url[strings.LastIndexByte(url, ':')+1:]+"\n"))
}

// WriteBrokers writes the addresses of a run's brokers to the [BrokersFile] in dir.
func WriteBrokers(dir, addresses string) error {
	return checkpoint.WriteFile(filepath.Join(dir, BrokersFile), []byte(addresses+"\n"))
}
