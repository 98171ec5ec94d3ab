package mistake

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"
)

func TestKindSurvivesWrapping(t *testing.T) {
	list := Join(nil, UnknownHyper.Wrap(&fs.PathError{Op: "open", Err: io.EOF}), io.EOF)
	first := list.(interface{ Unwrap() []error }).Unwrap()[0]
	if _, ok := first.(*fs.PathError); !ok {
		t.Errorf("a joined error has the type %T", first)
	}
	if err := Join(nil, nil); err != nil {
		t.Errorf("a list without errors is %#v", err)
	}
	for err, want := range map[error]Kind{
		io.EOF:                                 Other,
		&fs.PathError{Op: "open", Err: io.EOF}: Other,
		list:                                   UnknownHyper,
		Split(list)[0]:                         UnknownHyper,
		NoMeaningFor("csv"):                    Inapplicable,
	} {
		if got := Of("text", errors.Join(io.EOF, fmt.Errorf("field: %w", err))); got != want {
			t.Errorf("%v has the kind %d, want %d", err, got, want)
		}
	}
}
