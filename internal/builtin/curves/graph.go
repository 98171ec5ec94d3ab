package curves

import (
	"image/color"
	"math"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgimg"
)

// Edge is a directed edge of a [Graph]. From and To are indexes into the graph's names, and By is the edge's weight.
type Edge struct {
	From, To int
	By       float64
}

// Graph draws a directed graph with the named nodes on a circle, and writes it atomically to the PNG file path. Edges
// with a positive weight are blue, and those with a negative weight red.
func Graph(path string, names []string, edges []Edge) error {
	radius := vg.Length(min(max(4.5, float64(len(names))/4), 20)) * vg.Centimeter
	img := vgimg.NewWith(vgimg.UseWH(2*radius+9*vg.Centimeter, 2*radius+3*vg.Centimeter), vgimg.UseDPI(120))
	c, text := draw.New(img), plot.New().Title.TextStyle
	polar := func(angle float64, r vg.Length) vg.Point {
		return vg.Point{X: r * vg.Length(math.Cos(angle)), Y: r * vg.Length(math.Sin(angle))}
	}
	at := make([]vg.Point, len(names))
	text.YAlign = draw.YCenter
	for i, name := range names {
		angle := math.Pi/2 - 2*math.Pi*float64(i)/float64(len(names))
		at[i], text.XAlign = c.Center().Add(polar(angle, radius)), draw.XAlignment(min(max(2*math.Cos(angle)-0.5, -1), 0))
		c.DrawGlyph(draw.GlyphStyle{Color: color.Black, Radius: 3, Shape: draw.CircleGlyph{}}, at[i])
		c.FillText(text, at[i].Add(polar(angle, 12)), name)
	}
	text.XAlign, text.Font.Size = draw.XCenter, 9
	for _, e := range edges {
		from, way := at[e.From], at[e.To].Sub(at[e.From])
		angle := math.Atan2(float64(way.Y), float64(way.X))
		if text.Color = colors[0]; e.By < 0 {
			text.Color = colors[1]
		}
		tip := at[e.To].Sub(polar(angle, 5))
		c.StrokeLines(draw.LineStyle{Color: text.Color, Width: 1.2}, []vg.Point{from.Add(polar(angle, 5)), tip})
		c.FillPolygon(text.Color, []vg.Point{tip, tip.Sub(polar(angle+0.3, 11)), tip.Sub(polar(angle-0.3, 11))})
		c.FillText(text, from.Add(way.Scale(0.4)).Add(polar(angle+math.Pi/2, 11)), strconv.FormatFloat(e.By, 'g', 2, 64))
	}
	return save(path, vgimg.PngCanvas{Canvas: img})
}
