package keys

import (
	"fmt"
	"sort"
	"time"

	"tributary/comm/credentials"
)

const (
	// loginBytes is the longest line that a NATS server reads by default (max_control_line). A login is one line.
	loginBytes = 4096
	// loginOverhead is the part of a login that is not the JWT: a signature, NATS's fields, and the connection's name.
	loginOverhead = 350
)

// checkSize returns an error if p has so many jobs that no broker would read the login of its file.
func (f *Folder) checkSize(p Party) error {
	tooLong := func(jobs int) bool {
		trial := credentials.File{Name: p.Name, Role: p.role(), Jobs: p.Jobs[:jobs], Expires: time.Now(),
			Addresses: p.Addresses, Proxy: p.Proxy}
		_, err := f.sign(&trial) // Issuing the file reports such an error.
		return err == nil && len(trial.JWT)+loginOverhead > loginBytes
	}
	if !tooLong(len(p.Jobs)) {
		return nil
	}
	return fmt.Errorf("only the first %d of the %d jobs of %s fit into a login, which NATS limits to %d bytes: "+
		"divide the jobs among several files, or shorten their names",
		sort.Search(len(p.Jobs), tooLong)-1, len(p.Jobs), p.Name, loginBytes)
}
