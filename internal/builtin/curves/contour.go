package curves

import (
	"fmt"
	"image/color"
	"math"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/palette/moreland"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgimg"
)

// Surface holds the loss on a square grid over two directions in parameter space.
type Surface struct {
	Name string
	Axis []float64   // grid coordinates, the same for both directions
	Z    [][]float64 // loss, indexed by the second direction and then the first
	Path [][2]float64
}

// Dims, Z, X and Y implement [plotter.GridXYZ] for its logarithm, cut at the limits of the
// picture.
type grid struct {
	*Surface
	lo, hi float64
}

func (g grid) Dims() (c, r int)   { return len(g.Axis), len(g.Axis) }
func (g grid) X(c int) float64    { return g.Axis[c] }
func (g grid) Y(r int) float64    { return g.Axis[r] }
func (g grid) Z(c, r int) float64 { return min(max(math.Log(g.Surface.Z[r][c]), g.lo), g.hi) }

// levels is how many contours a picture has.
const levels = 14

// Contours draws contour plots of the surfaces side by side and writes them atomically to the PNG file path. All plots
// use the same logarithmically spaced levels.
func Contours(path string, surfaces []Surface) error {
	lo, hi := math.Inf(1), math.Inf(-1)
	for _, s := range surfaces {
		for _, row := range s.Z {
			for _, z := range row {
				if l := math.Log(z); !math.IsNaN(l) && !math.IsInf(l, 0) {
					lo, hi = min(lo, l), max(hi, l)
				}
			}
		}
	}
	if !(hi > lo) {
		lo, hi = 0, 1
	}
	lines := make([]float64, levels)
	for i := range lines {
		lines[i] = lo + (hi-lo)*(float64(i)+0.5)/levels
	}
	columns := min(3, len(surfaces))
	rows := (len(surfaces) + columns - 1) / columns
	img := vgimg.NewWith(vgimg.UseWH(vg.Length(1+8*columns)*vg.Centimeter, vg.Length(1+8*rows)*vg.Centimeter), vgimg.UseDPI(120))
	tiles := draw.Tiles{Rows: rows, Cols: columns, PadX: 5 * vg.Millimeter, PadY: 5 * vg.Millimeter,
		PadTop: 3 * vg.Millimeter, PadBottom: 3 * vg.Millimeter, PadLeft: 3 * vg.Millimeter, PadRight: 6 * vg.Millimeter}
	for i := range surfaces {
		s := &surfaces[i]
		p := plot.New()
		p.Title.Text = s.Name
		p.X.Label.Text = fmt.Sprintf("loss from %.2g (blue) to %.2g (red)", math.Exp(lines[0]), math.Exp(lines[levels-1]))
		contour := plotter.NewContour(grid{s, lo, hi}, lines, moreland.SmoothBlueRed().Palette(levels))
		contour.Min, contour.Max = lo, hi // or each surface has its own colors
		p.Add(contour)
		var xys plotter.XYs
		for _, x := range s.Path {
			xys = append(xys, plotter.XY{X: x[0], Y: x[1]})
		}
		if len(xys) > 1 {
			curve(p, "", xys, color.Black)
		}
		p.X.Min, p.X.Max, p.Y.Min, p.Y.Max = s.Axis[0], s.Axis[len(s.Axis)-1], s.Axis[0], s.Axis[len(s.Axis)-1]
		p.Draw(tiles.At(draw.New(img), i%columns, i/columns))
	}
	return save(path, vgimg.PngCanvas{Canvas: img})
}
