package curves

import (
	"fmt"
	"math"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

// Line is one curve of a [Panel], through the points (X[i], Y[i]).
type Line struct {
	Name string // label in the legend; "" for none
	X, Y []float64
}

// Panel is one plot of a [Chart], with its own Y axis.
type Panel struct {
	Label string // label of the Y axis
	Log   bool   // use a logarithmic Y axis, and omit values that are not positive
	Lines []Line
	Aside bool // put the legend to the right of the plot, so that it hides no curve
	// Falling puts the legend at the lower right, for curves that begin at the top left.
	Falling bool
}

// Chart draws the panels one below the other and writes them atomically to the SVG file path. They share an X axis with
// the given label, which is logarithmic if log is true.
func Chart(path, label string, log bool, panels ...Panel) error {
	var aside vg.Length
	if slices.ContainsFunc(panels, func(p Panel) bool { return p.Aside }) {
		aside = 7 * vg.Centimeter
	}
	img := vgsvg.New(14*vg.Centimeter+aside, vg.Length(1+5*len(panels))*vg.Centimeter+aside/3)
	tiles := draw.Tiles{Rows: len(panels), Cols: 1, PadY: 4 * vg.Millimeter,
		PadTop: 3 * vg.Millimeter, PadBottom: 3 * vg.Millimeter, PadLeft: 3 * vg.Millimeter, PadRight: 6*vg.Millimeter + aside}
	lo, hi := math.Inf(1), math.Inf(-1)
	var grid [][]*plot.Plot
	for i, p := range panels {
		out := panel(p.Label)
		if out.Legend.Top, out.Legend.Left = true, true; p.Aside {
			out.Legend.XOffs = 12 * vg.Centimeter
		}
		if p.Falling {
			out.Legend.Top, out.Legend.Left, out.Legend.YOffs = false, false, 4*vg.Millimeter
		}
		for k, l := range p.Lines {
			if len(l.X) != len(l.Y) {
				return fmt.Errorf("curves: %q: %d values of x and %d of y", p.Label, len(l.X), len(l.Y))
			}
			xys := points(l.X, l.Y)
			if p.Log {
				xys = above0(xys)
			}
			curve(out, l.Name, xys, colors[(i+k)%len(colors)])
			for _, xy := range xys {
				lo, hi = min(lo, xy.X), max(hi, xy.X)
			}
		}
		if p.Log && out.Y.Max > out.Y.Min && out.Y.Min > 0 {
			out.Y.Scale, out.Y.Tick.Marker = plot.LogScale{}, plot.TickerFunc(sparsePowers)
		} else if !p.Log {
			out.Y.Min = min(0, out.Y.Min)
		}
		grid = append(grid, []*plot.Plot{out})
	}
	for i := range grid {
		p := grid[i][0]
		if hi > lo {
			p.X.Min, p.X.Max = lo, hi
		}
		if log && lo > 0 && hi > lo {
			p.X.Scale, p.X.Tick.Marker = plot.LogScale{}, plot.TickerFunc(powers)
		}
		if i == len(grid)-1 {
			p.X.Label.Text = label
		}
	}
	for i, row := range plot.Align(grid, tiles, draw.New(img)) {
		grid[i][0].Draw(row[0])
	}
	return save(path, img)
}
