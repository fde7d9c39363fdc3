package chart

import "html/template"

// Chart is a plot of series that share an X and a Y axis.
type Chart struct {
	Title  string
	XLabel string // defaults to "seconds since the run began"
	YLabel string
	X, Y   Scale
	// From and To are always included in the X axis, even if no point reaches them.
	From, To float64
	Bands    []Band
	Series   []Series
}

// Band is a shaded time interval, in seconds, such as the duration of a fault. If From equals To, it is drawn as a
// vertical line. Bands with the same name share a legend entry.
type Band struct {
	Name     string
	Colour   string
	From, To float64
}

// Series is a line or a scatter plot. Name is its legend entry.
type Series struct {
	Name   string
	Colour string // defaults to the next colour of the palette
	Mark   int    // marker shape, starting at 1; 0 draws a line instead
	Points []Point
}

// Point is a data point. Times and durations are in seconds.
type Point struct{ X, Y float64 }

// palette is the colour-blind safe palette of Okabe and Ito, without black.
var palette = [...]string{"#0072b2", "#d55e00", "#009e73", "#e69f00", "#cc79a7", "#56b4e9", "#f0e442"}

// Colour returns the i-th colour of the palette, wrapping around at its end.
func Colour(i int) string { return palette[i%len(palette)] }

// markerPaths are SVG paths centred on a point: circle, triangle, square, plus, cross, diamond.
var markerPaths = [...]string{
	"m-1.5 0a1.5 1.5 0 1 0 3 0a1.5 1.5 0 1 0-3 0", "m0-2.4l2.2 3.8h-4.4z", "m-1.8-1.8h3.6v3.6h-3.6z",
	"m-2.2 0h4.4m-2.2-2.2v4.4", "m-1.8-1.8l3.6 3.6m0-3.6l-3.6 3.6", "m0-2.5l2.5 2.5l-2.5 2.5l-2.5-2.5z",
}

// SVG renders the chart, escaping all text. It returns "" if there are no points, because an empty chart would look
// like an uneventful run.
func (p Chart) SVG() template.HTML {
	xs := []float64{p.From, p.To}
	ys := []float64(nil)
	for _, s := range p.Series {
		for _, at := range s.Points {
			xs = append(xs, at.X)
			ys = append(ys, at.Y)
		}
	}
	if len(ys) == 0 {
		return ""
	}

	if p.XLabel == "" {
		p.XLabel = "seconds since the run began"
	}
	c := canvas{x: fitAxis(p.X, xs, left, right), y: fitAxis(p.Y, ys, bottom, top)}
	c.drawFrame(p)
	for i, s := range p.Series {
		c.drawSeries(i, s)
	}
	c.drawBandLegend(p.Bands)
	c.printf("</svg>\n")
	return template.HTML(c.String())
}
