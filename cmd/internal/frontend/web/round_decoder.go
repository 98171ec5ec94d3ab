package web

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"

	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// roundDecoder reads the metrics in the lines of a rounds file. It scans the compact JSON that our programs write, and
// leaves other lines to encoding/json, which is several times slower. The zero value is ready for use.
type roundDecoder struct {
	rest   []byte                     // what is left of the line
	failed bool                       // The line is not as our programs write it.
	known  map[string]measure.Measure // by the text of a measure up to its value
	values []measure.Value            // the buffer of the round's measures
}

// decode returns the metrics of a round, which are valid until the next call. It reports whether the line is a round.
func (d *roundDecoder) decode(line []byte) (watch.Round, bool) {
	var x watch.Round
	d.rest, d.failed = line, false
	d.object(func(key []byte) { d.field(&x, key) })
	if d.failed || len(d.rest) > 0 {
		var slow watch.Round
		err := json.Unmarshal(line, &slow)
		return slow, err == nil && isRound(&slow)
	}
	return x, isRound(&x)
}

// field reads the value of one key of a round.
func (d *roundDecoder) field(x *watch.Round, key []byte) {
	switch string(key) {
	case "round":
		round, err := strconv.ParseUint(string(d.until(',', '}')), 10, 64)
		x.Round = round
		d.failed = d.failed || err != nil
	case "time":
		x.Time = d.number()
	case "loss":
		x.Loss = d.number()
	case "accuracy":
		x.Accuracy = d.number()
	case "test_loss":
		x.TestLoss = d.number()
	case "client_accuracy":
		allocated(&x.Judged).ClientAccuracy = new(d.number())
	case "client_loss":
		allocated(&x.Judged).ClientLoss = d.number()
	case "consensus_distance":
		allocated(&x.Apart).Distance = d.number()
	case "worst_accuracy":
		allocated(&x.Apart).Worst = d.number()
	case "measures":
		x.Measures = d.measures()
	case "fit_metrics":
		x.FitMetrics = d.numbers()
	case "client_metrics":
		x.ClientMetrics = d.numbers()
	case "privacy":
		x.Privacy = &privacy.Report{} // Only its presence matters.
		d.skipValue()
	case "clients":
		d.skipClients()
	default:
		d.skipValue()
	}
}

// allocated returns *p, after it has replaced nil by a new value.
func allocated[T any](p **T) *T {
	if *p == nil {
		*p = new(T)
	}
	return *p
}

// take consumes the next byte if it is c, and reports whether it was.
func (d *roundDecoder) take(c byte) bool {
	if d.failed || len(d.rest) == 0 || d.rest[0] != c {
		return false
	}
	d.rest = d.rest[1:]
	return true
}

func (d *roundDecoder) expect(c byte) { d.failed = !d.take(c) }

// cut consumes and returns the next n bytes. A negative n means that a search has failed.
func (d *roundDecoder) cut(n int) (text []byte) {
	if d.failed = d.failed || n < 0; d.failed {
		return nil
	}
	text, d.rest = d.rest[:n], d.rest[n:]
	return text
}

// until consumes and returns the text before the next a or b.
func (d *roundDecoder) until(a, b byte) []byte {
	for i, c := range d.rest {
		if c == a || c == b {
			return d.cut(i)
		}
	}
	return d.cut(-1)
}

func (d *roundDecoder) number() float64 {
	x, err := strconv.ParseFloat(string(d.until(',', '}')), 64)
	d.failed = d.failed || err != nil || math.IsNaN(x) || math.IsInf(x, 0) // JSON has neither infinities nor NaN.
	return x
}

// object calls value with each key of an object. value must consume the key's value.
func (d *roundDecoder) object(value func(key []byte)) {
	d.expect('{')
	for more := true; more; more = d.take(',') {
		d.expect('"')
		key := d.until('"', '\\')
		d.expect('"')
		d.expect(':')
		value(key)
	}
	d.expect('}')
}

func (d *roundDecoder) numbers() map[string]float64 {
	all := map[string]float64{}
	d.object(func(key []byte) { all[string(key)] = d.number() })
	return all
}

// measures reads a list of measures. All lines repeat their names and titles, so each is decoded only once.
func (d *roundDecoder) measures() []measure.Value {
	const valueKey = `"value":` // No string contains this, because its quotes would be escaped.
	d.values = d.values[:0]
	d.expect('[')
	for more := true; more; more = d.take(',') {
		head := d.cut(bytes.Index(d.rest, []byte(valueKey)))
		d.cut(len(valueKey))
		d.values = append(d.values, d.measureOf(head).Of(d.number()))
		d.expect('}')
	}
	d.expect(']')
	return d.values
}

// measureOf decodes the text of a measure up to its value.
func (d *roundDecoder) measureOf(head []byte) measure.Measure {
	if m, ok := d.known[string(head)]; ok {
		return m
	}
	var v measure.Value
	if d.failed = d.failed || json.Unmarshal([]byte(string(head)+`"value":0}`), &v) != nil; d.failed {
		return v.Measure
	}
	if d.known == nil || len(d.known) > maxMetrics {
		d.known = map[string]measure.Measure{}
	}
	d.known[string(head)] = v.Measure
	return v.Measure
}

// skipClients skips the list of clients, which is most of a line. It has no lists and no text of users in it.
func (d *roundDecoder) skipClients() {
	if !d.take('[') {
		d.skipValue()
		return
	}
	d.cut(bytes.IndexByte(d.rest, ']'))
	d.expect(']')
}

// skipValue skips any value.
func (d *roundDecoder) skipValue() {
	depth, quoted := 0, false
	for i := 0; i < len(d.rest); i++ {
		switch c := d.rest[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case depth == 0 && (c == ',' || c == '}'):
			d.cut(i)
			return
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	d.failed = true
}
