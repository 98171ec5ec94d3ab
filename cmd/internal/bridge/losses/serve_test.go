package losses

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/objective"
)

func encoded(line string, numbers ...float64) []byte {
	b, _ := binary.Append([]byte(line+"\n"), binary.LittleEndian, numbers) // Numbers of a fixed size cannot fail.
	return b
}

const crossEntropy = `{"op":"evaluate","rule":"comp_sum","by":["logits"],"columns":[{"name":"logits","rows":1,"cols":2},{"name":"labels","rows":1,"cols":1}]}`

// A mistake in one request does not affect the next.
func TestServe(t *testing.T) {
	var out bytes.Buffer
	if err := Serve(bytes.NewReader(slices.Concat(encoded(crossEntropy, 0, 0, 7), encoded(crossEntropy, 0, 0, 1))), &out, 0); err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(&out)
	var replies [2]reply
	for i := range replies {
		line, _ := r.ReadBytes('\n') // A missing line fails below.
		if err := json.Unmarshal(line, &replies[i]); err != nil {
			t.Fatal(err)
		}
	}
	if !strings.Contains(replies[0].Error, "logits 1×2") || replies[1].Error != "" {
		t.Errorf("got %+v, want an error that names the shapes and then a result", replies)
	}
	got := matrix{Rows: 3, Cols: 1}
	if err := new(scratch).readNumbers(r, &got); err != nil || !slices.Equal(got.data, []float64{math.Ln2, 0.5, -0.5}) {
		t.Errorf("got the value and gradient %v (%v)", got.data, err)
	}
}

func TestServeEndsOnBrokenRequests(t *testing.T) {
	for _, in := range [][]byte{encoded("{"), encoded(crossEntropy, 0), encoded(`{"columns":[{"rows":-1}]}`), encoded(`{"columns":[{"rows":65536,"cols":65536}]}`)} {
		if err := Serve(bytes.NewReader(in), io.Discard, 0); err == nil {
			t.Errorf("%q: got no error", in)
		}
	}
}

func TestBatchBeyondTheMemoryIsRefused(t *testing.T) {
	q := request{Op: opEvaluate, settings: settings{Rule: "neural_ndcg"}, By: []string{"scores"}, memory: 1e7}
	for _, name := range []string{"scores", "relevance", "list"} {
		q.Columns = append(q.Columns, matrix{Name: name, Rows: 100_000, Cols: 1, data: make([]float64, 100_000)})
	}
	if _, err := answer(&q); err == nil || !strings.Contains(err.Error(), "half of the memory") {
		t.Errorf("got %v", err)
	}
}

func TestSignatures(t *testing.T) {
	working := 0
	for _, name := range objective.Names() {
		if _, err := answer(&request{Op: opDescribe, settings: settings{Rule: name, Classes: 2, Inputs: 3}}); err == nil {
			working++
		} else if refused[name] == "" {
			t.Errorf("%v: add %s to special, or give its reason in refused", err, name)
		}
	}
	if all := len(objective.Names()); working*10 < all*8 {
		t.Errorf("%d of %d objectives work from Python, want 80 %%", working, all)
	}
}

func FuzzReadRequest(f *testing.F) {
	f.Add(encoded(crossEntropy, 0, 0, 1))
	f.Fuzz(func(t *testing.T, in []byte) {
		q, err := readRequest(bufio.NewReaderSize(bytes.NewReader(in), 1<<16), new(scratch))
		if err != nil {
			return
		}
		for _, m := range slices.Concat(q.Columns, q.Along) {
			if len(m.data) != m.Rows*m.Cols {
				t.Errorf("%d numbers for %d×%d", len(m.data), m.Rows, m.Cols)
			}
		}
	})
}
