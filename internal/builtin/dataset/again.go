package dataset

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// Again returns a copy of s in which the training examples with the given indices are appended a second time. The
// copy's digest also covers the indices.
func (s *Set) Again(indices []int) *Set {
	order := make([]int, s.Train.N, s.Train.N+len(indices))
	for i := range order {
		order[i] = i
	}
	d, more := *s.Train, *s
	d.only(append(order, indices...))
	more.Train = &d
	sum := sha256.Sum256(fmt.Append([]byte(s.Digest), indices))
	more.Digest = hex.EncodeToString(sum[:])
	return &more
}
