package dataset

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"tributary/internal/base/rng"
)

// addTarget reads the file s.Target with the schema of set, and gives each training example one of its rows as an
// unlabelled copy. If rows of the file have labels, they become the test part; training never sees those labels.
func (s *Source) addTarget(set *Set, seed uint64) error {
	target, err := s.readTarget(set.Schema)
	if err != nil {
		return fmt.Errorf("data.target: %s: %w", s.Target, err)
	}
	own, err := digest(set.Schema, target)
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(set.Digest + own))
	set.Digest = hex.EncodeToString(sum[:])

	order := make([]int, max(target.N, set.Train.N))
	rng.New(seed, "target domain").Perm(order)
	order = order[:set.Train.N]
	for i := range order {
		order[i] %= target.N
	}
	set.Train.Beside = append(set.Train.Beside, Beside{Name: targetDomain, Width: 1, Copies: rows(nil, target.X, target.Dim, order)})

	var labelled []int
	for i, class := range target.Y {
		if class >= 0 {
			labelled = append(labelled, i)
		}
	}
	if len(labelled) > 0 {
		target.only(labelled)
		set.Test, set.Split = target, nil
	}
	return nil
}

// targetSettings returns the settings of s that also apply to the file s.Target.
func (s *Source) targetSettings() *Source {
	names := jobSettings
	names.sheet = ""
	return &Source{Separator: s.Separator, Decimal: s.Decimal, Encoding: s.Encoding, Rules: s.Rules, names: names}
}

// readTarget reads the rows of the target domain, scaled like the training examples. A row without a label has the class -1.
func (s *Source) readTarget(schema *Schema) (*Examples, error) {
	f, err := os.Open(s.Target)
	if err != nil {
		return nil, errors.Unwrap(err) // The caller names the file.
	}
	defer f.Close() // only read
	r, err := printable(schema.newReader(f, s.targetSettings(), false))
	if err != nil {
		return nil, err
	}
	d := &Examples{Name: filepath.Base(s.Target), Dim: schema.Dim(), Classes: len(schema.Classes)}
	for x := make([]float32, d.Dim); ; {
		switch row, err := r.Next(x); {
		case err == io.EOF && d.N == 0:
			return nil, errors.New("no rows: want examples of the target domain, with the columns of data.path")
		case err == io.EOF:
			return d, nil
		case err != nil:
			return nil, printableError{err}
		case row.Missing == "":
			d.X, d.Y, d.N = append(d.X, x...), append(d.Y, int32(row.Class)), d.N+1
		case s.Missing != MissingDrop:
			return nil, fmt.Errorf("line %d has no value for %s: fill it in, or set data.missing to mean or drop", row.Line, Printable(row.Missing))
		}
	}
}
