package main

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/hengedb/henge/cmd/henge/internal/output"
)

// Progress is redrawn often on a terminal, and printed rarely elsewhere because the lines accumulate in a log.
const (
	drawInterval = 200 * time.Millisecond
	logInterval  = 3 * time.Second
)

// progressLine is the state of one part of a command's work.
type progressLine struct {
	name        string
	done, total int64 // units of work; drawn as a progress bar on a terminal, unless total is 0
	text        string
}

// progressDisplay shows a command's progress on stderr. On a terminal it redraws bars in place; elsewhere it
// periodically prints the lines if they have changed.
type progressDisplay struct {
	a        *app
	lines    func() []progressLine
	terminal *os.File // nil if stderr is not a terminal
	refresh  func()   // updates the display immediately
	stop     func()

	mu          sync.Mutex // guards the fields below and writes to the terminal
	drawn       int        // lines that the next draw must erase
	lastText    string
	lastPrinted time.Time // when lastText was printed
	firstDrawn  time.Time // when the first line first showed progress
	firstDone   int64     // its units of work at that time
}

// startProgress starts showing progress on stderr. The callback supplies the progress lines, and is called from another
// goroutine until the display is finished.
func (a *app) startProgress(lines func() []progressLine) *progressDisplay {
	p := &progressDisplay{a: a, lines: lines}
	p.refresh = p.logLines
	interval := logInterval
	if a.supportsEscapes(a.std.err) {
		p.terminal, _ = a.std.err.(*os.File)
		p.refresh = func() { p.draw("") }
		interval = drawInterval
	}
	p.stop = runPeriodically(interval, p.refresh)
	return p
}

// finish stops the updates. On a terminal, it leaves the final state on the screen.
func (p *progressDisplay) finish() {
	p.stop()
	if p.terminal != nil {
		p.refresh()
	}
}

// printAbove prints a permanent line above the progress lines.
func (p *progressDisplay) printAbove(line string) {
	if p.terminal == nil {
		p.a.notef("%s", line)
		return
	}
	p.draw(output.Escape(line) + "\n")
}

// suspend erases the progress lines while write prints to stdout, because the next redraw would erase that output instead.
func (p *progressDisplay) suspend(write func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drawn > 0 {
		_, _ = fmt.Fprintf(p.terminal, eraseBelow, p.drawn) // progress is best effort
		p.drawn = 0
	}
	return write()
}

// logLines prints the progress as plain text. Unchanged progress is repeated once a minute to show that the command is
// alive.
func (p *progressDisplay) logLines() {
	p.mu.Lock()
	defer p.mu.Unlock()
	var lines []string
	for _, s := range p.lines() {
		lines = append(lines, strings.TrimPrefix(s.name+": "+s.text, ": "))
	}
	if text := strings.Join(lines, "\n  "); text != p.lastText || time.Since(p.lastPrinted) > time.Minute {
		p.a.notef("%s", text)
		p.lastText = text
		p.lastPrinted = time.Now()
	}
}

// supportsEscapes reports whether w is a terminal that interprets ANSI escapes, which Windows consoles may not do.
func (a *app) supportsEscapes(w io.Writer) bool {
	return isTerminal(w) && runtime.GOOS != "windows" && !slices.Contains(a.environ, "TERM=dumb")
}

// usesColor reports whether output to w is colored. A non-empty NO_COLOR disables it; see https://no-color.org.
func (a *app) usesColor(w io.Writer) bool {
	return a.supportsEscapes(w) && !slices.ContainsFunc(a.environ, func(v string) bool { return strings.HasPrefix(v, "NO_COLOR=") && v != "NO_COLOR=" })
}

// ANSI escape sequences.
const (
	eraseBelow  = "\x1b[%dA\x1b[J" // move up n lines and erase to the end of the screen
	disableWrap = "\x1b[?7l"       // truncate long lines instead of wrapping them, so that a redraw erases the right number
	enableWrap  = "\x1b[?7h"
)

// draw erases the previous progress lines and draws the current ones. The argument is permanent text to print above
// them, if any.
func (p *progressDisplay) draw(above string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	// Fit the lines to the terminal, because lines that have scrolled out of view cannot be erased.
	lines := p.lines()
	nameWidth := 0
	barWidth := 30
	if width, height, err := term.GetSize(int(p.terminal.Fd())); err == nil {
		lines = lines[:min(len(lines), max(height-1, 1))]
		barWidth = min(barWidth, max(10, width-70))
	}

	if len(lines) == 1 { // the parts of a layout change have estimates of their own
		lines[0].text = p.formatRemaining(lines[0], time.Now()) + lines[0].text
	}
	for _, s := range lines {
		nameWidth = max(nameWidth, utf8.RuneCountInString(s.name))
	}

	// Write everything at once, to avoid flicker.
	var b strings.Builder
	if p.drawn > 0 {
		fmt.Fprintf(&b, eraseBelow, p.drawn)
	}
	b.WriteString(above + disableWrap)
	for _, s := range lines {
		fmt.Fprintf(&b, "%-*s %s%s\n", nameWidth, output.Escape(s.name), formatBar(s.done, s.total, barWidth), output.Escape(s.text))
	}
	b.WriteString(enableWrap)
	p.drawn = len(lines)
	_, _ = p.terminal.WriteString(b.String()) // progress is best effort
}

// formatRemaining extrapolates the remaining time from the average rate since progress was first seen. It returns ""
// during the first second, when the rate says little.
func (p *progressDisplay) formatRemaining(s progressLine, now time.Time) string {
	if p.firstDone == 0 {
		p.firstDrawn = now
		p.firstDone = s.done
	}
	elapsed := now.Sub(p.firstDrawn)
	if elapsed < time.Second || s.done <= p.firstDone || s.done >= s.total {
		return ""
	}
	left := time.Duration(float64(elapsed) * float64(s.total-s.done) / float64(s.done-p.firstDone))
	return fmt.Sprintf("%v left  ", max(time.Second, left.Round(time.Second)))
}

// formatBar rounds down, so that 100% means finished.
func formatBar(done, total int64, width int) string {
	if total <= 0 {
		return ""
	}
	done = min(done, total)
	full := int(done * int64(width) / total)
	return fmt.Sprintf("[%s%s] %3d%%  ", strings.Repeat("=", full), strings.Repeat("-", width-full), done*100/total)
}

// runPeriodically calls f at every interval. stop ends the loop and waits for a running call to return.
func runPeriodically(interval time.Duration, f func()) (stop func()) {
	end := make(chan struct{})
	var loop sync.WaitGroup
	loop.Go(func() {
		for ticks := time.Tick(interval); ; {
			select {
			case <-ticks:
				f()
			case <-end:
				return
			}
		}
	})

	return func() {
		close(end)
		loop.Wait()
	}
}
