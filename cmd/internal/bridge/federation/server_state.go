package federation

import (
	"errors"
	"fmt"
	"path/filepath"
)

// serverState manages the files of what the hooks and the central evaluation of a simulation share: server_state(), and
// the script's random generators. The parent keeps both in its memory, and writes them in the last call of a round.
type serverState struct {
	run                *study
	values, generators serverFiles
	states             *simulatedStates // It syncs and prunes their folders along with those of the clients.
	hooks              bool             // whether the run has hooks
}

// serverFiles holds one part of a [serverState].
type serverFiles struct {
	folder stateFolder
	first  string // the file from which the run resumes, if any
}

// newServerState returns the state of the run, whose folder has the given absolute path.
func newServerState(run *study, absolute string, states *simulatedStates, hooks bool) *serverState {
	in := func(name string) serverFiles { return serverFiles{folder: stateFolder(filepath.Join(absolute, name))} }
	return &serverState{run: run, values: in("server"), generators: in("generators"), states: states, hooks: hooks}
}

// Rewind implements [federated.SiteStates] for the server's state and the clients' states.
func (s *serverState) Rewind(round uint64) error {
	err := errors.Join(s.run.migrate(round), s.states.Rewind(round), s.values.rewind(round), s.generators.rewind(round))
	if err == nil && s.hooks && round > 0 && s.values.first == "" {
		s.states.warn(fmt.Sprintf("the run in %s resumes after round %d, and what its hooks have kept in variables is not restored: "+
			"if they keep anything between rounds, put it into tributary.server_state()", s.run.dir, round))
	}
	return err
}

// Save implements [federated.SiteStates] for the server's state and the clients' states.
func (s *serverState) Save(round uint64, saveRun func() error) error {
	return s.states.Save(round, saveRun)
}

// addPaths gives a call its files. last says whether the call ends its round.
func (s *serverState) addPaths(c *call, last bool) {
	c.State, c.Generators = s.values.paths(last), s.generators.paths(last)
}

// commit keeps the files that the parent has written at the end of a round.
func (s *serverState) commit(round uint64, r *callResult) (err error) {
	if r.Stored {
		err = s.states.keepDraft(s.values.folder, round)
	}
	if r.StoredGenerators && err == nil {
		err = s.states.keepDraft(s.generators.folder, round)
	}
	if err != nil {
		return fmt.Errorf("the files of server_state() and of the script's generators: %w", err)
	}
	return nil
}

func (f *serverFiles) rewind(round uint64) error {
	if err := f.folder.remove(func(x stateFile) bool { return x.round > round }); err != nil {
		return err
	}
	paths, err := f.folder.pathsFor(round, false)
	f.first = paths.Read
	return err
}

func (f *serverFiles) paths(writes bool) *statePaths {
	paths := &statePaths{Read: f.first}
	if writes {
		paths.Write = f.folder.draft()
	}
	return paths
}
