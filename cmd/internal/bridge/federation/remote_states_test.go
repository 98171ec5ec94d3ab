package federation

import (
	"os"
	"slices"
	"testing"
)

// A site keeps exactly the states to which the script's run can return, and reads none that the run has undone.
func TestRemoteStates(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, quiet := t.TempDir(), func(string) {}
	script, site := newSimulatedStates(dir, quiet), newSiteStates(&clientRequest{StateDir: t.TempDir(), Name: "study"}, 7, "north")
	// train appends a letter to the site's state, and returns the result and the rounds of the site's files before.
	train := func(round uint64, letter string) (state string, rounds []uint64) {
		states, err := script.forSite(0, round, true)
		must(err)
		paths, lost, err := site.beginRemote(states)
		must(err)
		files, err := site.folder.list()
		must(err)
		for _, f := range files {
			rounds = append(rounds, f.round)
		}
		old, _ := os.ReadFile(paths.Read)
		if lost {
			old = []byte("lost:")
		}
		must(os.MkdirAll(string(site.folder), 0o700))
		must(os.WriteFile(paths.Write, append(old, letter...), 0o600))
		must(site.commitRemote(states))
		must(script.noteAtSite(0, states.Write.file()))
		return string(old) + letter, rounds
	}
	want := func(round uint64, letter, state string, rounds ...uint64) {
		t.Helper()
		if got, kept := train(round, letter); got != state || !slices.Equal(kept, rounds) {
			t.Errorf("round %d gives the state %q beside those of the rounds %v, want %q and %v", round, got, kept, state, rounds)
		}
	}
	want(1, "a", "a")
	want(2, "x", "ax", 1)
	want(2, "b", "ab", 1, 2) // The round is tried again.
	want(3, "c", "abc", 1, 2)
	must(script.Save(2, func() error { return nil }))
	want(4, "d", "abcd", 2, 3)
	script = newSimulatedStates(dir, quiet)
	must(script.Rewind(2))
	want(5, "e", "abe", 2) // The resumed run has not invited the site in rounds 3 and 4.
	must(os.RemoveAll(string(site.folder)))
	want(6, "f", "lost:f")
}
