package losses

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"tributary/objective"
	"tributary/tape"
)

// These are the values of request.Op.
const (
	opDescribe   = "describe"
	opEvaluate   = "evaluate"
	opInitialize = "initialize"
	opPredict    = "predict"
	opPrepare    = "prepare"
)

// maxLine limits the bytes in a request's JSON line, and maxNumbers limits how many numbers follow that line.
const (
	maxLine    = 1 << 20
	maxNumbers = 1 << 27
)

// request is a line of JSON. The numbers of Columns and then those of Along follow it, in little-endian order.
type request struct {
	Op string `json:"op"`
	settings
	Columns []matrix `json:"columns"`
	By      []string `json:"by"`    // columns to differentiate by
	Along   []matrix `json:"along"` // a vector for each of By; the reply then has vector-Hessian products in place of gradients

	scratch *scratch  // or nil
	memory  int64     // bytes that the request may take; 0 means no limit
	allowed []float64 // 0 for each logit of minus infinity, else 1; nil if there is none. See [objective.Allowed].
}

// scratch is the memory of a request, which the next one reuses: new pages cost more than most formulas.
type scratch struct {
	numbers []float64
	tape    tape.Tape
}

// scratches lets the garbage collector free the memory of a process that gets no more requests.
var scratches = sync.Pool{New: func() any { return new(scratch) }}

// reply is the answer to a request: a line of JSON, followed by the numbers of Columns.
type reply struct {
	Error       string       `json:"error,omitempty"`
	Description *description `json:"description,omitempty"`
	Columns     []matrix     `json:"columns,omitempty"`
}

// Serve answers the requests that it reads from the reader in, until EOF. A mistake in a request's content is reported
// in its reply. A request that cannot be decoded ends Serve, because the start of the next one is unknown. The argument
// memory is the machine's RAM in bytes, of which a request may use half; 0 means no limit.
func Serve(in io.Reader, out io.Writer, memory int64) error {
	r, w := bufio.NewReaderSize(in, maxLine), bufio.NewWriterSize(out, 1<<16)
	for {
		if _, err := r.Peek(1); err == io.EOF {
			return nil
		}
		room := scratches.Get().(*scratch)
		q, err := readRequest(r, room)
		if err != nil {
			return fmt.Errorf("reading a request: %w", err)
		}
		q.memory = memory / 2
		a, err := answer(q)
		if err != nil {
			a = reply{Error: err.Error()}
		}
		if err := writeReply(w, &a); err != nil {
			return fmt.Errorf("writing a reply: %w", err)
		}
		scratches.Put(room)
	}
}

func readRequest(r *bufio.Reader, s *scratch) (*request, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	q := &request{scratch: s}
	s.numbers = s.numbers[:0]
	if err := json.Unmarshal(line, q); err != nil {
		return nil, err
	}
	room := maxNumbers
	for _, matrices := range [][]matrix{q.Columns, q.Along} {
		for i := range matrices {
			m := &matrices[i]
			if min(m.Rows, m.Cols) < 0 || max(m.Rows, m.Cols) > maxNumbers || int64(m.Rows)*int64(m.Cols) > int64(room) {
				return nil, fmt.Errorf("%s is %d×%d: want at most %d numbers in a batch", m.Name, m.Rows, m.Cols, maxNumbers)
			}
			room -= m.Rows * m.Cols
			if err := s.readNumbers(r, m); err != nil {
				return nil, fmt.Errorf("%s: %w", m.Name, err)
			}
		}
	}
	return q, nil
}

func writeReply(w *bufio.Writer, a *reply) error {
	if err := json.NewEncoder(w).Encode(a); err != nil {
		return err
	}
	for _, m := range a.Columns {
		if err := writeNumbers(w, &m); err != nil {
			return err
		}
	}
	return w.Flush()
}

func answer(q *request) (reply, error) {
	f, err := newFormula(q.settings)
	if err != nil {
		return reply{}, err
	}
	if q.Op == opDescribe {
		return reply{Description: f.describe()}, nil
	}
	if t := f.Batch().Tape(); q.scratch != nil {
		*t = q.scratch.tape
		defer func() { q.scratch.tape = *t }()
	}
	if f.memory = q.memory; f.memory > 0 {
		f.Batch().Tape().Limit(f.memory)
	}
	compute := f.compute
	if q.Op == opEvaluate && slices.ContainsFunc(q.Columns, isMasked) {
		compute = f.computeMasked
	}
	columns, err := compute(q)
	if err != nil {
		return reply{}, fmt.Errorf("%s: %w", f.Name, err)
	}
	return reply{Columns: columns}, nil
}

func (f *formula) compute(q *request) (out []matrix, err error) {
	defer func() {
		if p := recover(); p != nil {
			out, err = nil, f.explain(q.Op, p, q.Columns)
		}
	}()
	if err := f.begin(q.Op, q.Columns); err != nil {
		return nil, err
	}
	if logits := find(q.Columns, "logits"); q.allowed != nil {
		f.Column(objective.Allowed, logits.Rows, logits.Cols, q.allowed)
	}
	switch b := f.Batch(); q.Op {
	case opEvaluate:
		return f.evaluate(q)
	case opInitialize:
		if f.Start != nil {
			f.First()
		}
		for _, t := range f.tensors {
			out = append(out, named(t.Name, b.Get(t.Name)))
		}
		return out, nil
	case opPredict:
		return []matrix{named("prediction", f.predict(b))}, nil
	case opPrepare:
		if f.Policy == nil || f.Policy.Prepare == nil {
			return nil, errors.New("the loss computes nothing from a whole rollout: leave out prepare")
		}
		f.Policy.Prepare(b)
		for _, name := range f.Policy.Prepared {
			if b.Has(name) && f.signature.takes(name) {
				out = append(out, named(name, b.Get(name)))
			}
		}
		return out, nil
	}
	return nil, fmt.Errorf("unknown request %q: install the package and its program worker from the same release", q.Op)
}

// evaluate returns the loss, then a gradient or a vector-Hessian product for each column in q.By, then the new values
// of the objective's buffers.
func (f *formula) evaluate(q *request) ([]matrix, error) {
	value, grads := f.Take(q.By...)
	if len(q.Along) > 0 {
		if len(q.Along) != len(q.By) {
			return nil, fmt.Errorf("got %d vectors for %d gradients", len(q.Along), len(q.By))
		}
		var vectors [][]float64
		for _, v := range q.Along {
			vectors = append(vectors, v.data)
		}
		grads = f.Along(vectors...)
	}
	out := []matrix{{Name: "loss", Rows: 1, Cols: 1, data: []float64{value}}}
	for i, g := range grads {
		m := named(q.By[i], g)
		m.Float32 = slices.ContainsFunc(q.Columns, func(c matrix) bool { return c.Name == m.Name && c.Float32 })
		out = append(out, m)
	}
	for _, t := range f.tensors {
		if t.Buffer {
			out = append(out, named(t.Name, f.Value(t.Name)))
		}
	}
	return out, nil
}

// predict converts the model's outputs into the objective's prediction: class logits, policy logits or a causal graph.
func (f *formula) predict(b *objective.Batch) tape.Value {
	switch {
	case f.Graph != nil:
		return f.Graph(b)
	case f.Answer != nil && len(f.tensors) > 0:
		return f.Answers()
	case f.Policy != nil && f.Policy.ActionValues:
		return f.Policy.Act(b, b.Get("logits"))
	}
	return b.Get("logits")
}

func named(name string, v tape.Value) matrix {
	return matrix{Name: name, Rows: v.Rows(), Cols: v.Cols(), data: v.Data()}
}
