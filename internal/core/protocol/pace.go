package protocol

import "tributary/comm/wire"

// Pace holds a learner's throughput statistics since it began to train. It is the payload of the learner's call
// messages. Steps are inner steps; in Counted and Lost, a step in an update of one of P fragments counts 1/P.
type Pace struct {
	Seconds        float64
	Busy           float64 // seconds spent on inner steps
	Steps, Tokens  float64
	Counted, Lost  float64 // steps in updates that were applied, and that were discarded
	Sent, Received float64 // bytes of tensors
	Step, Upload   float64 // recent duration of an inner step and of an upload, in seconds
}

func (p *Pace) fields() []*float64 {
	return []*float64{&p.Seconds, &p.Busy, &p.Steps, &p.Tokens, &p.Counted, &p.Lost, &p.Sent, &p.Received, &p.Step, &p.Upload}
}

// Encode returns the fields of p as consecutive float64 values.
func (p Pace) Encode() []byte {
	var x []float64
	for _, f := range p.fields() {
		x = append(x, *f)
	}
	return wire.Bytes64(x)
}

// DecodePace parses a payload written by [Pace.Encode]. ok is false if it is too short, or if a value is neither 0 nor
// between 1e-18 and 1e18, the range that keeps quotients finite.
func DecodePace(payload []byte) (p Pace, ok bool) {
	fields := p.fields()
	x := make([]float64, len(fields))
	if len(payload) < 8*len(x) {
		return Pace{}, false
	}
	wire.CopyFloat64s(x, payload[:8*len(x)])
	for i, v := range x {
		if v != 0 && !(v >= 1e-18 && v <= 1e18) {
			return Pace{}, false
		}
		*fields[i] = v
	}
	return p, true
}
