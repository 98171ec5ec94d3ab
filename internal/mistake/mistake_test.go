package mistake

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"testing"
)

func TestKindSurvivesWrapping(t *testing.T) {
	marked := UnknownHyper.Mark(&fs.PathError{Op: "open", Err: io.EOF})
	if _, ok := marked.(*fs.PathError); !ok {
		t.Errorf("a marked error has the type %T", marked)
	}
	runtime.GC()
	for err, want := range map[error]Kind{
		io.EOF:                                 Other,
		&fs.PathError{Op: "open", Err: io.EOF}: Other,
		marked:                                 UnknownHyper,
		NoMeaningFor("csv"):                    Inapplicable,
	} {
		if got := Of("text", errors.Join(io.EOF, fmt.Errorf("field: %w", err))); got != want {
			t.Errorf("%v has the kind %d, want %d", err, got, want)
		}
	}
}
