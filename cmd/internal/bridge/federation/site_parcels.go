package federation

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// These are the parts of a call from a script to a site, and of the site's reply. Vectors are little-endian float32.
const (
	headPart       = iota // a [remoteCall] or a [remoteReply] as JSON
	modelPart             // the parameters; in a reply it is empty if fit has not changed them
	correctionPart        // the shift of a [correction]; in a reply, its mean
	attachmentPart        // an [attachment]
	parcelParts
)

// attachment locates bytes in region 0 that pass unchanged between the Python code of a script and that of a site.
// They hold the bulk values of a config, or a result for the hook aggregate.
type attachment struct {
	At    int `json:"at"` // The parent writes its own attachment there too.
	Bytes int `json:"bytes"`
}

// greeting describes the job to a site that joins a script.
type greeting struct {
	Record json.RawMessage `json:"record"`
	Script json.RawMessage `json:"script"` // It passes unchanged from the script's parent to the site's.
}

// methodFinal is the method of the last call to a site, which brings the final parameters.
const methodFinal = "final"

// remoteCall is the head of a call to a site.
type remoteCall struct {
	Method string          `json:"method"`
	Round  uint64          `json:"round"`
	Config json.RawMessage `json:"config,omitempty"`
	Pull   float64         `json:"pull,omitempty"` // see [correction]
	States remoteStates    `json:"states"`
	// Timeout is timeouts.step, which a resume may have changed since the greeting.
	Timeout job.Duration `json:"timeout,omitempty"`
}

// remoteReply is the head of a site's reply.
type remoteReply struct {
	callResult
	LostState bool `json:"lost_state"` // The site lacks the state that the call names.
}

// maxReplyHead limits the head of a reply, in bytes. A site drops the metrics beyond [measure.Limits], so it needs less.
const maxReplyHead = 64 << 10

// replyTerms says what a site's reply to one call may contain.
type replyTerms struct {
	trains     bool
	corrected  bool      // The reply must count its steps.
	trained    []float32 // receives the model; nil if the reply has none
	mean       []float32 // receives the mean of a correction; nil if the reply has none
	attachment job.Bytes // the limit of the attachment
}

// room implements [sitelink.Room].
func (t *replyTerms) room(lengths []uint64) ([][]byte, error) {
	if len(lengths) != parcelParts {
		return nil, fmt.Errorf("it has %d parts, want %d", len(lengths), parcelParts)
	}
	if n := lengths[headPart]; n > maxReplyHead {
		return nil, fmt.Errorf("its metrics take %d bytes, and the limit is %d", n, maxReplyHead)
	}
	if n := lengths[attachmentPart]; n > uint64(t.attachment) {
		return nil, fmt.Errorf("its arrays and metrics for aggregate take %d bytes beside the model, and the limit is %d, "+
			"which is memory_budget divided by the number of sites: return less, or resume with a larger memory_budget", n, uint64(t.attachment))
	}
	buffers := make([][]byte, parcelParts)
	for part, vector := range map[int][]float32{modelPart: t.trained, correctionPart: t.mean} {
		if n := lengths[part]; n == 4*uint64(len(vector)) && n > 0 {
			buffers[part] = attach.Raw(vector)
		} else if n > 0 {
			return nil, fmt.Errorf("it has a vector of %d bytes, want %d", n, 4*len(vector))
		}
	}
	buffers[headPart] = make([]byte, lengths[headPart])
	buffers[attachmentPart] = make([]byte, lengths[attachmentPart])
	return buffers, nil
}

// decode returns the head of a reply whose parts have fitted [replyTerms.room], or an error if it is malformed.
func (t *replyTerms) decode(parts [][]byte) (r remoteReply, err error) {
	if json.Unmarshal(parts[headPart], &r) != nil { // The error could quote the site's bytes.
		return remoteReply{}, errors.New("its head is not the JSON of a result")
	}
	if r.Failed {
		if !measure.ValidName(r.Reason) {
			r.Reason = watch.Failed
		}
		return remoteReply{callResult: callResult{Failed: true, Reason: r.Reason}}, nil
	}
	switch {
	case r.Examples < 0 || r.Examples != math.Trunc(r.Examples) || r.Examples > 1<<53 || t.trains && r.Examples == 0:
		err = fmt.Errorf("it reports %v examples", r.Examples)
	case r.Loss != nil && math.Abs(*r.Loss) > math.MaxFloat32:
		err = fmt.Errorf("it reports a loss of %v", *r.Loss)
	case r.Steps < 0 || r.Steps > math.MaxInt32 || t.corrected && r.Steps == 0:
		err = fmt.Errorf("it reports %d steps", r.Steps)
	case len(parts[correctionPart]) != 4*len(t.mean):
		err = errors.New("it lacks the mean gradient")
	}
	return r, err
}

// readAttachment returns a copy of the attachment that the parent has written at an offset.
func (p *parent) readAttachment(at, size int) ([]byte, error) {
	if size < 0 {
		return nil, attach.ErrUsage.Errorf("attachment_bytes is %d", size)
	}
	data := make([]byte, size)
	if err := p.Conn.Memory.Read(data, int64(at)); err != nil {
		return nil, err
	}
	return data, nil
}

// writeAttachment gives the parent an attachment at an offset.
func (p *parent) writeAttachment(at int, data []byte) (*attachment, error) {
	if err := p.Conn.Memory.Write(data, int64(at)); err != nil {
		return nil, err
	}
	return &attachment{At: at, Bytes: len(data)}, nil
}
