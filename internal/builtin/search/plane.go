package search

// Plane describes a grid on a plane through a trained model's parameters, spanned by two random directions. In a search
// with a Plane, a trial does not train: it evaluates the loss at one grid point.
type Plane struct {
	Model    string  `json:"model" yaml:"model"` // safetensors file on the workers' machines
	Digest   string  `json:"digest" yaml:"digest"`
	Points   int     `json:"points" yaml:"points"` // along each direction
	Range    float64 `json:"range" yaml:"range"`
	Norm     string  `json:"norm" yaml:"norm"`
	Seed     uint64  `json:"seed" yaml:"seed"`
	Examples int     `json:"examples" yaml:"examples"`
}

// IsZero reports whether no plane is configured.
func (p Plane) IsZero() bool { return p == Plane{} }

// At returns the coordinate of grid point i along either direction, in [−Range, Range].
func (p *Plane) At(i int) float64 { return p.Range * (2*float64(i)/float64(p.Points-1) - 1) }

// Search returns the configuration of a grid search that evaluates every point of the plane, one row per step.
func (p Plane) Search() Config {
	return Config{By: "grid", Trials: p.Points * p.Points, Parallel: p.Points, Minimise: "loss", Landscape: p}
}
