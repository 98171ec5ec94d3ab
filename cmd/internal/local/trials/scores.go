package trials

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"tributary/internal/builtin/search"
)

// reportPrefix begins the lines that tributary.report prints.
const reportPrefix = "tributary.report:"

// maxLine is the length beyond which the rest of a line is not searched for measures.
const maxLine = 1 << 16

// These are the parts of the regular expression that matches a measure's name and value in a line of output.
const (
	joint   = `(?:[_/.@-]| +\(?|['"\]]?: *\{?['"]?|\] )` // separates the words of a name, as _ in val_loss
	assign  = `(?:['")]?\s*[=:│|]\s*['"]?|\s+)`
	wrapper = `(?:tensor\(|np\.float\d+\()?`
	number  = `[-+]?(?:(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|nan\b|inf(?:inity)?\b)`
	grouped = `[-+]?[1-9]\d{0,2}(?:,\d{3})+\b(?:\.\d+)?` // such as 1,320.25
)

var (
	terminalCode = regexp.MustCompile(`\x1b(?:\[[0-?]*[ -/]*[@-~]|[()][0-9A-B])`)
	word         = regexp.MustCompile(`[\pL\d]+`)
	// secondNumber matches the text after a value if another number follows. The value is then ambiguous: it has a
	// decimal comma, or is one of several in a list or in a table's row.
	secondNumber = regexp.MustCompile(`^(?:[,.]|\s*│\s*-?)\d|^(?:\s{4,}` + number + `)+\s*$`)
)

// heldOutLosses are the usual names of a loss on data that training has not seen, in the order of preference.
var heldOutLosses = []string{"val_loss", "valid_loss", "validation_loss", "eval_loss", "evaluation_loss", "dev_loss", "test_loss"}

// scores finds the measures of a trial in its output, in forms such as `loss=0.25`, `val loss: 0.25`, `"loss": 0.25`
// and `│ loss │ 0.25 │`. The last value of a measure counts, but a line of tributary.report wins over other lines.
type scores struct {
	config  *search.Config
	columns []column // the measure to optimize, then the other measures, and last the fallback name "score"
	heldOut []column // the losses of [heldOutLosses], if the user has named no goal
	line    []byte   // the incomplete last line
	last    string   // the last line that is not empty
}

// column collects the values of one measure.
type column struct {
	name    string // a measure to maximize is negated and has a leading minus sign, as in "-accuracy"
	word    string // the name's first word in lower case; lines without it are not matched against pattern
	pattern *regexp.Regexp
	reading
	names []string // longer names seen in the output that end in this name, such as val_loss for loss
}

// reading is one value of a measure that was found in a trial's output.
type reading struct {
	source    source
	value     float64
	qualifier string // the word before the measure's name, with its separator, such as "val_"
	name      string // the full name with its qualifier, as a user would pass it to --minimise
	line      string
	doubt     string // if the value is ambiguous, the explanation for the user
}

// source says in which form a value was printed; a higher source is more reliable. A measure's value is replaced by a
// later value only if the later value's source is at least as high.
type source int

const (
	absent   source = iota
	joined          // the name is the end of an identifier, as in val_loss
	printed         // the name stands alone, or after another word
	reported        // the line is from tributary.report
)

func newScores(c *search.Config) *scores {
	s := &scores{config: c}
	for _, name := range append(c.Measured(), "score") {
		s.columns = append(s.columns, newColumn(name, c.Version))
	}
	if s.infersGoal() {
		for _, name := range heldOutLosses {
			s.heldOut = append(s.heldOut, newColumn(name, c.Version))
		}
	}
	return s
}

// infersGoal reports whether the names in the output must show what to optimize, and in which direction.
func (s *scores) infersGoal() bool {
	return s.config.Version >= search.HeldOutVersion && !s.config.NamesGoal()
}

func newColumn(name string, version int) column {
	shown, _ := search.Shown(name)
	words := word.FindAllString(strings.ToLower(shown), -1)
	pattern := `(?:^|[^\pL\d])((?:[\pL\d]+[_/.@-])+|\pL[\pL\d]*` + joint + `)?(` + strings.Join(words, joint) + `(?:[ _-]score)?)` +
		assign + wrapper + `(` + grouped + `|` + number + `)`
	if version < search.StrictVersion {
		pattern = `(?:^|[^\w./@-])()(` + regexp.QuoteMeta(shown) + `)(?:['"]?\s*[=:]\s*['"]?|\s+)` + wrapper + `(` + number + `)`
	}
	return column{name: name, word: words[0], pattern: regexp.MustCompile(`(?i)` + pattern)}
}

// Write implements [io.Writer]. A carriage return also ends a line, because progress bars print no newline.
func (s *scores) Write(b []byte) (int, error) {
	for rest := b; ; {
		end := bytes.IndexAny(rest, "\r\n")
		if end < 0 {
			s.line = append(s.line, rest[:min(len(rest), maxLine-len(s.line))]...)
			return len(b), nil
		}
		s.line = append(s.line, rest[:min(end, maxLine-len(s.line))]...)
		s.endLine()
		rest = rest[end+1:]
	}
}

func (s *scores) endLine() {
	line, strict := string(s.line), s.config.Version >= search.StrictVersion
	if s.line = s.line[:0]; strict {
		line = strings.ReplaceAll(terminalCode.ReplaceAllString(line, ""), "−", "-")
		line = strings.TrimRight(line, "\b ")
		line = line[strings.LastIndexByte(line, '\b')+1:] // Keras erases its progress bar with backspaces.
	}
	s.last = cmp.Or(strings.TrimSpace(line), s.last)
	_, after, isReport := strings.Cut(line, reportPrefix)
	if isReport {
		line = after
	}
	lower := strings.ToLower(line)
	read := func(c *column, named bool) {
		if !strings.Contains(lower, c.word) {
			return
		}
		all := c.candidates(line, isReport, strict)
		if len(all) == 0 {
			return
		}
		r := all[len(all)-1]
		if strict {
			r = choose(all, named)
		}
		if r.line = s.last; r.source >= c.source {
			c.reading = r
		}
	}
	for i := range s.columns {
		read(&s.columns[i], i > 0 || s.config.NamesGoal())
	}
	for i := range s.heldOut {
		read(&s.heldOut[i], true)
	}
}

// candidates returns every value in the line that is printed under the measure's name, or a name that ends in it.
func (c *column) candidates(line string, isReport, strict bool) (all []reading) {
	for _, at := range c.pattern.FindAllStringSubmatchIndex(line, -1) {
		start, end := at[4], at[7]
		if at[2] >= 0 {
			start = at[2]
		}
		r := reading{source: printed, qualifier: line[start:at[4]], name: strings.ToLower(strings.Join(word.FindAllString(line[start:at[5]], -1), "_"))}
		switch isJoined := r.qualifier != "" && strings.Contains("_/.@-", r.qualifier[len(r.qualifier)-1:]); {
		case isJoined && isReport: // Names in tributary.report are exact, so val_loss does not count as loss.
			continue
		case isJoined:
			r.source = joined
		case isReport:
			r.source = reported
		}
		var err error
		if r.value, err = strconv.ParseFloat(strings.ReplaceAll(line[at[6]:end], ",", ""), 64); err != nil { // such as -nan
			r.value = math.NaN()
		}
		if strict && !isReport && secondNumber.MatchString(line[end:]) {
			r.doubt = "has more than one number after " + r.name + ": print one number, with a decimal point"
		}
		if r.qualifier != "" && !slices.Contains(c.names, r.name) && len(c.names) < 8 {
			c.names = append(c.names, r.name)
		}
		all = append(all, r)
	}
	return all
}

// choose picks a measure's value among the candidates from one line, and sets its doubt field if the choice is
// ambiguous. The argument named is true if the user chose the measure; "loss" then wins over "val loss".
func choose(all []reading, named bool) reading {
	best := slices.MaxFunc(all, func(a, b reading) int { return cmp.Compare(a.source, b.source) }).source
	all = slices.DeleteFunc(all, func(r reading) bool { return r.source < best })
	if named && slices.ContainsFunc(all, func(r reading) bool { return r.qualifier == "" }) {
		all = slices.DeleteFunc(all, func(r reading) bool { return r.qualifier != "" })
	}
	r := all[len(all)-1]
	var names []string
	for _, other := range all {
		names = append(names, other.name)
	}
	switch names = slices.Compact(names); {
	case len(names) > 1:
		r.doubt = "has " + nameOne(names)
	case slices.ContainsFunc(all[1:], func(other reading) bool { return other.value != all[0].value }):
		r.doubt = "has " + r.name + " more than once: print the result on a line of its own, or call tributary.report"
	}
	return r
}

// nameOne lists names, and asks the user to choose one of them.
func nameOne(names []string) string {
	return fmt.Sprintf("%s: name one of them, as in --minimise %s or --maximise %[2]s", strings.Join(names, " and "), names[0])
}

// loss returns the column of the measure that the search names, or else of the best held-out loss in the output, with
// its name in [heldOutLosses]. What the command has passed to tributary.report wins over what it has only printed.
func (s *scores) loss() (c column, heldOut string) {
	for _, least := range []source{reported, joined} {
		if i := slices.IndexFunc(s.heldOut, func(c column) bool { return c.source >= least }); i >= 0 {
			c = s.heldOut[i]
			c.name = s.columns[0].name
			return c, heldOutLosses[i]
		}
		if s.columns[0].source >= least {
			break
		}
	}
	return s.columns[0], ""
}

// goal returns the column of the measure to optimize. It falls back to the column "score", and sets isScore, if a score
// was printed in a more reliable form (see [source]). As an exception, val_loss wins over "test score".
func (s *scores) goal() (c column, isScore bool) {
	c, _ = s.loss()
	score := s.columns[len(s.columns)-1]
	if score.source < printed || score.source <= c.source || c.source == joined && score.qualifier != "" {
		return c, false
	}
	if score.name = c.name; s.infersGoal() || score.source == printed && score.qualifier != "" && !s.config.NamesGoal() {
		score.doubt = fmt.Sprintf("has a score and no loss: say which is better, with --maximise %s or --minimise %[1]s", score.reading.name)
	}
	return score, true
}

// result returns the measures found in the output of a command that exited successfully, or why they are unusable.
func (s *scores) result(took time.Duration) result {
	s.endLine()
	goal, isScore := s.goal()
	res := result{Measured: map[string]float64{}, Read: describe(&goal, isScore && !s.config.NamesGoal())}
	_, res.HeldOut = s.loss()
	for i, c := range append([]column{goal}, s.columns[1:len(s.columns)-1]...) {
		name, sign := search.Shown(c.name)
		switch {
		case name == search.Seconds && c.source != reported:
			if c.value = took.Seconds(); i == 0 {
				res.Read = ""
			}
		case c.source == absent:
			return result{Fault: search.NoScore, Reason: fmt.Sprintf("the command printed no line such as %s=0.25, and ended with %s: "+
				"name the measure that it prints with --minimise or --maximise", name, quote(s.last))}
		case c.source == joined && len(c.names) > 1:
			return result{Fault: search.Unclear, Reason: "the command printed " + nameOne(c.names)}
		case c.doubt != "":
			return result{Fault: search.Unclear, Reason: "the line " + quote(c.line) + " " + c.doubt}
		case math.IsNaN(c.value) || math.IsInf(c.value, 0):
			return result{Fault: search.NotFinite, Reason: fmt.Sprintf("the command reported %s=%v", name, c.value)}
		}
		res.Measured[c.name] = sign * c.value
	}
	return res
}

// describe returns a text that tells the user which number the search optimizes, and in which direction. assumed is
// true if the user did not choose the direction.
func describe(c *column, assumed bool) string {
	_, sign := search.Shown(c.name)
	flag, better := "--minimise", "lower"
	if sign < 0 {
		flag, better = "--maximise", "higher"
	}
	text := fmt.Sprintf("read %s %v from the line %s; %s is better", c.reading.name, c.value, quote(c.line), better)
	others := slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return name == c.reading.name })
	switch {
	case assumed:
		text += "\nwarning: the score is taken for a loss; if a higher score is better, start again with --maximise score"
	case len(others) > 0 && c.source != reported:
		text += fmt.Sprintf("\nwarning: the output also has %s; to search by another, start again with %s NAME", strings.Join(others, " and "), flag)
	}
	return text
}

// quote returns the last 160 characters of a line as a quoted string, with repeated spaces collapsed.
func quote(line string) string {
	const most = 160
	runes := []rune(strings.Join(strings.Fields(line), " "))
	if len(runes) > most {
		runes = append([]rune("…"), runes[len(runes)-most:]...)
	}
	return strconv.Quote(string(runes))
}
