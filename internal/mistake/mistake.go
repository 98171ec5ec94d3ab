// Package mistake classifies the errors in a job's settings, so that no code has to search the text of a message.
package mistake

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"weak"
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

// marks holds the kinds that [Kind.Mark] gave, by a weak pointer to the error.
var marks sync.Map

// Mark gives kind k to err, which must point to a struct, and returns err itself. It is for exported types of errors:
// callers may assert such a type, and may write its literals without keys, so it can get neither a wrapper nor a field.
func (k Kind) Mark(err error) error {
	address := (*byte)(reflect.ValueOf(err).UnsafePointer())
	key := weak.Make(address)
	marks.Store(key, k)
	runtime.AddCleanup(address, func(key weak.Pointer[byte]) { marks.Delete(key) }, key)
	return err
}

// kindOf returns the first kind in the tree of err.
func kindOf(err error) Kind {
	if v := reflect.ValueOf(err); v.Kind() == reflect.Pointer && !v.IsNil() {
		if k, _ := marks.Load(weak.Make((*byte)(v.UnsafePointer()))); k != nil && k != Other {
			return k.(Kind)
		}
	}
	switch e := err.(type) {
	case *classified:
		return e.kind
	case interface{ Unwrap() error }:
		return kindOf(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			if k := kindOf(inner); k != Other {
				return k
			}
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
