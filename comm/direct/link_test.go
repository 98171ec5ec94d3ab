package direct

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"

	"tributary/internal/base/shm"
)

// A protocol line and the header after it may arrive in two reads. The second one overwrites the line in the reader's buffer.
func TestLocationSurvivesNextRead(t *testing.T) {
	file, err := shm.Make(1<<16, false)
	if err != nil {
		t.Skip("SKIPPED: there is no shared memory on this system")
	}
	defer file.Close()
	in := io.MultiReader(strings.NewReader("HPUB 40 8192 1 4096\r\n"), strings.NewReader(strings.Repeat("x", 40)+"\r\n"))
	l := &link{in: bufio.NewReaderSize(in, maxLine), near: &handover{theirs: map[uint64]*shm.File{1: file}}}
	_, args, err := l.line()
	if err != nil {
		t.Fatal(err)
	}
	f, err := l.frame(bytes.Fields(args), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Release()
	if len(f.Lent) != 8192 || &f.Lent[0] != &file.Bytes[4096] {
		t.Errorf("the payload has %d bytes, want the 8192 from offset 4096", len(f.Lent))
	}
}
