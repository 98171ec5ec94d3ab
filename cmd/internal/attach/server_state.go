package attach

import (
	"fmt"
	"path/filepath"
)

// serverState manages the file behind server_state(), which the hooks and the central evaluation of a simulation share.
// The parent keeps the value in its memory, and writes it in the last call of each round.
type serverState struct {
	folder stateFolder
	states *simulatedStates // It syncs and prunes the folder along with those of the clients.
	hooks  bool             // whether the run has hooks
	first  string           // the file from which the run resumes, if any
}

func newServerState(run string, states *simulatedStates, hooks bool) *serverState {
	return &serverState{folder: stateFolder(filepath.Join(run, "server")), states: states, hooks: hooks}
}

// Rewind implements [federated.SiteStates] for the server's state and the clients' states.
func (s *serverState) Rewind(round uint64) error {
	if err := s.states.Rewind(round); err != nil {
		return err
	}
	if err := s.folder.remove(func(f stateFile) bool { return f.round > round }); err != nil {
		return err
	}
	paths, err := s.folder.pathsFor(round, false)
	s.first = paths.Read
	if err == nil && s.hooks && round > 0 && s.first == "" {
		s.states.warn(fmt.Sprintf("the run in %s resumes after round %d, and what its hooks have kept in variables is not restored: "+
			"if they keep anything between rounds, put it into tributary.server_state()", filepath.Dir(string(s.folder)), round))
	}
	return err
}

// Save implements [federated.SiteStates] for the server's state and the clients' states.
func (s *serverState) Save(round uint64, saveRun func() error) error {
	return s.states.Save(round, saveRun)
}

// paths returns the files for a call. last says whether the call ends its round.
func (s *serverState) paths(last bool) *statePaths {
	paths := &statePaths{Read: s.first}
	if last {
		paths.Write = s.folder.draft()
	}
	return paths
}

// commit keeps the state that the parent has written at the end of a round.
func (s *serverState) commit(round uint64) error {
	if err := s.states.keepDraft(s.folder, round); err != nil {
		return fmt.Errorf("the files of server_state(): %w", err)
	}
	return nil
}
