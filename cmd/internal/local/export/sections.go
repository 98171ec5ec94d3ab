package export

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"tributary/cluster/admin"
	"tributary/internal/core/snapshot"
	"tributary/layout"
	"tributary/optim"
)

// paramsSection is the name of the checkpoint sections that hold the training parameters, as workers receive them.
const paramsSection = "params"

// sections reads a checkpoint's sections (named arrays, such as a chunk's parameters) from all of its shard files.
type sections struct {
	ctx    context.Context
	c      *admin.Checkpoint
	byName map[string][]place // the locations of the sections with each name, sorted by parameter range

	// Each reader's sections must be used in the order in which they were requested.
	values, small *admin.SectionReader      // of values for each parameter, and of other state
	latest        map[string]*sharedSection // the last request of each name from values
}

// place locates a section: the index of its file, its index in that file, and the range of parameters that it covers.
type place struct {
	file, entry int
	layout.Range
}

// newSections returns the sections of c. The caller must call close.
func newSections(ctx context.Context, c *admin.Checkpoint) *sections {
	s := &sections{ctx: ctx, c: c, byName: map[string][]place{}, latest: map[string]*sharedSection{},
		values: c.NewSectionReader(ctx, nil), small: c.NewSectionReader(ctx, nil)}
	for k, f := range c.Files {
		for i, e := range f.Sections {
			s.byName[e.Name] = append(s.byName[e.Name], place{k, i, layout.Range{Lo: e.Lo, Hi: e.Hi}})
		}
	}
	for _, places := range s.byName {
		slices.SortStableFunc(places, func(a, b place) int { return cmp.Compare(a.Lo, b.Lo) })
	}
	return s
}

func (s *sections) close() {
	s.values.Close()
	s.small.Close()
}

// sharedSection is a requested section, which may have the values of many small tensors.
type sharedSection struct {
	place
	pending *admin.PendingSection
	users   int // the tensors that have not read it yet
}

// tensorValues holds the requests for a tensor's values in the sections of one name.
type tensorValues struct {
	layout.Range
	sections []*sharedSection
	missing  func() error
}

// request requests the values for tensor t from the sections with the given name.
func (s *sections) request(name string, t *layout.Tensor) *tensorValues {
	v := &tensorValues{Range: layout.Range{Lo: t.Offset, Hi: t.Offset + t.Len}, missing: func() error { return s.lacks(name, t.Name) }}
	places := s.byName[name]
	for at := v.Lo; at < v.Hi; {
		i, _ := slices.BinarySearchFunc(places, at, func(p place, at int) int { return cmp.Compare(p.Hi-1, at) })
		if i == len(places) || places[i].Lo > at {
			break
		}
		p := places[i]
		if last := s.latest[name]; last == nil || last.place != p || last.users == 0 {
			s.latest[name] = &sharedSection{place: p, pending: s.values.Request(p.file, p.entry)}
		}
		s.latest[name].users++
		v.sections = append(v.sections, s.latest[name])
		at = p.Hi
	}
	return v
}

// each calls f with the values, section by section and in order, and frees them. It may be called once.
func (v *tensorValues) each(f func([]float32) error) error {
	at := v.Lo
	for _, shared := range v.sections {
		x, err := shared.pending.Wait()
		if err != nil {
			return err
		}
		if x.Range != shared.Range || len(x.F32) != x.Len() {
			return v.missing()
		}
		hi := min(v.Hi, x.Hi)
		if err := f(x.F32[at-x.Lo : hi-x.Lo]); err != nil {
			return err
		}
		at = hi
		shared.users--
		if shared.users == 0 {
			snapshot.Recycle([]snapshot.Section{*x})
			shared.pending = nil
		}
	}
	if at < v.Hi {
		return v.missing()
	}
	return nil
}

// requestSmall requests a section of which each shard has a complete copy. It returns nil if there is none.
func (s *sections) requestSmall(name string) *admin.PendingSection {
	if places := s.byName[name]; len(places) > 0 {
		return s.small.Request(places[0].file, places[0].entry)
	}
	return nil
}

func (s *sections) lacks(section, of string) error {
	return fmt.Errorf("the checkpoint at step %d lacks the section %q of %q", s.c.Step(), section, of)
}

// served returns the name of the sections that hold the values of t for evaluation and serving. These are normally the
// parameters, but some optimizer rules keep separate values for that purpose in a slot.
func (s *sections) served(t *layout.Tensor) string {
	rule := s.c.Plan.Rule.Spec()
	for i := range rule.Slots {
		if slot := &rule.Slots[i]; slot.Name == rule.Eval && rule.Beside == "" && !t.Buffer && perParameter(slot, t) {
			return "slot/" + slot.Name
		}
	}
	return paramsSection
}

// perParameter reports whether a slot of the optimizer's state has a value for each parameter of t.
func perParameter(slot *optim.Slot, t *layout.Tensor) bool {
	in := slot.In(t)
	return in != nil && in.Class == optim.Element && (slot.By == nil || !t.Buffer)
}
