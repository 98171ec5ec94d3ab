package search

// Plane is a grid over two random directions around a finished model. In a search it takes the
// place of training: a trial is the loss at one of its points.
type Plane struct {
	Model    string  `json:"model" yaml:"model"` // safetensors file on the workers' machines
	Digest   string  `json:"digest" yaml:"digest"`
	Points   int     `json:"points" yaml:"points"` // along each direction
	Range    float64 `json:"range" yaml:"range"`
	Norm     string  `json:"norm" yaml:"norm"`
	Seed     uint64  `json:"seed" yaml:"seed"`
	Examples int     `json:"examples" yaml:"examples"`
}

// IsZero reports whether there is none.
func (p Plane) IsZero() bool { return p == Plane{} }

// At is where point i lies along a direction.
func (p *Plane) At(i int) float64 { return p.Range * (2*float64(i)/float64(p.Points-1) - 1) }

// Search is the one that asks for all points, a row of them in each step.
func (p Plane) Search() Config {
	return Config{By: "grid", Trials: p.Points * p.Points, Parallel: p.Points, Minimise: "loss", Landscape: p}
}
