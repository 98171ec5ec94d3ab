package worker

import (
	"errors"
	"fmt"

	"tributary/checkpoint"
	"tributary/internal/builtin/search"
	"tributary/internal/research/landscape"
	"tributary/layout"
)

// Read returns the parameters of the model's layers from the safetensors file at path.
func (a *LossSurface) Read(path string) ([]float32, error) {
	l, err := layout.New(a.all, 0)
	if err != nil {
		return nil, err
	}
	params, err := checkpoint.ReadSafetensors(path, l)
	if err != nil {
		return nil, err
	}
	return params[:a.size()], nil
}

// Plane is a grid in parameter space: a centre and the two directions along which a loss landscape is drawn.
type Plane struct {
	search.Plane
	Centre, First, Second []float64
}

// Plane returns the grid centred on params, with two random directions that are normalized as grid says.
func (a *LossSurface) Plane(grid search.Plane, params []float32) (*Plane, error) {
	p := &Plane{grid, make([]float64, len(params)), landscape.Draw(grid.Seed, 1, len(params)), landscape.Draw(grid.Seed, 2, len(params))}
	for i, x := range params {
		p.Centre[i] = float64(x)
	}
	for _, d := range [][]float64{p.First, p.Second} {
		if err := landscape.Normalise(a.Tensors(), p.Centre, d, grid.Norm, false); err != nil {
			return nil, err
		}
	}
	if landscape.Squares(p.First) == 0 {
		return nil, errors.New("all its matrices are 0, and their filters give directions their length")
	}
	return p, nil
}

// LossAt returns the loss at a grid point of p. Points are numbered row by row, and a row runs along the first
// direction.
func (a *LossSurface) LossAt(p *Plane, point int) float64 {
	if a.moved == nil {
		a.moved = make([]float32, len(p.Centre))
	}
	landscape.Along(a.moved, p.Centre, p.First, p.Second, p.At(point%p.Points), p.At(point/p.Points))
	return a.Loss(a.moved)
}

// landscape loads the model that search.landscape names, and returns a function that computes the loss at a grid point.
func (t *Task) landscape() (func(point int) float64, error) {
	grid := t.Spec.Search.Landscape
	a, err := t.LossSurface(grid.Examples)
	if err != nil {
		return nil, err
	}
	params, err := a.Read(grid.Model)
	if err == nil && checkpoint.Digest(params) != grid.Digest {
		err = fmt.Errorf("%s is another model here", grid.Model)
	}
	if err != nil {
		return nil, fmt.Errorf("search.landscape.model: %w: copy the file to the same path on this machine", err)
	}
	p, err := a.Plane(grid, params)
	return func(point int) float64 { return a.LossAt(p, point) }, err
}
