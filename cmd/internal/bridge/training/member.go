package training

import (
	"cmp"
	"unsafe"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/base/packed"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

// member is the job that the parent works with, and the parent's worker in it.
type member struct {
	*Core
	pipe   *plan.Pipeline // of the job that the parent has joined, follows, or reads rows from
	record *job.Record    // the record of the job that the worker has joined

	worker     *client.Worker // nil until the parent has opened a job
	workerName string         // differs from the parent's name if the worker is shared
	steps      stepper        // the worker, or the script's seat if the worker is shared
	leave      func() error   // ends steps
	now        client.Work    // the current work: the step, parameters and ranks that the latest pull returned

	format  *packed.Format // of the parent's vectors; nil means float32
	widened attach.Area    // holds now.Params if the worker has them packed and the parent takes float32
}

// needsJob is the [attach.Guard] of an operation on the job that the parent has joined with "open".
func (m *member) needsJob(op string) error {
	if m.worker == nil {
		return cmp.Or(m.NeedsCluster(op), attach.ErrUsage.Errorf("%q before open", op))
	}
	return nil
}

// mapParams tells the parent to map parameters of the current work, and returns their region.
func (m *member) mapParams(params []float32) (int, error) {
	return m.Conn.Memory.MapParams(m.worker, packed.Plain(params))
}

// share makes x readable for the parent, and returns its region. The parameters of the current work are mapped without
// a copy; x is nil for them if they are packed. Any other vector is copied to region 0.
func (m *member) share(x []float32) (int, error) {
	if unsafe.SliceData(x) == unsafe.SliceData(m.now.Params) {
		return m.mapWork()
	}
	return 0, m.Conn.Memory.Write(attach.Raw(x), 0)
}

// bufferFor returns the buffer and region for a rank's gradient or other vector (role), and has the parent map it once.
func (m *member) bufferFor(rank int, role optim.Role) ([]float32, int, error) {
	b := m.steps.BufferIn(nil, rank, role)
	region, err := m.Conn.Memory.MapBuffer(b)
	return b.Float32s(), region, err
}

// freeBuffers frees the gradient buffers that the worker no longer uses, and returns the regions for the parent to
// unmap.
func (m *member) freeBuffers() (regions []int) {
	m.steps.FreeBuffers(func(b client.Buffer) {
		if region, mapped := m.Conn.Memory.Forget(b); mapped {
			regions = append(regions, region)
		}
	})
	return regions
}

// valuesReply shares the vector x with the parent, and returns a reply that names the region of x.
func (m *member) valuesReply(step, version uint64, x []float32) (*work, error) {
	region, err := m.share(x)
	return &work{Step: step, Version: version, Params: region}, err
}
