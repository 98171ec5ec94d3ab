package training

import "strconv"

// number is a float that is sent as a string, because a loss can be NaN, which JSON lacks.
type number float64

// UnmarshalText implements [encoding.TextUnmarshaler].
func (n *number) UnmarshalText(text []byte) error {
	x, err := strconv.ParseFloat(string(text), 64)
	*n = number(x)
	return err
}

// work describes the step that the parent computes next.
type work struct {
	Step    uint64 `json:"step"`
	Version uint64 `json:"version"`
	Ranks   []int  `json:"ranks"`
	Gained  []int  `json:"gained,omitempty"`
	Leads   bool   `json:"leads,omitempty"`   // This worker serves the job's first rank.
	Params  int    `json:"params"`            // the memory region with the parameters
	Buffers []int  `json:"buffers,omitempty"` // for each of Ranks, the region into which the parent writes the gradient
	Unmap   []int  `json:"unmap,omitempty"`   // regions that the parent can unmap, since no reply names them again
	// LR holds the learning rates of this update: first the default group's, then one for each parameter group.
	LR []float64 `json:"lr,omitempty"`
	// Needs names the kinds of [query] that the parent may have to answer in this step.
	Needs []string `json:"needs,omitempty"`
	// Result asks the parent to write its new parameters into the buffer of the first of Ranks, even for a null push.
	// Shares asks it for a request "share" for each of these ranks. See [client.Work].
	Result bool  `json:"own_result,omitempty"`
	Shares []int `json:"shares,omitempty"`
}
