package main

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"slices"
	"strings"
)

//go:embed rates.svg.tmpl
var ratesText string

var ratesTemplate = template.Must(template.New("rates").Parse(ratesText))

// Chart dimensions, in pixels.
const (
	lineHeight  = 20
	barsFrom    = 190
	longestBar  = 480
	barOverText = 11
)

// ratesLine is one line of a chart: a heading or a bar.
type ratesLine struct {
	Heading string
	Name    string
	Text    string
	Width   int
	Henge   bool
	Y       int
}

func (l ratesLine) Top() int { return l.Y - barOverText }
func (l ratesLine) End() int { return barsFrom + l.Width + 6 }

type bar struct {
	name  string
	value float64
	henge bool
}

// barChart builds a horizontal bar chart.
type barChart struct {
	lines []ratesLine
	y     int // vertical position of the last row of the chart, measured from the title
}

// addGroup adds bars under a heading, scaled to the group's largest value.
func (p *barChart) addGroup(heading string, group []bar) {
	if len(group) == 0 {
		return
	}
	p.y += lineHeight / 2
	p.addLine(ratesLine{Heading: heading})
	best := slices.MaxFunc(group, func(a, b bar) int { return cmp.Compare(a.value, b.value) }).value
	for _, b := range group {
		p.addLine(ratesLine{Name: b.name, Text: fmt.Sprintf("%.0f", b.value), Width: int(longestBar * b.value / max(best, 1)), Henge: b.henge})
	}
}

func (p *barChart) addLine(l ratesLine) {
	p.y += lineHeight
	l.Y = 2*lineHeight + p.y
	p.lines = append(p.lines, l)
}

func (p *barChart) renderSVG(title string) ([]byte, error) {
	var out bytes.Buffer
	err := ratesTemplate.Execute(&out, map[string]any{"Title": title, "Lines": p.lines, "Height": 3*lineHeight + p.y})
	return out.Bytes(), err
}

// ratesChart plots the throughput of every system at the largest number of clients.
func ratesChart(all []medianRow) ([]byte, error) {
	maxClients := 0
	for _, r := range all {
		maxClients = max(maxClients, r.Clients)
	}
	var p barChart
	for _, w := range loads {
		var group []bar
		for _, r := range all {
			if r.Load == w.Name && r.Clients == maxClients {
				group = append(group, bar{r.System, r.Rate, strings.HasPrefix(r.System, "Henge")})
			}
		}
		p.addGroup(w.Name, group)
	}
	return p.renderSVG(fmt.Sprintf("Requests per second, %d clients: three nodes and the load generator on one machine", maxClients))
}
