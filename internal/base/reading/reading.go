// Package reading names the ways in which stored jobs and models read a table differently from new ones.
//
// Records, run folders and schemas store the version of the rules that they began with. [Stored] translates that number
// where they are loaded, so that other code asks for an exception by its name. A new rule that changes a job's examples,
// or refuses a file, needs an exception here and a higher [Current].
package reading

import (
	"fmt"
	"strconv"
)

// Current is the version of today's rules.
const Current = 8

// Rules holds the exceptions to today's rules. The zero value has none.
type Rules struct {
	version int

	// Version 1, of release 0.1.0, has these and all that follow.
	DatesAreWords  bool
	IndexIsFeature bool // Only a column that counts the rows in order is left out.
	PlainHeaders   bool // A header has words, and its repetitions are rows.
	BooleansApart  bool // True and TRUE are two words.
	AnyTextIsTable bool // HTML and the like are read as CSV, and what follows a JSON list is ignored.

	SplitsLists   bool // Up to 2, the rows of a list or an auction are divided between training and test.
	IgnoresTypes  bool // Up to 3, the types and metadata of Parquet do not count.
	UntypedSheets bool // Up to 4, a workbook's 44% is 0.44, and its numbers are not told from its text.

	// Up to 5:
	ScalesByRange      bool // A job without data.scaling has the scaling by range.
	RegressionIfNamed  bool // A continuous label is refused without data.regression.
	MissesUnnamedIndex bool // Names with an empty cell over the index may be taken for a title.

	// AmountsAreClasses keeps a label of whole amounts as classes, up to version 6. It is also set for a job that needs
	// classes, and in every record, because the submitter has decided by then.
	AmountsAreClasses bool

	// Up to 7, of release 0.10.0:
	SpellingsApart       bool // yes and Yes are two words, and so are M and m.
	WideNumbersArePlain  bool // The point in ４．０３０ or −4.030 is a decimal mark in any notation.
	CodesAreAmounts      bool // Postcodes and identifiers are numbers, and 01034 does not match the word 1034.
	UndecidedAreClasses  bool // A label that may hold amounts or codes is classes.
	IgnoresDeclarations  bool // A workbook's totals are a row, and its uncomputed formulas are 0.
	TrustsSchemaNotation bool // Only a whole column can contradict the notation of the job's schema.
	MixesEncodings       bool // Without data.encoding, each byte that is not UTF-8 is a character of Windows-1252.
	AnySparseJSON        bool // JSON is read however few keys each row has.
}

// Stored returns the rules with a stored version. What was stored without a version has version 1.
func Stored(version int) Rules {
	if version == Current {
		return Rules{}
	}
	version = max(1, version)
	return Rules{
		version: version,

		DatesAreWords:        version == 1,
		IndexIsFeature:       version == 1,
		PlainHeaders:         version == 1,
		BooleansApart:        version == 1,
		AnyTextIsTable:       version == 1,
		SplitsLists:          version <= 2,
		IgnoresTypes:         version <= 3,
		UntypedSheets:        version <= 4,
		ScalesByRange:        version <= 5,
		RegressionIfNamed:    version <= 5,
		MissesUnnamedIndex:   version <= 5,
		AmountsAreClasses:    version <= 6,
		SpellingsApart:       version <= 7,
		WideNumbersArePlain:  version <= 7,
		CodesAreAmounts:      version <= 7,
		UndecidedAreClasses:  version <= 7,
		IgnoresDeclarations:  version <= 7,
		TrustsSchemaNotation: version <= 7,
		MixesEncodings:       version <= 7,
		AnySparseJSON:        version <= 7,
	}
}

// Version returns the number under which r is stored.
func (r Rules) Version() int {
	if r.version == 0 {
		return Current
	}
	return r.version
}

// Outdated reports whether r are the rules of an earlier release.
func (r Rules) Outdated() bool { return r.Version() < Current }

// Check returns an error if r are the rules of a later release.
func (r Rules) Check() error {
	if r.version > Current {
		return fmt.Errorf("it has the reading %d, and this program knows up to %d: upgrade it", r.version, Current)
	}
	return nil
}

// IsZero reports whether r have today's version. A job file then leaves them out.
func (r Rules) IsZero() bool { return r.version == 0 }

// MarshalYAML writes the version.
func (r Rules) MarshalYAML() (any, error) { return r.version, nil }

// UnmarshalText reads a version. It takes 0 for none.
func (r *Rules) UnmarshalText(text []byte) error {
	version, err := strconv.Atoi(string(text))
	if err != nil || version < 0 {
		return fmt.Errorf("want a version of the rules for tables, got %.20q", text)
	}
	if *r = (Rules{}); version > 0 {
		*r = Stored(version)
	}
	return nil
}
