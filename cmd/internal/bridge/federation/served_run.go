package federation

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/local/rundir"
)

const sitesFormat = 1

// servedRun is what a run of run_server stores beside the files of a simulation.
type servedRun struct {
	Format int `json:"format"`
	// ID is random. It names the sites' folders, so that a new run never reads the states of an old one.
	ID    uint64   `json:"id,string"`
	Sites []string `json:"sites"`
	// Delivered lists the sites that have got the final parameters.
	Delivered []string `json:"delivered,omitempty"`

	path string
}

// readServedRun reads the file of the run in dir, and checks that the run can continue with the given sites. It returns
// a new value if the run has not begun.
func readServedRun(dir string, sites []string) (*servedRun, error) {
	path, err := filepath.Abs(filepath.Join(dir, rundir.SitesFile))
	if err != nil {
		return nil, err
	}
	r := &servedRun{path: path}
	text, err := os.ReadFile(path)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case missing && (rundir.Exists(filepath.Join(dir, rundir.StateFile)) || hasFinished(dir)):
		return nil, attach.ErrUsage.Errorf("the run in %s has no %s, so it is a simulation: resume it with simulate, or choose another dir=", dir, rundir.SitesFile)
	case missing:
		r.Format = sitesFormat
		r.ID = rand.Uint64() | 1
		return r, nil
	case err != nil:
		return nil, err
	}
	switch err := json.Unmarshal(text, r); {
	case r.Format > sitesFormat:
		return nil, fmt.Errorf("%s was written by a newer version: upgrade tributary", path)
	case err != nil || r.ID == 0:
		return nil, attach.ErrUsage.Errorf("%s is damaged, and the sites' states depend on it: restore it from a copy, or choose another dir=", path)
	case !slices.Equal(r.Sites, sites[:min(len(sites), len(r.Sites))]):
		return nil, attach.ErrUsage.Errorf("the run in %s has the sites %.200s: keep them in that order, append new ones, and list those that have withdrawn in absent=", dir, strings.Join(r.Sites, ", "))
	}
	return r, nil
}

func (r *servedRun) save() error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return checkpoint.WriteFile(r.path, append(text, '\n'))
}

// refuseServedRun returns an error if the run in dir has real sites, whose states a simulation would lack.
func refuseServedRun(dir string) error {
	if rundir.Exists(filepath.Join(dir, rundir.SitesFile)) {
		return attach.ErrUsage.Errorf("the run in %s has real sites: resume it with run_server, or choose another dir=", dir)
	}
	return nil
}
