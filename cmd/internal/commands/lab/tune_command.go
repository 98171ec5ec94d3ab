package lab

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"

	"tributary/internal/builtin/search"
	"tributary/job"
)

// commandJob is the job file for tuning a command if the user names no file. The command after -- and the flags --over
// replace its "placeholder" entries.
const commandJob = `name: script
workers: %d
search: {command: [placeholder], over: [{field: placeholder, from: 0, to: 1}]}
`

// loadCommandSearch returns the search job that tunes the user's program, c.Command, with --timeout applied.
func (c *TuneCmd) loadCommandSearch() (*job.Spec, error) {
	if c.Data != "" {
		return nil, errors.New("--data is for built-in models: put the file among the arguments of the command")
	}
	if c.Label != "" {
		return nil, errors.New("--label is for built-in models: put the column among the arguments of the command")
	}
	c.BuiltIn = fmt.Appendf(nil, commandJob, min(4, runtime.NumCPU()))
	s, err := c.LoadChecked(func(*job.Spec) error { return nil })
	if err != nil {
		return nil, err
	}
	if !s.Search.RunsCommand() {
		return nil, fmt.Errorf("%s describes a job of its own: leave out the file, or the command after --", c.File)
	}
	if c.File == "" {
		s.Search.Command = c.Command
		if !c.Combined.Given("search.over") {
			s.Search.Over = nil
		}
	}
	if c.Timeout != 0 {
		s.Search.Timeout = c.Timeout.Seconds()
	}
	return s, nil
}

// commandDimension parses a value of --over for a tuned command. NAME=flag tries the command with and without --NAME. A
// range yields integers if both ends are integers without a decimal point, except for the range 0..1.
func commandDimension(text string) (search.Dimension, error) {
	if name, ok := strings.CutSuffix(text, "=flag"); ok {
		return search.Dimension{Field: name, Values: []search.Value{"", search.Value("--" + name)}}, nil
	}
	o, err := search.ParseDimension(text)
	if err != nil || len(o.Values) > 0 {
		return o, err
	}
	ends := text[strings.LastIndexAny(text, "=:")+1:]
	o.Whole = strings.Count(ends, ".") == 2 && o.From == math.Trunc(o.From) && o.To == math.Trunc(o.To) && (o.From != 0 || o.To != 1)
	// Fall back to a real range if the integer range is invalid, for example too large. Real values are rounded to four
	// significant digits, so those from 1000 up are still integers.
	if o.Check() != nil && (o.From >= 1000 || strings.ContainsAny(ends, "eE")) {
		o.Whole = false
	}
	return o, o.Check()
}
