// Package curves plots the metrics of training runs and searches to image files.
package curves

import (
	"errors"
	"fmt"
	"image/color"
	"io"
	"math"
	"os"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgimg"

	"tributary/internal/base/atomicfile"
)

// colors are those of the runs of a picture, in turn.
var colors = []color.Color{
	color.RGBA{0x1f, 0x77, 0xb4, 0xff}, color.RGBA{0xd6, 0x45, 0x27, 0xff}, color.RGBA{0x2c, 0xa0, 0x2c, 0xff},
	color.RGBA{0x94, 0x67, 0xbd, 0xff}, color.RGBA{0x8c, 0x56, 0x4b, 0xff}, color.RGBA{0xe3, 0x77, 0xc2, 0xff},
	color.RGBA{0x7f, 0x7f, 0x7f, 0xff}, color.RGBA{0xbc, 0xbd, 0x22, 0xff}, color.RGBA{0x17, 0xbe, 0xcf, 0xff},
}

// Measured holds the curves of one run for [Compare]. Loss[i] was measured at Steps[i], and Acc[i] at AccSteps[i]. All
// runs in one image must use the same measure for Acc.
type Measured struct {
	Name                       string // label in the legend; a single run gets no legend
	Of                         string // title of the measure in Acc; empty means test accuracy
	Steps, Loss, AccSteps, Acc []float64
	// Distance optionally holds, for each of Steps, the consensus distance between the nodes of a decentralized run. It
	// is drawn in a separate panel on a logarithmic scale.
	Distance []float64
}

// Draw plots the training loss (in nats) and the test accuracy (0 to 1) against the updates, and writes the plot
// atomically to the PNG file path. It draws two panels with a common axis, or one if only one series has data. Points
// that are not finite are omitted. loss[i] belongs to steps[i], and acc[i] to accSteps[i].
func Draw(path string, steps, loss, accSteps, acc []float64) error {
	return Compare(path, "updates", []Measured{{Steps: steps, Loss: loss, AccSteps: accSteps, Acc: acc}})
}

// Compare is like [Draw], but plots several runs in one image. axis is the label of the X axis.
func Compare(path, axis string, runs []Measured) error {
	of := "test accuracy"
	if len(runs) > 0 && runs[0].Of != "" {
		of = runs[0].Of
	}
	loss, acc, apart := panel("training loss"), panel(of), panel("consensus distance")
	loss.Legend.Top = true // where falling curves leave room
	var all plotter.XYs
	accuracies := 0
	for i, r := range runs {
		if len(r.Distance) > 0 {
			if len(r.Distance) != len(r.Steps) {
				return fmt.Errorf("curves: %d distances at %d steps", len(r.Distance), len(r.Steps))
			}
			curve(apart, "", above0(points(r.Steps, r.Distance)), colors[i%len(colors)])
		}
		if len(r.Steps) != len(r.Loss) || len(r.AccSteps) != len(r.Acc) {
			return fmt.Errorf("curves: %d losses at %d steps, %d accuracies at %d", len(r.Loss), len(r.Steps), len(r.Acc), len(r.AccSteps))
		}
		l, a := points(r.Steps, r.Loss), points(r.AccSteps, r.Acc)
		all = append(append(all, l...), a...)
		accuracies += len(a)
		name, other := r.Name, colors[i%len(colors)]
		if len(runs) == 1 { // no legend, and each panel has its color
			name, other = "", colors[1]
		}
		curve(acc, name, a, other)
		if len(a) > 0 {
			name = "" // stands there
		}
		curve(loss, name, l, colors[i%len(colors)])
	}
	var panels []*plot.Plot
	if accuracies == 0 || accuracies < len(all) { // there are losses, or nothing
		panels = append(panels, loss)
	}
	if accuracies > 0 {
		panels = append(panels, acc)
	}
	if apart.Y.Min > 0 { // there are points
		apart.Y.Scale, apart.Y.Tick.Marker = plot.LogScale{}, plot.TickerFunc(powers)
		least, most := apart.Y.Min, apart.Y.Max
		for _, t := range powers(least/10, most*10) { // from tick to tick
			if t.Value <= least {
				apart.Y.Min = t.Value
			}
			if apart.Y.Max = t.Value; t.Value >= most && t.Value > least {
				break
			}
		}
		panels = append(panels, apart)
	}
	for _, p := range panels {
		p.X.Min, p.X.Max = extent(all)
	}
	panels[len(panels)-1].X.Label.Text = axis

	img := vgimg.NewWith(vgimg.UseWH(16*vg.Centimeter, vg.Length(1+6*len(panels))*vg.Centimeter), vgimg.UseDPI(120))
	tiles := draw.Tiles{Rows: len(panels), Cols: 1, PadY: 4 * vg.Millimeter,
		PadTop: 3 * vg.Millimeter, PadBottom: 3 * vg.Millimeter, PadLeft: 3 * vg.Millimeter, PadRight: 6 * vg.Millimeter}
	grid := make([][]*plot.Plot, len(panels))
	for i, p := range panels {
		grid[i] = []*plot.Plot{p}
	}
	for i, row := range plot.Align(grid, tiles, draw.New(img)) {
		panels[i].Draw(row[0])
	}
	return save(path, vgimg.PngCanvas{Canvas: img})
}

func panel(label string) *plot.Plot {
	p := plot.New()
	p.Y.Label.Text = label
	p.Legend.Padding = vg.Millimeter
	grid := plotter.NewGrid()
	grid.Vertical.Color, grid.Horizontal.Color = color.Gray{0xe4}, color.Gray{0xe4}
	p.Add(grid)
	p.Y.Min, p.Y.Max = 0, 1 // until there are points
	p.X.Tick.Marker = plot.TickerFunc(func(lo, hi float64) []plot.Tick { return round(lo, hi, 1) })
	p.Y.Tick.Marker = plot.TickerFunc(func(lo, hi float64) []plot.Tick { return round(lo, hi, 0) })
	return p
}

// curve adds a line to p, with dots if it has few points.
func curve(p *plot.Plot, name string, xys plotter.XYs, c color.Color) {
	if len(xys) == 0 {
		return
	}
	if p.Y.Min == 0 && p.Y.Max == 1 {
		p.Y.Min, p.Y.Max = math.Inf(1), math.Inf(-1)
	}
	// Both fail only without points, or with some that are not finite.
	if line, err := plotter.NewLine(xys); err == nil {
		line.Color, line.Width = c, vg.Points(1.3)
		p.Add(line)
		if name != "" {
			p.Legend.Add(name, line)
		}
	}
	if dots, err := plotter.NewScatter(xys); err == nil && len(xys) <= 40 {
		dots.Color, dots.Radius, dots.Shape = c, vg.Points(2), draw.CircleGlyph{}
		p.Add(dots)
	}
}

// points pairs x and y and drops what is not finite.
func points(x, y []float64) plotter.XYs {
	var out plotter.XYs
	for i := range x {
		if d := x[i] - x[i] + y[i] - y[i]; d == 0 {
			out = append(out, plotter.XY{X: x[i], Y: y[i]})
		}
	}
	return out
}

// mostTicks bounds the ticks of an axis.
const mostTicks = 8

// round are the ticks at multiples of 1, 2 or 5 times a power of ten, which is least
// at least: as many as an axis has room for.
func round(lo, hi, least float64) (ticks []plot.Tick) {
	if !(hi-lo > 1e-9*max(math.Abs(lo), math.Abs(hi))) { // flat but for rounding: multiples would not advance
		return []plot.Tick{{Value: lo, Label: strconv.FormatFloat(lo, 'g', 4, 64)}}
	}
	e := math.Floor(math.Log10((hi - lo) / mostTicks))
	step := math.Pow(10, e)
	for i := 0; step < least || (hi-lo)/step > mostTicks; i++ {
		step = []float64{2, 5, 10}[i%3] * math.Pow(10, e+float64(i/3))
	}
	// + 0, since a negative zero would be shown as one.
	for k := math.Ceil(lo/step-1e-9) + 0; k*step <= hi*(1+1e-9); k++ {
		ticks = append(ticks, plot.Tick{Value: k * step, Label: strconv.FormatFloat(k*step, 'g', 6, 64)})
	}
	return ticks
}

// powers are the ticks 1, 2 and 5 times the powers of ten between lo and hi, and
// the powers alone if that is too many.
func powers(lo, hi float64) (ticks []plot.Tick) {
	steps := []float64{1, 2, 5}
	if hi > 1e4*lo {
		steps = steps[:1]
	}
	for e := math.Floor(math.Log10(lo)); e <= math.Log10(hi); e++ {
		for _, m := range steps {
			if v := m * math.Pow(10, e); v >= lo && v <= hi {
				ticks = append(ticks, plot.Tick{Value: v, Label: strconv.FormatFloat(v, 'g', 3, 64)})
			}
		}
	}
	return ticks
}

// above0 drops what a logarithmic axis has no place for.
func above0(xys plotter.XYs) plotter.XYs {
	return slices.DeleteFunc(xys, func(p plotter.XY) bool { return p.Y <= 0 })
}

// extent is the range of the x axis, never empty.
func extent(xys plotter.XYs) (lo, hi float64) {
	lo, hi = math.Inf(1), math.Inf(-1)
	for _, p := range xys {
		lo, hi = min(lo, p.X), max(hi, p.X)
	}
	switch {
	case lo > hi:
		return 0, 1
	case lo == hi:
		return lo - 1, hi + 1
	}
	return lo, hi
}

// save replaces the file at path atomically, or writes to the pipe or device there.
func save(path string, c io.WriterTo) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return fmt.Errorf("curves: %w", err)
		}
		_, err = c.WriteTo(f)
		return errors.Join(err, f.Close())
	}
	if err := atomicfile.Replace(path, 0o666, func(f *os.File) error { _, err := c.WriteTo(f); return err }); err != nil {
		return fmt.Errorf("curves: %w", err)
	}
	return nil
}
