package job

import (
	"reflect"

	"tributary/internal/base/exact"
)

// DefaultsVersion identifies the defaults with which a job was submitted. A release that changes a default adds a
// version, and a row to [formerDefaults].
type DefaultsVersion int

// These are the versions of the defaults.
const (
	FirstDefaults DefaultsVersion = iota + 1 // up to release 0.1.0
	FixedDefaults                            // releases 0.2.0 to 0.10.0
	SizedDefaults                            // The defaults of the built-in jobs depend on the size of their table.

	currentDefaults = SizedDefaults
)

// formerDefault is a field whose default was different in an earlier release.
type formerDefault struct {
	field string
	until DefaultsVersion // the last version that may have had the other default
	// keep gives s the value of old, if s has today's default and old has the former one.
	keep func(s *Spec, old *Record)
}

// swap sets *now to former if it has the value today, and stored is former.
func swap[T comparable](now *T, today, stored, former T) {
	if *now == today && stored == former {
		*now = former
	}
}

var formerDefaults = []formerDefault{
	{"servers", FirstDefaults, func(s *Spec, old *Record) { swap(&s.Servers, 0, old.Spec.Servers, 1) }},
	{"timeouts.replace", FirstDefaults, func(s *Spec, old *Record) {
		swap(&s.Timeouts.Replace, Default().Timeouts.Replace, old.Spec.Timeouts.Replace, 0)
	}},
	{"chunks", FirstDefaults, keepChunks},
	{"aggregate.hyper", FirstDefaults, func(s *Spec, old *Record) {
		if s.HasFragments() && old.Spec.Aggregate.Hyper == nil && reflect.DeepEqual(s.Aggregate.Hyper, map[string]any{"by_tensor": true}) {
			s.Aggregate.Hyper = nil
		}
	}},
	{"federated.max_delta", FixedDefaults, func(s *Spec, old *Record) {
		swap(&s.Federated.MaxDelta, 0, old.Spec.Federated.MaxDelta, DefaultMaxDelta)
	}},
	{"federated.min_available_nodes", FixedDefaults, func(s *Spec, old *Record) {
		swap(&s.Federated.MinAvailableNodes, 0, old.Spec.Federated.MinAvailableNodes, 2)
	}},
	{"federated.all_sites", FixedDefaults, func(s *Spec, old *Record) { swap(&s.Federated.AllSites, true, old.Spec.Federated.AllSites, false) }},
	{"checkpoint.every", FixedDefaults, func(s *Spec, old *Record) {
		if s.HasRegisteredClients() {
			swap(&s.Checkpoint.Every, 1, old.Spec.Checkpoint.Every, DefaultCheckpointRounds)
		}
	}},

	// No job file can name the former values of these fields, so a job of any release keeps them.
	{"privacy.large_orders", currentDefaults, func(s *Spec, old *Record) {
		swap(&s.Privacy.LargeOrders, true, old.Spec.Privacy.LargeOrders, false)
	}},
	{"federated.holdout_by", currentDefaults, func(s *Spec, old *Record) {
		if was := old.Spec.Federated.HoldoutBy; was != ByValues {
			s.Federated.HoldoutBy = was
		}
	}},
	{"search.version", currentDefaults, func(s *Spec, old *Record) {
		if was := &old.Spec.Search; was.Version < s.Search.Version {
			if s.Search.Version = was.Version; was.Version == 0 || was.RunsCommand() {
				s.Search.Defaults = was.Defaults
			}
		}
	}},
}

// WithFormerDefaults returns a copy of r, a job that is described again, for comparison with old, the stored job of
// that name. A field that the user has not named ([Record.Named]) takes the stored value if that was a default of the
// storing release. Any other difference stays, including a setting that the user has removed.
func (r *Record) WithFormerDefaults(old *Record) *Record {
	c, s := *r, *r.Spec.KeepingCommand(old.Spec)
	for _, d := range formerDefaults {
		if old.Defaults <= d.until && (r.Named == nil || !r.Named(d.field)) {
			d.keep(&s, old)
		}
	}
	s.Data.Reading = old.Spec.Data.Reading
	if was := old.Spec.Federated.Config; reflect.DeepEqual(exact.Floats(s.Federated.Config), was) { // Early releases stored no integers.
		s.Federated.Config = was
	}
	c.Spec = &s
	return &c
}
