package lab

import (
	"image"
	"image/color"
	"image/gif"
	"math"

	"tributary/world"
)

// pixelsPerUnit converts the coordinates of a [world.Stroke] to pixels. A scene of 3 × 2 units has 360 × 240 pixels.
const pixelsPerUnit = 120

// filmColours holds the colours of the background, of ordinary strokes, and of the object that the policy controls.
var filmColours = color.Palette{color.White, color.Gray{Y: 0x44}, color.RGBA{R: 0xd9, G: 0x5f, B: 0x02, A: 0xff}}

// animate returns an animation of about eight seconds, which pauses on its last frame.
func animate(frames [][]world.Stroke) *gif.GIF {
	film := &gif.GIF{}
	for _, strokes := range frames {
		frame := image.NewPaletted(image.Rect(0, 0, 3*pixelsPerUnit, 2*pixelsPerUnit), filmColours)
		for _, s := range strokes {
			paint(frame, s)
		}
		film.Image, film.Delay = append(film.Image, frame), append(film.Delay, min(max(800/len(frames), 2), 40))
	}
	film.Delay[len(frames)-1] = 100
	return film
}

// paint colours the pixels within half a stroke's width of its line.
func paint(frame *image.Paletted, s world.Stroke) {
	x0, y0 := (s.X0+1.5)*pixelsPerUnit, (1-s.Y0)*pixelsPerUnit
	dx, dy, radius := (s.X1-s.X0)*pixelsPerUnit, (s.Y0-s.Y1)*pixelsPerUnit, s.Width*pixelsPerUnit/2
	colour := uint8(1)
	if s.Accent {
		colour = 2
	}
	box := image.Rect(int(x0), int(y0), int(x0+dx), int(y0+dy)).Inset(-int(radius) - 2).Intersect(frame.Rect)
	for row := box.Min.Y; row < box.Max.Y; row++ {
		for col := box.Min.X; col < box.Max.X; col++ {
			x, y := float64(col)+0.5-x0, float64(row)+0.5-y0
			along := min(max((x*dx+y*dy)/max(dx*dx+dy*dy, 1e-9), 0), 1)
			if math.Hypot(x-along*dx, y-along*dy) <= radius {
				frame.SetColorIndex(col, row, colour)
			}
		}
	}
}
