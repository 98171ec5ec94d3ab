package curves

import (
	"image/color"
	"math"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgimg"
)

// Tried holds the values that one hyperparameter took in the trials of a search.
type Tried struct {
	Name  string
	X     []float64 // the value in each trial
	Log   bool      // use a logarithmic axis
	Words []string  // labels for X = 0, 1, …; nil if the values are numeric
}

// Scatter writes a PNG file with one scatter plot per hyperparameter, which shows each trial's result against its
// value. result labels the Y axis, which is logarithmic if log is true. Later trials are darker, and the trial with the
// index best is red. results and every X have one element per trial.
func Scatter(path, result string, results []float64, best int, log bool, settings []Tried) error {
	columns := min(3, len(settings))
	rows := (len(settings) + columns - 1) / columns
	img := vgimg.NewWith(vgimg.UseWH(vg.Length(1+7*columns)*vg.Centimeter, vg.Length(1+6*rows)*vg.Centimeter), vgimg.UseDPI(120))
	tiles := draw.Tiles{Rows: rows, Cols: columns, PadX: 5 * vg.Millimeter, PadY: 5 * vg.Millimeter,
		PadTop: 3 * vg.Millimeter, PadBottom: 3 * vg.Millimeter, PadLeft: 3 * vg.Millimeter, PadRight: 6 * vg.Millimeter}
	canvas := draw.New(img)
	for i, s := range settings {
		p := panel("")
		p.X.Label.Text = s.Name
		if i%columns == 0 {
			p.Y.Label.Text = result
		}
		p.Y.Min, p.Y.Max = extent2(results)
		if log && p.Y.Min > 0 {
			p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, plot.TickerFunc(powers)
		}
		if len(s.Words) > 0 {
			p.NominalX(s.Words...)
			p.X.Min, p.X.Max = -0.5, float64(len(s.Words))-0.5
		} else {
			p.X.Tick.Marker = plot.TickerFunc(func(lo, hi float64) []plot.Tick { return round(lo, hi, 0) })
			if s.Log {
				p.X.Scale, p.X.Tick.Marker = plot.LogScale{}, plot.TickerFunc(sparsePowers)
			}
		}
		var top []plot.Plotter
		for k := range s.X {
			dots, err := plotter.NewScatter(points(s.X[k:k+1], results[k:k+1]))
			if err != nil || len(dots.XYs) == 0 {
				continue // not finite
			}
			grey := uint8(190 - 170*k/len(s.X))
			dots.Color, dots.Radius, dots.Shape = color.RGBA{grey, grey, 255, 255}, vg.Points(2.5), draw.CircleGlyph{}
			if k == best {
				dots.Color, dots.Radius = colors[1], vg.Points(4)
				top = append(top, dots)
			} else {
				p.Add(dots)
			}
		}
		p.Add(top...) // later trials crowd around the best one
		p.Draw(tiles.At(canvas, i%columns, i/columns))
	}
	return save(path, vgimg.PngCanvas{Canvas: img})
}

// extent2 is the range of the finite values, never empty.
func extent2(x []float64) (lo, hi float64) {
	return extent(points(x, x))
}

// sparsePowers are [powers] with as few labels as a narrow axis has room for.
func sparsePowers(lo, hi float64) []plot.Tick {
	ticks, every := powers(lo, hi), math.Ceil(math.Log10(hi/lo)/4)
	for i := range ticks {
		if e := math.Log10(ticks[i].Value) / every; len(ticks) > 5 && math.Abs(e-math.Round(e)) > 1e-9 {
			ticks[i].Label = ""
		}
	}
	return ticks
}
