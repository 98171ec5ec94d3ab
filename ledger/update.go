package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"tributary/internal/bounded"
)

// Update is what a Close records of a learner's update in a job with fragments. The journals of
// all updates are enough to replay the run.
type Update struct {
	Steps  uint64 `json:"steps"` // inner steps that it stands for
	Tokens uint64 `json:"tokens"`
	Journal
}

// Journal is a part of the list of all that a learner's process has done between its inner steps.
// Parts may overlap.
type Journal struct {
	// Parent is the process whose saved state this one resumed from, by its first incarnation. The
	// list begins with that process's actions; 0: there is none.
	Parent  uint64   `json:"parent,omitempty"`
	First   uint64   `json:"first"` // index of Actions[0] in the list
	Actions []Action `json:"actions"`
}

// Verb is the kind of an [Action].
type Verb string

// What a learner does between inner steps.
const (
	Load  Verb = "load"  // overwrites a fragment with a version
	Merge Verb = "merge" // applies the commit that made a version
	Send  Verb = "send"  // makes an update relative to a version
	Read  Verb = "read"  // reads Streams from now on
)

// Action is one thing that a learner did. The version of a fragment is the number of its commits.
type Action struct {
	At       uint64  `json:"at"` // inner steps before it
	Do       Verb    `json:"do"`
	Timeline uint64  `json:"timeline,omitempty"`
	Fragment int     `json:"fragment,omitempty"`
	Version  uint64  `json:"version,omitempty"`
	Run      uint64  `json:"run,omitempty"` // Send: first incarnation of the process
	Streams  Streams `json:"streams,omitempty"`
}

// Streams are pairs of a rank and its position: the number of batches read from it.
type Streams [][2]uint64

// After returns the streams as they are n batches later.
func (s Streams) After(n uint64) Streams {
	s = slices.Clone(s)
	for i := range s {
		s[i][1] += n
	}
	return s
}

// Offer is an update as a learner describes it, with the positions that its streams have reached.
type Offer struct {
	Update
	Streams Streams `json:"streams"`
}

// Limits of encoded offers: of one, and of all that a Close counts.
const (
	MaxOfferBytes  = 64 << 10
	MaxOffersBytes = 224 << 10
)

// Encode is the offer as JSON. It shortens a journal that is too long: the next offer has the rest.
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

// DecodeOffer reads what Encode wrote, in a job with so many ranks. It never panics.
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

// Position is the recorded number of batches that were read from a rank's stream.
func (s *State) Position(rank int) uint64 {
	if rank >= len(s.Positions) {
		return 0
	}
	return s.Positions[rank]
}
