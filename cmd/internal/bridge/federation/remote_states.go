package federation

import (
	"math/rand/v2"
	"os"
	"slices"

	"tributary/worker"
)

// remoteStates tells a site which files of client_state() a call uses. The states stay at the site. The script's run has
// an empty file of the same name for each, which it rewinds, saves and prunes as a simulation does its clients' states.
// A name has a random number in place of a recovery generation, so a site never reads the state of a call that the run
// has undone or refused.
type remoteStates struct {
	Read  stateName   `json:"read,omitzero"`  // zero if the client has no state yet
	Write stateName   `json:"write,omitzero"` // zero unless the call may change the state
	Keep  []stateName `json:"keep,omitempty"` // all states to which the run can still return
}

// stateName is a [stateFile] in a message: its round, and its random number.
type stateName [2]uint64

func nameOfState(f stateFile) stateName { return stateName{f.round, f.generation} }

func (n stateName) file() stateFile { return stateFile{n[0], n[1]} }

// forSite returns the states of a call to a site.
func (s *simulatedStates) forSite(client int, round uint64, trains bool) (states remoteStates, err error) {
	if trains {
		states.Write = stateName{round, rand.Uint64()}
		round--
	}
	files, err := s.folder(client).list()
	for _, f := range files {
		states.Keep = append(states.Keep, nameOfState(f))
		if f.round <= round {
			states.Read = nameOfState(f)
		}
	}
	return states, err
}

// noteAtSite records that a site has stored the state f, which replaces that of an earlier attempt at its round.
func (s *simulatedStates) noteAtSite(client int, f stateFile) error {
	d := s.folder(client)
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	if _, err := d.unlink(func(other stateFile) bool { return other.round == f.round }); err != nil {
		return err
	}
	s.mu.Lock()
	s.unsaved[d] = f
	s.mu.Unlock()
	return os.WriteFile(d.path(f), nil, 0o600)
}

// beginRemote deletes the states that the script's run no longer needs, and returns the files for a call. It reports
// whether the state that the call names is missing.
func (s *siteStates) beginRemote(states remoteStates) (_ *statePaths, lost bool, err error) {
	var paths statePaths
	if states.Write != (stateName{}) {
		paths.Write = s.folder.draft()
	}
	_, err = s.folder.unlink(func(f stateFile) bool {
		if nameOfState(f) == states.Read {
			paths.Read = s.folder.path(f)
		}
		return !slices.Contains(states.Keep, nameOfState(f))
	})
	lost = states.Read != (stateName{}) && paths.Read == ""
	paths.Lost = lost && !s.resetLost
	return &paths, lost, err
}

// commitRemote keeps the state that the parent has written in a call.
func (s *siteStates) commitRemote(states remoteStates) error {
	f := states.Write.file()
	return s.commit(worker.SiteCall{Round: f.round, History: worker.SiteHistory{Generation: f.generation}})
}
