package fedopt

import "tributary/internal/base/vec"

// A client with a training loop of its own follows a [Method] if it adds shift + pull·(w − x) to the gradient of each
// step, where x are the parameters that the round began with. The functions of this file do the rest.

// FitsOwnLoop reports whether such a client can follow o. It cannot make further passes over its data.
func (o *LocalWork) FitsOwnLoop() bool {
	return o.Adapt == 0 && o.Method != MimeLite && !(o.Method == Scaffold && o.option == 1)
}

// Shift fills shift from r.State and r.Beside, and returns the pull. The method must be [Scaffold] or [FedDyn].
func (o *LocalWork) Shift(shift []float32, r *Round[float32]) (pull float64) {
	if o.Method == Scaffold {
		vec.Sub(shift, r.Beside, r.State)
		return 0
	}
	vec.Scale(shift, -1, r.State)
	return o.alpha
}

// Finish fills r.Next and r.Extra after a loop that has followed [LocalWork.Shift] and ended at the parameters trained.
// Only [Scaffold] reads mean, the mean of the gradients before their correction.
//
// That mean is SCAFFOLD's new variate. For plain SGD it equals the paper's cᵢ − c − Δ/(steps·lr). That formula does not
// hold for momentum, Adam or a schedule, and training diverges with it.
func (o *LocalWork) Finish(r *Round[float32], trained, mean []float32) {
	if o.Method == Scaffold {
		copy(r.Next, mean)
		vec.Sub(r.Extra, mean, r.State)
		return
	}
	vec.Sub(r.Next, trained, r.X)
	vec.SubScaled(r.Next, r.State, float32(o.alpha), r.Next)
	for _, b := range r.Buffers {
		clear(r.Next[b.Lo:b.Hi])
	}
}
