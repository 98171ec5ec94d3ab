package predict

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/dataset"
	"tributary/job"
)

// DataCmd is the command `data`, which shows how a data file would be parsed.
type DataCmd struct {
	File       string   `arg:"" help:"CSV, JSON, Parquet, Excel or libsvm file, plain or gzipped, or a folder of parts; - is standard input." placeholder:"FILE"`
	More       []string `arg:"" optional:"" help:"Further schemas of sites, which -o combines with the schema FILE." placeholder:"FILE"`
	Format     string   `help:"csv for any table, or libsvm (default: detected)." enum:",csv,libsvm" default:"" placeholder:"FORMAT"`
	Label      string   `help:"The column to predict, as data.label in a job file." placeholder:"COLUMN"`
	Separator  string   `help:"Separator of a CSV file, as data.separator (default: detected)." placeholder:"CHAR"`
	Decimal    string   `help:"Decimal mark of a CSV file, as data.decimal (default: detected)." enum:",point,comma" default:"" placeholder:"MARK"`
	Missing    string   `help:"What a missing cell causes, as data.missing: an error, the column's mean, or a dropped row." enum:",error,mean,drop" default:"" placeholder:"RULE"`
	Ignore     []string `help:"Columns to leave out, as data.ignore; may be repeated." placeholder:"PATTERN"`
	Words      []string `help:"Columns that hold words, even if these look like numbers, as data.words; may be repeated." placeholder:"PATTERN"`
	Numbers    []string `help:"Columns that hold amounts, even if these look like codes, as data.numbers; may be repeated." placeholder:"PATTERN" env:"-"`
	Alike      []string `help:"Columns in which words that look alike, such as M and m, are one word, as data.alike; may be repeated." placeholder:"PATTERN" env:"-"`
	Encoding   string   `help:"Encoding of a text file, such as windows-1252, as data.encoding (default: UTF-8)." placeholder:"NAME" env:"-"`
	Sheet      string   `help:"Sheet of a workbook, as data.sheet." placeholder:"NAME"`
	ZeroBased  string   `help:"Whether the indexes of a libsvm file start at 0, as data.zero_based (default: detected)." enum:",true,false" default:"" placeholder:"BOOL"`
	Regression bool     `help:"Read the label as a number, even if its values could be classes, as data.regression." env:"-"`
	Scaling    string   `help:"How -o scales numbers, as data.scaling (default: standard)." enum:",standard,range" default:"" placeholder:"KIND" env:"-"`
	Out        string   `short:"o" help:"Save the file's schema, or the combined schema, here, for data.schema of a job with registered clients; - is standard output." placeholder:"PATH"`
	Split      string   `help:"Save the rows of each client that this federated job simulates, and their schema, in the folder -o." placeholder:"JOB.yaml"`
	Public     bool     `help:"State that the file's rows are public or invented, so that a private job may use and publish their schema." env:"-"`
	JSON       bool     `name:"json" help:"Print JSON."`
	rundir.OutputFlags
}

// Run prints a summary of the file's rows and columns, even if the file cannot be used for training. With -o it saves
// the file's schema instead, and with --split it divides the rows into one file per client of a federated job.
// Given the schemas of several sites, it combines them.
func (c *DataCmd) Run() error {
	if c.File == "-" {
		c.File = os.Stdin.Name()
	}
	if c.Public && c.Out == "" {
		return errors.New("--public marks a saved schema: name its file with -o")
	}
	if c.Split == "" {
		if err := c.CheckOutputs("-o", c.files(), rundir.Output{Path: c.Out, Kind: rundir.KindSchema}); err != nil {
			return err
		}
	}
	if len(c.More) > 0 || rundir.IsSchema(c.File) {
		return c.combine()
	}
	if c.Format == "" {
		var err error
		if c.Format, err = dataset.Guess(c.File); err != nil {
			return c.wording(nil).err(err)
		}
	}
	source := dataset.Source{Name: c.Format, Path: c.File, Label: c.Label, Separator: c.Separator, Decimal: c.Decimal, Missing: c.Missing,
		Ignore: c.Ignore, Words: c.Words, Numbers: c.Numbers, Alike: c.Alike, Encoding: c.Encoding,
		Sheet: c.Sheet, ZeroBased: c.ZeroBased, Regression: c.Regression, ByRange: c.Scaling == job.RangeScaling}
	switch {
	case c.Regression && c.Format != "csv":
		return fmt.Errorf("--regression is for tables, and %s is %s: convert it to CSV", c.File, c.Format)
	case c.Split != "":
		return c.wording(nil).err(c.split())
	case c.Out != "":
		return c.saveSchema(source)
	}
	return c.describe(source)
}

func (c *DataCmd) describe(source dataset.Source) error {
	s, err := source.Describe()
	if errors.Is(err, dataset.ErrOneLabel) {
		err = errors.Join(err, errors.New("if this is one site's part of the rows, tributary data can still describe it for combining: add -o SITE.json"))
	}
	say := c.wording(s)
	err = say.err(err)
	if c.JSON {
		return cmp.Or(err, rundir.WriteJSONLine(os.Stdout, s))
	}
	if s.Rows > 0 {
		if werr := printData(s, say); werr != nil {
			return werr
		}
	}
	return err
}

const (
	shownColumns = 50
	shownClasses = 20
)

func printData(s *dataset.Summary, say wording) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "file\t%s: %s, %d rows\n", dataset.Printable(s.Path), s.Format, s.Rows)
	if s.Separator != "" {
		names := "no header"
		if s.Header {
			names = "the first line has the names"
		}
		fmt.Fprintf(w, "separator\t%s; %s\n", s.Separator, names)
	}
	for _, n := range append(s.Decided(), s.Notes...) {
		fmt.Fprintf(w, "note\t%s\n", say.text(dataset.Printable(n)))
	}
	if s.LabelDoubt != "" {
		fmt.Fprintf(w, "note\t%s\n", say.text(s.LabelDoubt))
	}
	if s.Features > 0 {
		fmt.Fprintf(w, "examples\t%d of %d features\n", s.Examples, s.Features)
		fmt.Fprintf(w, "digest\t%s\n", s.Digest)
	}
	if s.Regression != nil {
		fmt.Fprintf(w, "label\t%s\n", say.text(s.RegressionLine()))
	} else if s.Features > 0 {
		fmt.Fprintf(w, "\nCLASS\t%s\tEXAMPLES\n", dataset.Printable(strings.ToUpper(s.Label)))
		for _, x := range s.Classes[:min(len(s.Classes), shownClasses)] {
			fmt.Fprintf(w, "%d\t%s\t%d\n", x.Class, dataset.Printable(x.Label), x.Examples)
		}
		more(w, len(s.Classes)-shownClasses)
	}
	if len(s.Columns) > 0 {
		fmt.Fprintln(w, "\nCOLUMN\tREAD AS\tMISSING\tVALUES")
		for _, x := range s.Columns[:min(len(s.Columns), shownColumns)] {
			as := x.Kind
			switch {
			case x.Why != "":
				as += ": " + say.text(x.Why)
			case x.Features > 0:
				as = fmt.Sprintf("words: %d features", x.Features)
			}
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", dataset.Printable(x.Name), as, x.Missing, strings.Join(short(x.Values), "  "))
		}
		more(w, len(s.Columns)-shownColumns)
	}
	return w.Flush()
}

func more(w *tabwriter.Writer, n int) {
	if n > 0 {
		fmt.Fprintf(w, "… and %d more; --json lists all\n", n)
	}
}

// short truncates values so that they fit the columns of the summary.
func short(values []string) []string {
	out := make([]string, len(values))
	for i, v := range values {
		if r := []rune(v); len(r) > 16 {
			v = string(r[:15]) + "…"
		}
		out[i] = cmp.Or(dataset.Printable(v), "-")
	}
	return out
}
