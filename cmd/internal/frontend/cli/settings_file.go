package cli

import (
	"fmt"
	"io"
	"os"

	"tributary/job/jobfile"
)

// ReadSettings reads a small file, such as a job file, a token or a key. It refuses a file that is larger than
// [jobfile.MaxSpecBytes], without reading all of it.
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
	b, err := io.ReadAll(io.LimitReader(f, most+1)) // Stat gives no size for a pipe, so the read is limited too.
	if len(b) > most {
		return nil, fmt.Errorf("%s has more than the %d MiB that a file of settings may have: check that it is the right file", name, most>>20)
	}
	return b, err
}
