package machines

// A gradient that is not finite halts its job. If only one machine has computed one, its hardware may be at fault, so the
// launchers resume the job once without that machine's scripts. This file has the rules on which they agree.

// Halt says that a machine's scripts have ended because their job has halted, and that the job could be resumed on other
// machines with the same result.
type Halt struct {
	Job       string
	NotFinite bool   `json:",omitzero"` // A script of this machine has pushed a value that is not finite.
	Step      uint64 `json:",omitzero"` // the step of that push
}

// Exclusion says that a job was resumed without the scripts of one launcher. A launch has at most one.
type Exclusion struct {
	Halt           // of that launcher
	Host    string // See [State.Host].
	Started int64  // See [State.Started].
}

// Excludes reports whether the launcher with state s is the excluded one. A later launcher of its machine is not.
func (e Exclusion) Excludes(s State) bool {
	return e.Job != "" && e.Host == s.Host && e.Started == s.Started
}

// AwaitsResume reports whether the launcher would continue if its halted job were resumed.
func (s State) AwaitsResume() bool { return s.Halt.Job != "" && s.Exclusion.Job == "" && s.Stays() }

// Exclusion returns the exclusion of this launch, and reports whether there is one.
func (v View) Exclusion() (Exclusion, bool) {
	if place := v.First(func(s State) bool { return s.Exclusion.Job != "" }); place >= 0 {
		return v[place].Exclusion, true
	}
	return Exclusion{}, false
}

// DueExclusion returns the exclusion with which the halted job should be resumed now, and the place of the launcher that
// does so. The place is -1 if the job stays halted, or if scripts that still run may have further news.
func (v View) DueExclusion() (e Exclusion, resumer int) {
	suspects := v.Where(func(s State) bool { return s.Halt.NotFinite })
	_, hasExcluded := v.Exclusion()
	if len(suspects) != 1 || hasExcluded || !v.ScriptsEnded() || v.Any(State.Ends) || !v.allStarted(func(s State) bool { return s.Recovers }) {
		return Exclusion{}, -1
	}
	suspect := v[suspects[0]]
	canTrain := func(s State) bool { return s.AwaitsResume() && !s.Halt.NotFinite && s.Halt.Job == suspect.Halt.Job }
	return Exclusion{Halt: suspect.Halt, Host: suspect.Host, Started: suspect.Started}, v.First(canTrain)
}

// resumesScripts reports whether scripts that a halt has ended are about to start again.
func (v View) resumesScripts() bool {
	_, hasExcluded := v.Exclusion()
	_, resumer := v.DueExclusion()
	return resumer >= 0 || hasExcluded && v.Any(State.AwaitsResume)
}
