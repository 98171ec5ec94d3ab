package rundir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"tributary/internal/sim/federated"
	"tributary/job"
)

// ReportOutputs returns the tables and plots that accompany the model of a search or of a causal graph. Their names
// begin with prefix.
func ReportOutputs(prefix string, s *job.Spec) []Output {
	switch {
	case s.IsSearch():
		trials, best := Output{prefix + TrialsFile, kindTrials}, BestFile
		if s.Search.RunsCommand() {
			best = BestSettingsFile
		}
		return []Output{trials, {prefix + SettingsFile, KindPlot}, {prefix + best, beside("a best trial", trials)}}
	case !s.OwnWorkers() && s.Problem().Graph != nil:
		return []Output{{prefix + GraphFiles + ".csv", kindEdges}, {prefix + GraphFiles + ".png", KindPlot}}
	}
	return nil
}

// CheckComparison checks the files that summarise runs of the job s in the subfolders of dir. A new folder has dir "".
func (f OutputFlags) CheckComparison(dir string, s *job.Spec) error {
	if dir == "" {
		return nil
	}
	return f.CheckOutputs("--dir", InputsOf(s), Output{filepath.Join(dir, CurvesFile), KindPlot}, Output{filepath.Join(dir, SummaryFile), kindSummary})
}

// LauncherOutputs returns the files that the launcher of a cluster writes at the top of its folder.
func LauncherOutputs(dir string) []Output {
	in := func(name string) string { return filepath.Join(dir, name) }
	return []Output{{in(PortFile), kindPort}, {in(BrokersFile), kindBrokers}, {in(LogFile), kindLog}}
}

// runOutputs returns the files that a new run of the job s may write into dir, besides its [JobFile].
func runOutputs(dir string, s *job.Spec) []Output {
	in := func(name string) string { return filepath.Join(dir, name) }
	all := append(ReportOutputs(dir+string(filepath.Separator), s), Output{in(ModelFile), KindModel}, Output{in(SummaryFile), kindSummary})
	own := []string{MetricsFile, RoundsFile, EventsFile, federated.DecisionsFile, StateFile, federated.StatesFile}
	if s.CallsClients() {
		own = append(own, HooksFile, ExperimentFile, StudyFile, SitesFile, SiteStatusFile, AdapterFile, BestModelFile)
	} else {
		all = append(all, Output{in(CurvesFile), KindPlot}, Output{in(PortFile), kindPort}, Output{in(LogFile), kindLog},
			Output{in(CurvatureFile), KindChart}, Output{in(ResidualFile), KindChart}, Output{in(GoodputFile), KindChart})
	}
	if len(relativePaths(s)) > 0 {
		own = append(own, WorkdirFile)
	}
	for _, name := range own {
		all = append(all, Output{in(name), kindOfRun})
	}
	return all
}

// claimFolder checks the outputs of a new run in dir. With --overwrite it deletes the files that the run would extend
// or read, rather than replace.
func (f OutputFlags) claimFolder(dir string, s *job.Spec) error {
	outputs := runOutputs(dir, s)
	if err := f.CheckOutputs("--dir", InputsOf(s), outputs...); err != nil || !f.Overwrite {
		return err
	}
	for _, o := range outputs {
		if info, err := os.Stat(o.Path); err != nil || !info.Mode().IsRegular() || o.Kind.name != kindOfRun.name && o.Kind.name != kindLog.name {
			continue
		}
		if err := os.Remove(o.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
