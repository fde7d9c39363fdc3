package chart

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
)

// Dimensions of a chart, in points. The legend is to the right of the plot area.
const (
	width, height = 900, 320
	left, right   = 70, 745
	top, bottom   = 28, 272
	legendLine    = 16
)

// canvas builds an SVG element.
type canvas struct {
	strings.Builder
	x, y          axis
	legendEntries int
}

func (c *canvas) printf(format string, args ...any) { fmt.Fprintf(&c.Builder, format, args...) }

// drawText draws escaped text at (x, y). anchor is "start", "middle" or "end".
func (c *canvas) drawText(x, y float64, anchor, text string) {
	c.printf(`<text x="%.1f" y="%.1f" text-anchor="%s">`, x, y, anchor)
	_ = xml.EscapeText(c, []byte(text)) // writes to a strings.Builder cannot fail
	c.printf("</text>\n")
}

// drawFrame draws the background of the series: bands, grid, axes and labels.
func (c *canvas) drawFrame(p Chart) {
	c.printf(`<svg xmlns="http://www.w3.org/2000/svg" width="%dpt" height="%dpt" viewBox="0 0 %[1]d %[2]d" font-family="Arial,Helvetica,sans-serif" font-size="12">`+"\n", width, height)
	c.printf(`<rect width="%d" height="%d" fill="#fff"/>`+"\n", width, height)

	// SVG paints in document order, so the bands come before the grid and the labels.
	for _, b := range p.Bands {
		if b.To < c.x.low || b.From > c.x.high {
			continue
		}
		from, to := c.x.project(b.From), c.x.project(b.To)
		if b.From == b.To {
			c.printf(`<path d="M%.1f %dV%d" stroke="%s"/>`+"\n", from, top, bottom, b.Colour)
			continue
		}
		c.printf(`<rect x="%.1f" y="%d" width="%.1f" height="%d" fill="%s" fill-opacity=".25"/>`+"\n", from, top, to-from, bottom-top, b.Colour)
	}

	for _, t := range c.x.ticks(12) {
		c.printf(`<path d="M%.1f %dV%d" stroke="#e1e1e1"/>`, t.at, top, bottom)
		c.drawText(t.at, bottom+16, "middle", t.label)
	}
	for _, t := range c.y.ticks(6) {
		c.printf(`<path d="M%d %.1fH%d" stroke="#e1e1e1"/>`, left, t.at, right)
		c.drawText(left-6, t.at+4, "end", t.label)
	}

	c.printf(`<path d="M%d %dV%dH%d" fill="none" stroke="#222"/>`+"\n", left, top, bottom, right)
	c.drawText((left+right)/2, top-12, "middle", p.Title)
	c.drawText((left+right)/2, bottom+36, "middle", p.XLabel)

	// The rotation also applies to the label's coordinates.
	c.printf(`<g transform="rotate(-90)">`)
	c.drawText(-(top+bottom)/2, 16, "middle", p.YLabel)
	c.printf("</g>\n")
}

// drawSeries draws the i-th series and its legend entry.
func (c *canvas) drawSeries(i int, s Series) {
	if len(s.Points) == 0 {
		return
	}
	if s.Colour == "" {
		s.Colour = Colour(i)
	}

	x, y := c.addLegendEntry(s.Name)
	if s.Mark > 0 {
		mark := markerPaths[(s.Mark-1)%len(markerPaths)]
		c.printf(`<g fill="none" stroke="%s" stroke-opacity=".7"><path d="M%d %d%s"/>`+"\n", s.Colour, x+7, y, mark)
		for _, p := range s.Points {
			c.printf(`<path d="M%.1f %.1f%s"/>`+"\n", c.x.project(p.X), c.y.project(p.Y), mark)
		}
		c.printf("</g>\n")
		return
	}

	// The palette repeats after this many series, so dashes distinguish the later ones.
	dashes := ""
	if i >= len(palette) {
		dashes = ` stroke-dasharray="4 2"`
	}

	c.printf(`<path fill="none" stroke="%s" stroke-width="1.4"%s d="M%d %dh14`, s.Colour, dashes, x, y)
	command := "M"
	for _, p := range s.Points {
		c.printf("%s%.1f %.1f", command, c.x.project(p.X), c.y.project(p.Y))
		command = "L"
	}
	c.printf("\"/>\n")
}

// drawBandLegend adds one legend entry per distinct band name.
func (c *canvas) drawBandLegend(bands []Band) {
	for i, b := range bands {
		if !slices.ContainsFunc(bands[:i], func(earlier Band) bool { return earlier.Name == b.Name }) {
			x, y := c.addLegendEntry(b.Name)
			c.printf(`<rect x="%d" y="%d" width="14" height="10" fill="%s" fill-opacity=".5"/>`+"\n", x, y-5, b.Colour)
		}
	}
}

// addLegendEntry appends name to the legend and returns the position for its swatch.
func (c *canvas) addLegendEntry(name string) (x, y int) {
	x, y = right+14, top+6+c.legendEntries*legendLine
	c.legendEntries++
	c.drawText(float64(x+20), float64(y+4), "start", name)
	return x, y
}
