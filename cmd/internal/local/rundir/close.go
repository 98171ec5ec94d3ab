package rundir

import (
	"os"
	"path/filepath"
	"slices"

	"tributary/internal/base/private"
	"tributary/internal/sim/federated"
)

// runEntries has patterns for the names at the top of a run's folder.
var runEntries = []string{
	JobFile, ModelFile, CurvesFile, SummaryFile, MetricsFile, LogFile, LockFile, PortFile, BrokersFile, WorkdirFile,
	RoundsFile, EventsFile, StudyFile, ExperimentFile, SitesFile, SiteStatusFile, HooksFile, StateFile,
	federated.DecisionsFile, federated.StatesFile, ResidualFile, GraphFiles + ".*", CurvatureFile, GoodputFile,
	TrialsFile, SettingsFile, BestFile, BestSettingsFile,
	"broker", "cluster", "keys", "ps-[0-9]*", "worker-[0-9]*.log", "trials", "clients", "server", "generators",
}

// closeRun makes the folder of a run private, which release 0.10.0 left open to all users. A folder that also has other
// files may be a project or a home folder, and stays as it is.
func closeRun(dir string) {
	entries, err := os.ReadDir(dir)
	isForeign := func(e os.DirEntry) bool {
		return !slices.ContainsFunc(runEntries, func(pattern string) bool {
			matches, _ := filepath.Match(pattern, e.Name()) // The patterns are valid.
			return matches
		})
	}
	if err == nil && !slices.ContainsFunc(entries, isForeign) {
		private.Close(dir)
	}
}
