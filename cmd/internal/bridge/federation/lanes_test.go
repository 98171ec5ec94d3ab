//go:build unix

package federation

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
)

// simulatingParent simulates two rounds of four clients with one parameter, over the protocol.
type simulatingParent struct {
	t      *testing.T
	socket net.Conn
	lines  *json.Decoder
	memory *os.File
	ended  chan error
}

// simulationLine is a line of the child.
type simulationLine struct {
	callLine
	Error string `json:"error"`
}

func startSimulation(t *testing.T, lanes int) *simulatingParent {
	dir := t.TempDir()
	memory, err := os.Create(filepath.Join(dir, "memory"))
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := net.Pipe()
	p := &simulatingParent{t: t, socket: ours, lines: json.NewDecoder(ours), memory: memory, ended: make(chan error, 1)}
	p.write(0, 10)
	go func() {
		log := slog.New(slog.DiscardHandler)
		p.ended <- training.Serve(t.Context(), attach.NewConn(theirs, memory, log), training.Options{Offline: true, Logger: log, Extension: Operations})
	}()
	t.Cleanup(func() {
		if err := cmp.Or(ours.Close(), <-p.ended, memory.Close()); err != nil {
			t.Error(err)
		}
	})
	p.send(`{"op":"simulate","simulation":{"dir":%q,"lanes":%d},"job":{"name":"x","federated":{"clients":4,"rounds":2},`+
		`"data":{"name":"local"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[1]}]}}}`, filepath.Join(dir, "run"), lanes)
	return p
}

func (p *simulatingParent) send(format string, values ...any) {
	if _, err := fmt.Fprintf(p.socket, format+"\n", values...); err != nil {
		p.t.Fatal(err)
	}
}

func (p *simulatingParent) next() (line simulationLine) {
	if err := p.lines.Decode(&line); err != nil {
		p.t.Fatal(err)
	}
	return line
}

func (p *simulatingParent) read(at int) float32 {
	var b [4]byte
	if _, err := p.memory.ReadAt(b[:], int64(at)); err != nil {
		p.t.Fatal(err)
	}
	return math.Float32frombits(binary.NativeEndian.Uint32(b[:]))
}

func (p *simulatingParent) write(at int, x float32) {
	if _, err := p.memory.WriteAt(attach.Raw([]float32{x}), int64(at)); err != nil {
		p.t.Fatal(err)
	}
}

// fit adds the client's number to the parameter. Client c has c+1 examples, so a round adds 2.
func (p *simulatingParent) fit(c *call) {
	at := c.Lane
	p.write(at.Trained, p.read(at.Params)+float32(c.Client))
	p.send(`{"op":"return","lane":%d,"result":{"examples":%d}}`, at.Index, c.Client+1)
}

// The parent waits until all lanes have a call, and answers the newest first.
func TestLanesTakeResultsInAnyOrder(t *testing.T) {
	for _, lanes := range []int{1, 4, 9} {
		p := startSimulation(t, lanes)
		var pending []*call
		line := p.next()
		for ; line.Call != nil; line = p.next() {
			if line.Call.Method != "fit" {
				p.send(`{"op":"return"}`)
			} else if pending = append(pending, line.Call); len(pending) >= min(lanes, 4) {
				for _, c := range slices.Backward(pending) {
					p.fit(c)
				}
				pending = nil
			}
		}
		if got := p.read(0); line.Error != "" || got != 14 {
			t.Errorf("%d lanes end with %v and the error %q, want 14", lanes, got, line.Error)
		}
	}
}

func TestResultForNoCallIsRefused(t *testing.T) {
	for _, lane := range []int{-1, 1} {
		p := startSimulation(t, 1)
		p.next()
		p.send(`{"op":"return","lane":%d}`, lane)
		if line := p.next(); !strings.Contains(line.Error, "which has no call") {
			t.Errorf("a result for lane %d gets %+v", lane, line)
		}
	}
}
