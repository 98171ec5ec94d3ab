package barestep

import (
	"net"
	"testing"

	"golang.org/x/sync/errgroup"
)

func TestSteps(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	size := Size{Params: 10_000, Workers: 3, Steps: 5, Chunk: 3000}
	var g errgroup.Group
	g.Go(func() error { return Serve(l, size) })
	for range size.Workers {
		g.Go(func() error {
			took, err := Work(l.Addr().String(), size)
			if len(took) != size.Steps {
				t.Errorf("%d steps, want %d", len(took), size.Steps)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}
