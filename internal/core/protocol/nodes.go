package protocol

import (
	"cmp"
	"fmt"
)

// NeighbourWait describes that a node of a decentralized job waits for a neighbour. It names the workers of both.
func NeighbourWait(node int, worker string, neighbour int, neighbourWorker string) string {
	return fmt.Sprintf("node %d (%s) waits for its neighbour, node %d (%s)", node, worker, neighbour, cmp.Or(neighbourWorker, "no worker"))
}
