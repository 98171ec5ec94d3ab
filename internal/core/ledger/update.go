package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"tributary/internal/base/bounded"
)

// Update describes one learner's update in a Close decision of a job with fragments (DiLoCo). The journals of all
// updates are enough to replay the run.
type Update struct {
	Steps  uint64 `json:"steps"` // inner steps that the update covers
	Tokens uint64 `json:"tokens"`
	Journal
}

// Journal is an excerpt from the list of actions that a learner's process performed between its inner steps. Excerpts
// may overlap.
type Journal struct {
	// Parent is the first incarnation of the process whose saved state this process resumed from, or 0. The list starts
	// with the parent's actions.
	Parent  uint64   `json:"parent,omitempty"`
	First   uint64   `json:"first"` // index of Actions[0] in the list
	Actions []Action `json:"actions"`
}

// Verb is the kind of an [Action].
type Verb string

// These are the actions that a learner performs between inner steps.
const (
	Load  Verb = "load"  // overwrites a fragment with a version
	Merge Verb = "merge" // applies the commit that produced a version
	Send  Verb = "send"  // makes an update relative to a version
	Read  Verb = "read"  // reads Streams from now on
)

// Action is one entry of a learner's [Journal]. The version of a fragment is the number of its commits.
type Action struct {
	At       uint64  `json:"at"` // inner steps before it
	Do       Verb    `json:"do"`
	Timeline uint64  `json:"timeline,omitempty"`
	Fragment int     `json:"fragment,omitempty"`
	Version  uint64  `json:"version,omitempty"`
	Run      uint64  `json:"run,omitempty"` // Send: first incarnation of the process
	Streams  Streams `json:"streams,omitempty"`
}

// Streams lists data streams as pairs of a rank and the number of batches read from it.
type Streams [][2]uint64

// After returns a copy of s with every stream advanced by n batches.
func (s Streams) After(n uint64) Streams {
	s = slices.Clone(s)
	for i := range s {
		s[i][1] += n
	}
	return s
}

// Offer is a learner's description of its update, together with the positions of its data streams.
type Offer struct {
	Update
	Streams Streams `json:"streams"`
}

// MaxOfferBytes limits the size of one encoded offer, and MaxOffersBytes the total size of the offers in one Close.
const (
	MaxOfferBytes  = 64 << 10
	MaxOffersBytes = 224 << 10
)

// Encode returns the offer as JSON. If that exceeds MaxOfferBytes, it truncates o.Actions; the next offer carries the
// rest.
func (o *Offer) Encode() []byte {
	for {
		b, err := json.Marshal(o)
		if err != nil {
			panic(err) // no field can fail to encode
		}
		if len(b) <= MaxOfferBytes || len(o.Actions) == 0 {
			return b
		}
		o.Actions = o.Actions[:len(o.Actions)/2]
	}
}

// DecodeOffer parses an offer written by [Offer.Encode], and checks that its streams name ranks below ranks. It never
// panics.
func DecodeOffer(b []byte, ranks int) (*Offer, error) {
	if len(b) > MaxOfferBytes {
		return nil, fmt.Errorf("a journal of %d bytes", len(b))
	}
	var o Offer
	if err := bounded.Unmarshal(b, &o, bounded.Limits{List: MaxRanks, Total: MaxOfferBytes}); err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	if slices.ContainsFunc(o.Streams, func(s [2]uint64) bool { return s[0] >= uint64(ranks) }) {
		return nil, errors.New("journal: no such rank")
	}
	return &o, nil
}

// Position returns the recorded number of batches read from the data stream of rank.
func (s *State) Position(rank int) uint64 {
	if rank >= len(s.Positions) {
		return 0
	}
	return s.Positions[rank]
}
