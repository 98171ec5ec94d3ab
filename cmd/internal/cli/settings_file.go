package cli

import (
	"fmt"
	"io"
	"os"

	"tributary/job/jobfile"
)

// ReadSettings reads a file of settings, such as a job file, a token or a key. A file that is larger than any of those is refused without being read.
func ReadSettings(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	const most = jobfile.MaxSpecBytes
	if info, err := f.Stat(); err == nil && info.Size() > most {
		return nil, fmt.Errorf("%s has %d bytes, and a file of settings has %d MiB at most: check that it is the right file", name, info.Size(), most>>20)
	}
	b, err := io.ReadAll(io.LimitReader(f, most+1)) // a pipe has no size
	if len(b) > most {
		return nil, fmt.Errorf("%s has more than the %d MiB that a file of settings may have: check that it is the right file", name, most>>20)
	}
	return b, err
}
