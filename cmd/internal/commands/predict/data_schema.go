package predict

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/worker"
)

// schemaFile is the name of the schema in the folder that --split writes.
const schemaFile = "schema.json"

func (c *DataCmd) saveSchema(source dataset.Source) error {
	site, sum, err := source.SiteSchema()
	say := c.wording(sum)
	if err != nil {
		return say.err(err)
	}
	return c.save(site, say.text(sum.Line()), say.text(sum.LabelDoubt))
}

// save writes a schema to c.Out, and prints its summary, the doubt about its label, other warnings, and the next step.
func (c *DataCmd) save(site *dataset.SiteSchema, summary, doubt string) error {
	if err := c.writeSchema(c.Out, site); err != nil {
		return err
	}
	w := os.Stdout
	if c.Out == "-" {
		w = os.Stderr
	}
	fmt.Fprintln(w, summary)
	if doubt != "" {
		fmt.Fprintln(w, "warning:", doubt)
	}
	for _, warning := range site.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
	untrainable := site.Trainable()
	if untrainable != nil {
		fmt.Fprintln(w, "warning:", untrainable)
	}
	if c.Out == "-" {
		return nil
	}
	fmt.Printf("schema saved in %s: the columns' names, extreme values, means, scales, words and counts, and no rows\n", c.Out)
	if untrainable == nil {
		fmt.Printf("use it in a federated job with data: {name: local, schema: %s}\n", c.Out)
	}
	return nil
}

func (c *DataCmd) writeSchema(path string, schema *dataset.SiteSchema) error {
	schema.Public = c.Public
	text, err := json.MarshalIndent(schema, "", "  ")
	if err != nil {
		return err
	}
	if text = append(text, '\n'); path == "-" {
		_, err = os.Stdout.Write(text)
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

func (c *DataCmd) files() []string { return append([]string{c.File}, c.More...) }

// split writes the data of each simulated client of the job c.Split, and their schema, into the folder c.Out. The flags
// replace the job's settings for reading the file.
func (c *DataCmd) split() error {
	if c.Out == "" || c.Out == "-" {
		return errors.New("--split writes a file for each client: name their folder with -o")
	}
	spec, err := (&jobflags.Flags{File: c.Split}).LoadChecked(func(s *job.Spec) error {
		d := &s.Data
		if rundir.Exists(d.Schema) { // The new schema keeps the scaling of the job's.
			d.Scaling = worker.ScalingOf(s)
		}
		d.Name, d.Path, d.Schema = c.Format, c.File, ""
		d.Label, d.Separator, d.Decimal, d.Missing = cmp.Or(c.Label, d.Label), cmp.Or(c.Separator, d.Separator), cmp.Or(c.Decimal, d.Decimal), cmp.Or(c.Missing, d.Missing)
		d.Ignore, d.Words, d.Sheet = append(d.Ignore, c.Ignore...), append(d.Words, c.Words...), cmp.Or(c.Sheet, d.Sheet)
		d.Numbers, d.Alike, d.Encoding = append(d.Numbers, c.Numbers...), append(d.Alike, c.Alike...), cmp.Or(c.Encoding, d.Encoding)
		d.Scaling = cmp.Or(c.Scaling, d.Scaling)
		d.Regression = d.Regression || c.Regression
		return s.Validate()
	})
	if err != nil {
		return err
	}
	path := func(client int) string { return filepath.Join(c.Out, fmt.Sprintf("client-%d.csv", client)) }
	outputs := []rundir.Output{{Path: filepath.Join(c.Out, schemaFile), Kind: rundir.KindSchema}}
	for client := range spec.Federated.Clients {
		outputs = append(outputs, rundir.Output{Path: path(client), Kind: rundir.KindOfSplit(outputs[0].Path)})
	}
	if err := c.CheckOutputs("-o", append(c.files(), c.Split), outputs...); err != nil {
		return err
	}
	if err := os.MkdirAll(c.Out, 0o755); err != nil {
		return err
	}
	schema, err := worker.Split(spec, path)
	if err != nil {
		return fmt.Errorf("split for %s: %w", c.Split, err)
	}
	if err := c.writeSchema(filepath.Join(c.Out, schemaFile), &dataset.SiteSchema{Schema: schema}); err != nil {
		return err
	}
	fmt.Printf("saved %s and the training rows of %d clients, client-0.csv and so on, in %s\n", schemaFile, spec.Federated.Clients, c.Out)
	fmt.Printf("submit the job with data: {name: local, schema: %s}, and start client N with --client N --data %s\n",
		filepath.Join(c.Out, schemaFile), filepath.Join(c.Out, "client-N.csv"))
	return nil
}
