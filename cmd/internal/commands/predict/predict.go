// Package predict implements the commands data and predict, which read the users' data files.
package predict

import (
	"bufio"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/dataset"
	"tributary/worker"
)

// Cmd is the command `predict`, which applies a trained model to the rows of a file.
type Cmd struct {
	Model     string `arg:"" help:"Model file, as tributary up, tributary model and tributary simulate write it, or the folder of a run." placeholder:"MODEL.safetensors"`
	File      string `arg:"" help:"Rows as in training, with or without the label: CSV, JSON, Parquet, Excel, a folder of parts, libsvm or IDX images; - is standard input." placeholder:"FILE"`
	Separator string `help:"Separator of a CSV file (default: detected)." placeholder:"CHAR"`
	Decimal   string `help:"Decimal mark of the file, if its cells leave that open (default: as in training)." enum:",point,comma" default:"" placeholder:"MARK" env:"-"`
	Encoding  string `help:"Encoding of a text file, such as windows-1252 (default: UTF-8)." placeholder:"NAME" env:"-"`
	Sheet     string `help:"Sheet of a workbook that has several." placeholder:"NAME"`
	JSON      bool   `name:"json" help:"Print JSON lines instead of CSV."`
}

const (
	batchRows   = 256     // the maximum number of rows that are classified at once
	batchValues = 1 << 20 // the maximum number of values in those rows
)

// Run prints the predicted number, or the class and its probability, for each row, as soon as the row has been read.
func (c *Cmd) Run(ctx context.Context) error {
	if info, err := os.Stat(c.Model); err == nil && info.IsDir() { // A folder means the model file of that run.
		c.Model = filepath.Join(c.Model, rundir.ModelFile)
	}
	m, err := worker.OpenModel(c.Model)
	if err != nil {
		return err
	}
	in := os.Stdin
	if c.File != "-" {
		if in, err = os.Open(c.File); err != nil {
			return err
		}
		defer in.Close()
	}
	rows, err := m.Schema.NewReaderWith(in, dataset.FileOptions{Separator: c.Separator, Sheet: c.Sheet, Decimal: c.Decimal, Encoding: c.Encoding})
	if err != nil {
		return fmt.Errorf("%s: %w", c.File, err)
	}
	p := &predictions{out: bufio.NewWriter(os.Stdout), json: c.JSON, answers: answersOf(m)}
	err = p.run(ctx, m, rows)
	if err != nil {
		err = fmt.Errorf("%s: %w", c.File, err)
	}
	err = errors.Join(p.out.Flush(), err)
	for _, note := range rows.Notes {
		fmt.Fprintln(os.Stderr, dataset.Printable(note))
	}
	p.sum(os.Stderr, rows.Unknown())
	for _, warning := range rows.Warnings() {
		fmt.Fprintln(os.Stderr, "warning:", warning)
	}
	return err
}

// predictions writes a model's predictions.
type predictions struct {
	out     *bufio.Writer
	json    bool
	answers answers

	rows   int
	silent int // rows without a prediction
	first  dataset.Row
}

func (p *predictions) run(ctx context.Context, m *worker.Classifier, rows *dataset.Reader) error {
	if !p.json {
		fmt.Fprintln(p.out, strings.Join(p.answers.header(), ","))
	}
	dim := m.Schema.Dim()
	most := max(1, min(batchRows, batchValues/dim))
	x, batch := make([]float32, most*dim), make([]dataset.Row, 0, most)
	for ctx.Err() == nil {
		n := len(batch)
		row, err := rows.Next(x[n*dim : (n+1)*dim])
		if err == nil {
			batch = append(batch, row)
		}
		if n = len(batch); n > 0 && (err != nil || n == most || !rows.AtHand()) {
			p.answers.compute(x[:n*dim], n)
			for i, row := range batch {
				if werr := p.write(i, row); werr != nil {
					return werr
				}
			}
			if werr := p.out.Flush(); werr != nil {
				return werr
			}
			batch = batch[:0]
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// write writes the prediction for row i of the batch.
func (p *predictions) write(i int, row dataset.Row) error {
	p.rows++
	if row.Missing != "" {
		if p.silent++; p.silent == 1 {
			p.first = row
		}
	}
	cells, line := p.answers.take(i, p.rows, row)
	if p.json {
		return rundir.WriteJSONLine(p.out, line)
	}
	w := csv.NewWriter(p.out)
	err := w.Write(cells)
	w.Flush()
	return errors.Join(err, w.Error())
}

// sum prints the score and warnings to w. unknown counts the cells whose category did not occur in training.
func (p *predictions) sum(w io.Writer, unknown int) {
	p.answers.printScore(w)
	if p.silent > 0 {
		fmt.Fprintf(w, "%d of %d rows have no %s because cells are missing, the first in line %d: %s; a model trained with data.missing: mean fills them\n", p.silent, p.rows, p.answers.header()[0], p.first.Line, p.first.Missing)
	}
	if unknown > 0 {
		fmt.Fprintf(w, "%d cells have values that did not occur in training: they match no known category\n", unknown)
	}
}
