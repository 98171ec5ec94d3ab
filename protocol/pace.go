package protocol

import "tributary/comm/wire"

// Pace is what a learner has measured of itself since it began to train: the tail of its calls.
// Steps are inner steps; one that is in an update of one of P fragments counts 1/P.
type Pace struct {
	Seconds        float64
	Busy           float64 // of those, spent on inner steps
	Steps, Tokens  float64
	Counted, Lost  float64 // steps; the others are not decided yet
	Sent, Received float64 // bytes of tensors
	Step, Upload   float64 // seconds that one has taken of late
}

func (p *Pace) fields() []*float64 {
	return []*float64{&p.Seconds, &p.Busy, &p.Steps, &p.Tokens, &p.Counted, &p.Lost, &p.Sent, &p.Received, &p.Step, &p.Upload}
}

// Encode returns the fields in their order, as float64.
func (p Pace) Encode() []byte {
	var x []float64
	for _, f := range p.fields() {
		x = append(x, *f)
	}
	return wire.Bytes64(x)
}

// DecodePace reads what Encode wrote. Every number is 0 or of a size that keeps quotients finite.
func DecodePace(tail []byte) (p Pace, ok bool) {
	fields := p.fields()
	x := make([]float64, len(fields))
	if len(tail) < 8*len(x) {
		return Pace{}, false
	}
	wire.CopyFloat64s(x, tail[:8*len(x)])
	for i, v := range x {
		if v != 0 && !(v >= 1e-18 && v <= 1e18) {
			return Pace{}, false
		}
		*fields[i] = v
	}
	return p, true
}
