package results

import (
	"encoding/json"
	"os"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/rundir"
	"tributary/cmd/internal/local/trials"
	"tributary/internal/base/arguments"
	"tributary/internal/base/shell"
	"tributary/internal/builtin/search"
	"tributary/job"
)

// saveBestCommand saves the best trial's settings for a tuned command, and prints a command line that trains with them.
// That line omits the trials' step limit, unless the command has the placeholder {steps}.
func saveBestCommand(prefix string, s *job.Spec, best *search.Row, say func(string, ...any)) error {
	x := s.Search
	settings := map[string]any{}
	for i := range x.Over {
		text := x.Over[i].Text(best.Settings[i])
		if settings[x.Over[i].Field] = text; json.Valid([]byte(text)) {
			settings[x.Over[i].Field] = json.RawMessage(text)
		}
	}
	text, err := json.MarshalIndent(settings, "", "  ")
	if err != nil {
		return err
	}
	if !strings.Contains(strings.Join(x.Command, " "), "{steps}") {
		x.Steps = 0
	}
	trial := search.Trial{Config: &x, Number: best.Number, Seed: x.Seed(s.Seed, best.Number), Settings: best.Settings}
	say("best           trial %d: %s, in %s", best.Number, settingsText(&x, best), prefix+rundir.BestSettingsFile)
	direction := "lower"
	if _, sign := search.Shown(x.Minimise); sign < 0 {
		direction = "higher"
	}
	say("reported       %s; %s is better", measuredText(&x, best), direction)
	if arguments.IsWhole(x.Command) {
		say("train it with  %s", shell.Join(trial.Arguments(x.Command)))
	}
	return checkpoint.WriteFile(prefix+rundir.BestSettingsFile, append(text, '\n'))
}

// sayUnusedSettings warns if all trials ended alike, which suggests that the command ignores or rejects its settings.
func sayUnusedSettings(x *search.Config, rows []search.Row, say func(string, ...any)) {
	if slices.ContainsFunc(rows, func(r search.Row) bool {
		return r.Fault != rows[0].Fault || r.Measured[x.Minimise] != rows[0].Measured[x.Minimise]
	}) {
		return
	}
	if rows[0].Fault == search.Fine && search.Distinct(rows) > 1 {
		say("warning: all trials have the same result: check that the command reads its settings")
	}
	for _, o := range x.Over {
		if rows[0].Fault == search.Broken && slices.ContainsFunc(o.Values, func(v search.Value) bool { return strings.EqualFold(string(v), "true") }) {
			say("warning: if --%s takes no value, search it with --over %[1]s=flag", o.Field)
		}
	}
}

// sayFailedOutput prints the last line that the first failed trial of a command wrote, if its output is on this machine.
func sayFailedOutput(prefix string, rows []search.Row, say func(string, ...any)) {
	for i := range rows {
		if rows[i].Fault == search.Fine {
			continue
		}
		file := trials.LogFile(prefix+trials.Folder, rows[i].Number)
		f, err := os.Open(file)
		if err != nil {
			say("output         trials/NUMBER.log, in the folder of the worker that ran the trial")
			return
		}
		defer f.Close()
		tail := make([]byte, 400)
		info, err := f.Stat()
		if err != nil {
			return
		}
		n, _ := f.ReadAt(tail, max(0, info.Size()-int64(len(tail)))) // A file shorter than tail gives io.EOF.
		text := strings.TrimSpace(string(tail[:n]))
		say("output         %s ends with %q", file, text[strings.LastIndexAny(text, "\r\n")+1:])
		return
	}
}
