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

// Line is a curve of a [Panel]. X and Y pair up.
type Line struct {
	Name string // in the legend; "" for none
	X, Y []float64
}

// Panel is one part of a [Chart].
type Panel struct {
	Label string // of the Y axis
	Log   bool   // the Y axis goes by powers of ten; what is not above 0 is left out
	Lines []Line
	Aside bool // the legend stands right of the curves, which it would hide
	// Falling lines begin at the top left, so the legend stands at the lower right.
	Falling bool
}

// Chart draws panels under each other into an SVG file. They share the X axis, which is
// what label says and, with log set, goes by powers of ten. The file appears whole or not
// at all.
func Chart(path, label string, log bool, panels ...Panel) error {
	var aside vg.Length
	if slices.ContainsFunc(panels, func(p Panel) bool { return p.Aside }) {
		aside = 7 * vg.Centimeter
	}
	img := vgsvg.New(14*vg.Centimeter+aside, vg.Length(1+5*len(panels))*vg.Centimeter+aside/3)
	tiles := draw.Tiles{Rows: len(panels), Cols: 1, PadY: 4 * vg.Millimeter, PadTop: 3 * vg.Millimeter, PadBottom: 3 * vg.Millimeter, PadLeft: 3 * vg.Millimeter, PadRight: 6*vg.Millimeter + aside}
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
