package job

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"tributary/internal/core/mask"
	"tributary/layout"
	"tributary/optim"
)

// SecureSum makes the sites of a federated job mask their updates, so that servers see only the sum.
type SecureSum struct {
	// Roster has a line "NAME KEY" for each site. A single entry is the path of a file with such lines, which
	// commands read before they submit the job.
	Roster []string `json:"roster" yaml:"roster"`
}

// NamesFile reports whether the roster is still the path of a file.
func (x *SecureSum) NamesFile() bool { return len(x.Roster) == 1 }

// HasSecureSum reports whether the job's servers see only the sum of its sites' updates.
func (s *Spec) HasSecureSum() bool { return s.SecureSum.Roster != nil }

// checkSecureSum checks the section secure_sum. rule is the update rule, or nil if that is invalid.
func (s *Spec) checkSecureSum(c *checker, rule optim.Rule[float32]) {
	if !s.HasSecureSum() {
		return
	}
	if s.Kind() != KindFederated {
		c.bad("secure_sum", "hides the updates of a federated job's sites: add the section federated, or leave it out")
		return
	}
	switch roster, err := mask.ParseRoster(s.SecureSum.Roster); {
	case s.SecureSum.NamesFile():
	case err != nil:
		c.bad("secure_sum.roster", "%v", err)
	case len(roster) != s.Federated.Clients:
		c.bad("federated.clients", "got %d, want the %d sites of secure_sum.roster", s.Federated.Clients, len(roster))
	}
	s.checkSecureRounds(c, rule)
}

// checkSecureRounds refuses the settings with which servers would see more than the sum over all sites.
func (s *Spec) checkSecureRounds(c *checker, rule optim.Rule[float32]) {
	const (
		all   = "every round needs every site"
		each  = "servers would need each update"
		state = "a state singles out a site"
	)
	f := &s.Federated
	local, _ := s.LocalWork() // checkLocal reports the error.
	reference := s.Shadow().Reference
	more := rule != nil && (rule.Spec().Beside != "" && !reference || len(rule.Spec().AllRoles()) > 1)
	greatest := slices.ContainsFunc(s.Model.Tensors, func(t layout.Tensor) bool { return t.Merge == layout.Greatest })
	for _, x := range []struct {
		path      string
		set       bool
		why, want string
	}{
		{"federated.fraction_train", f.FractionTrain < 1, all, "1"},
		{"federated.min_available_nodes", f.MinAvailableNodes > 0 && f.MinAvailableNodes < f.Clients, all, "0 for all"},
		{"closing", s.Closing.isSet(), all, "no quorum, deadline or late updates"},
		{"staleness", s.Staleness != 0, "all sites must train the same model", "0"},
		{"aggregate.rule", s.Aggregate.Name() != "mean", each, "mean"},
		{"aggregate.clip", s.Aggregate.Clip != 0, each, "0"},
		{"privacy", s.IsPrivate(), each, "noise that the sites add"},
		{"encoding.push", s.Encoding.Push != F32, each, "f32"},
		{"embeddings", s.HasTables(), each, "a tensor of the model"},
		{"model.tensors", greatest, each, "buffers that are merged by their mean"},
		{"optimizer.rule", local.Keeps() || more, state, "a strategy such as FedAvg, FedProx or FedAdam"},
		{"optimizer.shadow", reference, "servers could give one site another reference model", "a job that reads none"},
		{"rank_state", s.RankState, state, "false"},
	} {
		if x.set {
			c.bad(x.path, "does not go with secure_sum, because %s: want %s", x.why, x.want)
		}
	}
}

// FollowRoster gives s as many clients as its roster has sites, if it still has the number of old, which it amends.
func (s *Spec) FollowRoster(old *Spec) {
	f := &s.Federated
	roster, err := mask.ParseRoster(s.SecureSum.Roster)
	if err != nil || f.Clients != old.Federated.Clients {
		return
	}
	if f.MinAvailableNodes == f.Clients {
		f.MinAvailableNodes = len(roster)
	}
	f.Clients = len(roster)
}

// RosterWarning returns what a user must know who resumes the job old as s, or "" if the roster stays the same.
func (s *Spec) RosterWarning(old *Spec) string {
	if slices.Equal(s.SecureSum.Roster, old.SecureSum.Roster) {
		return ""
	}
	return "the sums before and after a change of the roster disclose roughly the update of a site that leaves or joins; " +
		"restart each site with the new roster"
}

// SitesDigest returns a hash of everything in the record that affects what sites compute. It leaves out the placement
// and the settings that may change while a site keeps its copy of the job.
func (r *Record) SitesDigest() ([sha256.Size]byte, error) {
	settings := r.Spec.tree()
	for path, e := range changeable {
		if e == onServers {
			delete(settings, path)
		}
	}
	b, err := json.Marshal([]any{settings, r.Tensors, r.Data, r.FrozenDigests, r.Resolved})
	if err != nil {
		return [sha256.Size]byte{}, fmt.Errorf("%w: %v", ErrRecord, err)
	}
	return sha256.Sum256(b), nil
}
