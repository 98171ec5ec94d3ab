package plan

import (
	"fmt"
	"math"

	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
)

// senderCopies is the memory for a version that a sender keeps, in multiples of its size: the values, and their codes.
const senderCopies = 2

// coding returns the bounds for lossless coding, or nil if the job's tensors must stay raw. The length of a code tells of
// its values, even under TLS, and neither a privacy guarantee nor a secure sum allows for that.
func (p *Pipeline) coding() *protocol.Coding {
	if p.Privacy != nil || p.SecureSum != nil {
		return nil
	}
	if n := p.Network; n != nil {
		if !n.Large { // The broker carries the messages of small nodes.
			return &protocol.Coding{Versions: 1}
		}
		// A relay may receive and send each message. A worker needs that room for its own, if its relay is not on its machine.
		const versions = 2
		message, nodes := int64(n.MessageBytes()), int64((p.Ranks+p.Spec.Workers-1)/max(1, p.Spec.Workers))
		return &protocol.Coding{Versions: versions, ServerBytes: product(int64(p.Ranks), message, 1+versions*senderCopies),
			WorkerBytes: product(nodes, message, int64(n.Degree())+versions*senderCopies)}
	}
	versions := 2
	if p.Closing.Who == round.Everybody && p.Staleness == 0 {
		versions = 1
	}
	_, pull := p.StepBytes()
	return &protocol.Coding{Versions: versions, ServerBytes: product(pull, int64(versions), senderCopies), WorkerBytes: pull}
}

// explainCoding adds the row of [Pipeline.Explain] on lossless coding.
func (p *Pipeline) explainCoding(row func(name, format string, args ...any)) {
	c := p.coding()
	if c == nil {
		row("lossless", "never: the length of a coded tensor would tell of its values")
		return
	}
	text := "where a link is the limit, tensors are coded without loss"
	if c.WorkerBytes > 0 {
		server := min(c.ServerBytes, int64(p.perServer())*p.replicas()*p.Plan().CodingBytes(math.MaxInt64, p.Shards))
		text += fmt.Sprintf("; their bases then add up to %s to a server that can spare it, and %s to a worker",
			Rounded(protocol.HeapBytes(server)), Rounded(protocol.HeapBytes(c.WorkerBytes)))
	}
	row("lossless", "%s", text)
}
