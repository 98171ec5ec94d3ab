// Package mistake classifies the errors in a job's settings, so that no code has to search the text of a message.
package mistake

import (
	"errors"
	"fmt"
	"slices"
)

// Kind is a class of errors.
type Kind uint8

// These are the kinds that some code treats specially.
const (
	Other         Kind = iota
	UnknownField       // The job has no such field.
	UnknownName        // No rule, objective, estimator or world has this name.
	UnknownChoice      // The value is not one of the words that the field takes.
	UnknownHyper       // The rule has no such hyper-parameter.
	Inapplicable       // The field has no meaning, given the value of another field.
)

type classified struct {
	error
	kind Kind
}

// Unwrap returns the error without its kind.
func (e *classified) Unwrap() error { return e.error }

// Wrap returns an error of kind k that wraps err and has the same text.
func (k Kind) Wrap(err error) error {
	if k == Other {
		return err
	}
	return &classified{err, k}
}

// joined is a list of errors that shows their kinds only to this package.
type joined struct{ errs []error }

// Join is like [errors.Join], but the Unwrap method of its result removes the wrappers of [Kind.Wrap]. Other modules
// can therefore assert the exported types of the errors, while [Split] and [Of] still find their kinds.
func Join(errs ...error) error {
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return &joined{errs}
}

// Error returns one line for each error.
func (j *joined) Error() string { return errors.Join(j.errs...).Error() }

// Unwrap returns the errors without their kinds.
func (j *joined) Unwrap() []error {
	errs := slices.Clone(j.errs)
	for i, err := range errs {
		if e, ok := err.(*classified); ok {
			errs[i] = e.error
		}
	}
	return errs
}

// Split returns the errors that err joins, with their kinds. It returns nil if err is a single error.
func Split(err error) []error {
	switch e := err.(type) {
	case *joined:
		return e.errs
	case interface{ Unwrap() []error }:
		return e.Unwrap()
	}
	return nil
}

// kindOf returns the first kind in the tree of err.
func kindOf(err error) Kind {
	switch e := err.(type) {
	case *classified:
		return e.kind
	case interface{ Unwrap() error }:
		return kindOf(e.Unwrap())
	}
	for _, inner := range Split(err) {
		if k := kindOf(inner); k != Other {
			return k
		}
	}
	return Other
}

// Of returns the kind of the first of the values that is an error with a kind, or Other. The values may be the
// arguments of a format.
func Of(values ...any) Kind {
	for _, x := range values {
		if err, ok := x.(error); ok && kindOf(err) != Other {
			return kindOf(err)
		}
	}
	return Other
}

// NoMeaningFor returns an Inapplicable error for a field. The format describes the setting that excludes the field.
func NoMeaningFor(format string, args ...any) error {
	return Inapplicable.Wrap(errors.New("has no meaning for " + fmt.Sprintf(format, args...)))
}

// MissingColumn is the panic of an objective whose batch lacks the named column.
type MissingColumn string

// Error implements error.
func (name MissingColumn) Error() string { return fmt.Sprintf("objective: no column %q", string(name)) }
