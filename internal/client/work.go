package client

import (
	"slices"

	"tributary/internal/base/packed"
	"tributary/optim"
)

// Work has the fields of [tributary/client.Work], which explains those for users.
type Work struct {
	Step    uint64
	Version uint64
	Params  []float32
	Prev    []float32
	Ranks   []int
	Served  int
	Roles   []optim.Role
	Update  uint64
	Phase   int
	Gained  []int
	Clients []int
	First   bool

	// Shadow is the reference or target model, for a caller that passes the work on. Pull leaves it nil;
	// [Worker.Reference] fetches it.
	Shadow []float32
	// Evaluate asks a registered client to evaluate Params, the model after round Update, and to call [Worker.Answer].
	// Ranks is then empty.
	Evaluate bool
	// Config is the JSON object of further settings that a steering process gave a registered client for this round, or "".
	Config string
	// Result and Shares are set only in the second phase of the rule external. Result asks for [Contribution.Result]
	// with the first of Ranks, and Shares lists other ranks whose shares that push should have in [Contribution.Shares].
	Result bool
	Shares []int
	// Packed replaces Params, which is then nil, in a worker with [Options.Packed].
	Packed packed.Vector
}

// Client implements [tributary/client.Work.Client].
func (w *Work) Client(rank int) int { return w.Clients[slices.Index(w.Ranks, rank)] }
