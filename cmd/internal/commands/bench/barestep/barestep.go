// Package barestep implements a minimal synchronous AdamW step as a baseline for the product's step. It sends chunks of
// numbers over TCP, each after a four-byte index, with no header, validation, retransmission or failure handling.
package barestep

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sync/errgroup"

	"tributary/internal/base/vec"
)

// Size holds the dimensions of a run. Server and workers must agree on it.
type Size struct {
	Params  int `help:"Parameters." required:""`
	Workers int `help:"Workers." required:""`
	Steps   int `help:"Steps." required:""`
	Chunk   int `help:"Parameters in a chunk." required:""`
}

func (s Size) chunks() int { return (s.Params + s.Chunk - 1) / s.Chunk }

// part returns chunk i of x.
func (s Size) part(x []float32, i int) []float32 {
	return x[i*s.Chunk : min((i+1)*s.Chunk, s.Params)]
}

func bytes(x []float32) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(&x[0])), 4*len(x)) }

// send writes the chunk index i and then the chunk's values x, without copying x.
func send(c net.Conn, i int, x []float32) error {
	b := net.Buffers{binary.LittleEndian.AppendUint32(nil, uint32(i)), bytes(x)}
	_, err := b.WriteTo(c)
	return err
}

// number reads the index that precedes a chunk.
func number(c net.Conn, buf *[4]byte) (int, error) {
	_, err := io.ReadFull(c, buf[:])
	return int(binary.LittleEndian.Uint32(buf[:])), err
}

// server holds the model and its AdamW state. Like Tributary's shards, it alternates between two parameter buffers.
type server struct {
	Size
	w       [2][]float32
	m, v    []float32
	pushes  [][][]float32 // the received gradients, by chunk and worker
	arrived []atomic.Int32
	outs    []chan int // for each worker, the indexes of the chunks to send

	mu   sync.Mutex
	free [][]float32 // gradient buffers for reuse; guarded by mu
}

// Serve accepts the workers' connections and runs all steps.
func Serve(l net.Listener, size Size) error {
	s := &server{Size: size, m: make([]float32, size.Params), v: make([]float32, size.Params), pushes: make([][][]float32, size.chunks()),
		arrived: make([]atomic.Int32, size.chunks()), outs: make([]chan int, size.Workers)}
	for i := range s.w {
		s.w[i] = make([]float32, size.Params)
	}
	for i := range s.pushes {
		s.pushes[i] = make([][]float32, size.Workers)
	}
	var g errgroup.Group
	for r := range s.outs {
		s.outs[r] = make(chan int, 2*size.chunks())
		c, err := l.Accept()
		if err != nil {
			return err
		}
		g.Go(func() error { return s.read(c, r) })
		g.Go(func() error { return s.write(c, r) })
	}
	return g.Wait()
}

// read receives the gradients of worker r. It updates a chunk when all workers' gradients for it have arrived.
func (s *server) read(c net.Conn, r int) error {
	var buf [4]byte
	sum := make([]float32, 4096)
	for step := range s.Steps {
		for range s.chunks() {
			i, err := number(c, &buf)
			if err != nil {
				return err
			}
			g := s.take()[:len(s.part(s.m, i))]
			if _, err := io.ReadFull(c, bytes(g)); err != nil {
				return err
			}
			s.pushes[i][r] = g
			if int(s.arrived[i].Add(1)) == s.Workers {
				s.arrived[i].Store(0)
				s.update(i, step, sum)
			}
		}
	}
	return nil
}

func (s *server) take() []float32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.free); n > 0 {
		x := s.free[n-1]
		s.free = s.free[:n-1]
		return x
	}
	return make([]float32, s.Chunk)
}

var adamW = &vec.AdamCoef[float32]{B1: .9, A1: .1, B2: .999, A2: .001, Step: 1e-3, Root: 1, Eps: 1e-8, Decay: 1}

// update computes the next version of chunk i, in spans that stay in the CPU cache, and queues it for every worker.
func (s *server) update(i, step int, sum []float32) {
	from, to, m, v := s.part(s.w[step%2], i), s.part(s.w[(step+1)%2], i), s.part(s.m, i), s.part(s.v, i)
	weights, parts := slices.Repeat([]float64{1 / float64(s.Workers)}, s.Workers), make([][]float32, s.Workers)
	for lo := 0; lo < len(to); lo += len(sum) {
		hi := min(lo+len(sum), len(to))
		for r := range parts {
			parts[r] = s.pushes[i][r][lo:hi]
		}
		vec.Combine(sum[:hi-lo], parts, weights)
		vec.AdamW(to[lo:hi], from[lo:hi], sum[:hi-lo], m[lo:hi], v[lo:hi], adamW)
	}
	s.mu.Lock()
	for _, g := range s.pushes[i] {
		s.free = append(s.free, g[:cap(g)])
	}
	s.mu.Unlock()
	for _, out := range s.outs {
		out <- i
	}
}

// write sends each new version of a chunk to worker r.
func (s *server) write(c net.Conn, r int) error {
	version := make([]int, s.chunks())
	for range s.Steps * s.chunks() {
		i := <-s.outs[r]
		version[i]++
		if err := send(c, i, s.part(s.w[version[i]%2], i)); err != nil {
			return err
		}
	}
	return nil
}

// Work runs one worker, which pushes a constant gradient in every step. It returns the duration of each step.
func Work(addr string, size Size) ([]time.Duration, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	g, w := slices.Repeat([]float32{1e-3}, size.Params), make([]float32, size.Params)
	var took []time.Duration
	for range size.Steps {
		begin := time.Now()
		var pushing errgroup.Group
		pushing.Go(func() error {
			for i := range size.chunks() {
				if err := send(c, i, size.part(g, i)); err != nil {
					return err
				}
			}
			return nil
		})
		var buf [4]byte
		for range size.chunks() {
			i, err := number(c, &buf)
			if err != nil {
				return nil, err
			}
			if _, err := io.ReadFull(c, bytes(size.part(w, i))); err != nil {
				return nil, err
			}
		}
		if err := pushing.Wait(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(begin))
	}
	return took, nil
}
