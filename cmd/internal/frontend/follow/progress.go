package follow

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// Progress prints a job's progress: as one redrawn line on a terminal, and as separate lines otherwise.
type Progress struct {
	out      io.Writer
	fancy    bool
	drawn    bool // A progress line is on the screen, and the next one replaces it.
	lastLine time.Time
	lastStep uint64
	waits    string
	waited   time.Time
	trouble  string // the latest warning about a job that is still training
	troubled time.Time
	Unit     string    // the word for the job's steps, such as "step" or "round"
	search   *job.Spec // nil unless the job is a hyperparameter search
	game     bool      // Several players train against each other, so there is no single loss to show.
	backups  backupLog
}

// lineEvery is the interval between plain progress lines while the job advances. A line is also printed when the job
// starts to wait.
const lineEvery = 2 * time.Second

// NewProgress returns a Progress that writes to standard output. If plain is true, it prints separate lines even on a
// terminal.
func NewProgress(plain bool) *Progress {
	return &Progress{out: cli.Out, Unit: "step", fancy: !plain && term.IsTerminal(int(os.Stdout.Fd()))}
}

// SetJob adapts the display to the job: it counts trials for a search, and hides the loss for a multi-player game.
func (p *Progress) SetJob(s *job.Spec) {
	if p.game = s.Problem().Game; s.IsSearch() {
		p.search, p.Unit = s, jobflags.StepUnit(s)
	}
}

// Printf clears the progress line and prints a formatted message on its own line.
func (p *Progress) Printf(format string, args ...any) {
	p.clear()
	fmt.Fprintf(p.out, format+"\n", args...)
}

// Wait prints text, which says what the command is waiting for, unless it equals the previous such text.
func (p *Progress) Wait(text string) {
	if text != p.waits {
		p.waits = text
		p.Printf("%s", text)
	}
}

// Status updates the display from s and reports any problem of the job. Separate lines are rate-limited.
func (p *Progress) Status(s *watch.Status) {
	s = p.counted(s)
	for _, line := range p.backups.lines(s) {
		p.Printf("%s", line)
	}
	p.verdict(s)
	if s.Timeline == 0 {
		return
	}
	if p.fancy {
		p.draw(s)
		return
	}
	if s.Step != p.lastStep && time.Since(p.lastLine) >= lineEvery {
		p.line(s)
	}
}

// lateAgain is the minimum time before the same warning about a running job is printed again. Without it, a worker that
// is slow in every step would flood the output.
const lateAgain = time.Minute

// verdict prints, without repeating itself, what the job is waiting for or what else is wrong.
func (p *Progress) verdict(s *watch.Status) {
	switch v := s.Verdict(); {
	case p.search != nil && trying(s):
	case v.Level == watch.Stuck && s.WaitingFor != nil:
		// Limit the rate of lines about checkpoint progress, because their byte count changes with every status.
		if !s.WaitingFor.Progressing() || time.Since(p.waited) >= lineEvery {
			p.waited = time.Now()
			p.Wait("waiting for " + s.WaitingFor.String())
		}
	case v.Level == watch.Late && !aboutBackups(s, v) && (v.Text != p.trouble || time.Since(p.troubled) > lateAgain):
		p.trouble, p.troubled = v.Text, time.Now()
		p.Printf("%s", v.Text)
	case s.WaitingFor == nil:
		p.waits = ""
	}
}

// trying reports whether a search is waiting for a live worker to finish its trial.
func trying(s *watch.Status) bool {
	w := s.WaitingFor
	return s.Timeline > 0 && w != nil && w.Kind == watch.ForWorker && slices.ContainsFunc(s.Workers, func(x watch.Worker) bool {
		return x.Alive && slices.Contains(w.Names, x.Name)
	})
}

// counted returns the status to display. For a search, it counts trials instead of steps.
func (p *Progress) counted(s *watch.Status) *watch.Status {
	if p.search == nil {
		return s
	}
	c, each := *s, uint64(cmp.Or(p.search.Closing.Quorum, p.search.Search.Parallel))
	c.Steps = uint64(p.search.Search.Trials)
	c.Step, c.StepsPerSec = min(s.Step*each, c.Steps), s.StepsPerSec*float64(each)
	return &c
}

func (p *Progress) line(s *watch.Status) {
	p.lastLine, p.lastStep = time.Now(), s.Step
	fmt.Fprintf(p.out, "%s %d/%d  %s\n", p.Unit, s.Step, s.Steps, strings.Join(p.figures(s), "  "))
}

// figures returns the job's formatted metrics, the most important first.
func (p *Progress) figures(s *watch.Status) []string {
	if p.search != nil {
		best := "no result yet"
		if all := s.Measured(); len(all) > 0 {
			best = "best " + measure.List(all[:1])
		}
		return appendRate([]string{best}, s.StepsPerSec, "trials")
	}
	loss, judged := FormatMeasures(s)
	all := appendRate([]string{loss, judged}, s.StepsPerSec, p.Unit+"s")
	if p.game {
		all = all[1:]
	}
	return appendRate(all, s.MBPerSec, "MB")
}

// appendRate appends a rate to the figures, unless it has not been measured.
func appendRate(figures []string, perSecond float64, unit string) []string {
	if perSecond == 0 {
		return figures
	}
	return append(figures, fmt.Sprintf("%.1f %s/s", perSecond, unit))
}

// FormatMeasures formats the job's latest loss and main evaluation metric, with placeholders for unknown values.
func FormatMeasures(s *watch.Status) (loss, judged string) {
	loss, judged = "loss not known yet", "not evaluated yet"
	if s.Loss != 0 {
		loss = "loss " + measure.Number(s.Loss)
	} else if s.Privacy != nil { // A job with differential privacy records no loss, so show its epsilon.
		loss = fmt.Sprintf("epsilon %.3f", s.Privacy.Epsilon)
	}
	if all := s.Measured(); len(all) > 0 {
		judged = measure.List(all[:1])
	}
	return loss, judged
}

// wipe is the terminal sequence that returns to the start of the line and clears it.
const wipe = "\r\x1b[K"

// draw replaces the progress line with one that fits the terminal's current width.
func (p *Progress) draw(s *watch.Status) {
	width, _, err := term.GetSize(int(os.Stdout.Fd()))
	if err != nil || width <= 0 {
		width = 80
	}
	figures := p.figures(s)
	if s.StepsPerSec > 0 && s.Steps > s.Step {
		figures = append(figures, watch.Span(float64(s.Steps-s.Step)/s.StepsPerSec)+" left")
	}
	// The last column stays empty, because some terminals wrap after it.
	_, err = fmt.Fprint(p.out, wipe+fit(width-1, float64(s.Step)/float64(max(s.Steps, 1)), fmt.Sprintf("%s %d/%d", p.Unit, s.Step, s.Steps), figures))
	p.drawn = err == nil
	if err != nil {
		p.fancy = false // The terminal was closed.
	}
}

const (
	leastBar = 8
	mostBar  = 24
)

// fit returns a progress line of at most width columns: the label (first), a bar filled to the fraction done, and as
// many of the figures as fit.
func fit(width int, done float64, first string, figures []string) string {
	for n := len(figures); n >= 0; n-- {
		rest := ""
		if n > 0 {
			rest = "  " + strings.Join(figures[:n], "  ")
		}
		room := width - utf8.RuneCountInString(first+rest) - 1
		if room >= leastBar || n == 0 && room >= 1 {
			bar := min(room, mostBar)
			full := int(done * float64(bar))
			return first + " " + strings.Repeat("█", full) + strings.Repeat("░", bar-full) + rest
		}
	}
	return string([]rune(first)[:max(0, min(width, utf8.RuneCountInString(first)))])
}

func (p *Progress) clear() {
	if p.drawn {
		fmt.Fprint(p.out, wipe)
		p.drawn = false
	}
}

// Done prints the final progress line of a job that has ended with status s.
func (p *Progress) Done(s *watch.Status) {
	p.clear()
	p.line(p.counted(s))
	if s.Skipped > 0 {
		fmt.Fprintln(p.out, "warning:", protocol.SkippedWarning(s.Skipped))
	}
	if x := s.Participation; x != nil && (x.Sites > 0 || x.Failed+x.Rejected > 0) {
		fmt.Fprintln(p.out, x)
	}
}
