package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge"
)

// resize sets the size of the window, and waits until the page has noticed.
func (b *browser) resize(width, height int) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
	b.await(fmt.Sprintf("innerWidth === %d && innerHeight === %d", width, height))
	b.eval(nextFrames)
}

// nextFrames resolves once the page has received its pending scroll and resize events.
const nextFrames = `new Promise(resolve => requestAnimationFrame(() => requestAnimationFrame(resolve)))`

// mouse is a pointer that rests at one position in the window.
type mouse struct {
	b    *browser
	x, y any
}

// pointAt scrolls an element into view if necessary, and moves the pointer to its center.
func (b *browser) pointAt(element string) mouse {
	b.t.Helper()
	b.await(element + "?.checkVisibility()")
	b.call("Input.dispatchMouseEvent", object{"type": "mouseMoved", "x": 1, "y": 1}, nil)
	b.eval(element + ".scrollIntoView({block: 'nearest'}); " + nextFrames)

	// The page can change between the measurement and the move.
	m := mouse{b: b}
	retry(b.t, func() error {
		m.x = b.eval("(r => r.x + r.width / 2)(" + element + ".getBoundingClientRect())")
		m.y = b.eval("(r => r.y + r.height / 2)(" + element + ".getBoundingClientRect())")
		b.call("Input.dispatchMouseEvent", object{"type": "mouseMoved", "x": m.x, "y": m.y}, nil)
		b.eval(nextFrames)
		if b.eval(m.isOver(element)) != true {
			return fmt.Errorf("%s is not at %v, %v", element, m.x, m.y)
		}
		return nil
	})
	return m
}

// isOver returns an expression that is true if the pointer is over an element.
func (m mouse) isOver(element string) string {
	return fmt.Sprintf("%s.contains(document.elementFromPoint(%v, %v))", element, m.x, m.y)
}

func (m mouse) click() {
	m.b.t.Helper()
	for _, event := range []string{"mousePressed", "mouseReleased"} {
		m.b.call("Input.dispatchMouseEvent", object{"type": event, "x": m.x, "y": m.y, "button": "left", "clickCount": 1}, nil)
	}
}

// A control stays under the pointer while the banner grows and shrinks, and while the list that it is in or beside changes.
func TestConsole_ControlsStayUnderPointer(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	n1, all := c.nodes[0], henge.WriteOptions{W: henge.All}
	ensureBucket(t, n1, "images", henge.BucketChange{})
	for i := range 12 {
		putValue(t, n1, "default", fmt.Sprintf("k%02d", i), "v", all)
	}
	b, _ := openConsole(t, c)
	b.resize(1280, 1200)

	// The page is not scrolled, so the browser anchors nothing by itself.
	b.await(`document.querySelector('#banner.good')`)
	m := b.pointAt("sample")
	b.want("scrollY === 0")
	c.close(2)
	b.await(`document.querySelector('#banner.warn')`)
	b.want(m.isOver("sample"))

	// When the banner shrinks, there is nothing left to scroll. The padding that takes its place goes with the pointer.
	b.eval("scrollTo(0, 0); " + nextFrames)
	m = b.pointAt("sample")
	c.open(2)
	b.await(`document.querySelector('#banner.good')`)
	b.want(m.isOver("sample"))
	b.pointAt("verdict")
	b.want(`document.querySelector('header').offsetTop === 0`)

	// The other bucket becomes the largest.
	b.resize(1280, 800)
	b.await(`textOf('#buckets a') === 'default'`)
	m = b.pointAt(`linkTo('#buckets', 'default')`)
	putValue(t, n1, "images", "large", strings.Repeat("v", 10_000), all)
	b.awaitText("#buckets", "KiB")
	b.want(m.isOver(`linkTo('#buckets', 'default')`))
	b.pointAt("filter")
	b.await(`textOf('#buckets a') === 'images'`)

	// The last page is shorter, and the window is at the end of the document.
	b.await(`next.ariaDisabled === 'false'`)
	b.eval("scrollTo(0, document.body.scrollHeight); " + nextFrames)
	m = b.pointAt("next")
	m.click()
	b.awaitKeys("k10", "k11")
	b.want(m.isOver("next"))

	followChanges(b, n1)
	m = b.pointAt(`linkTo('#feed', 'o1')`)
	putValue(t, n1, "orders", "o2", "v", all)
	b.await(`feed.changes.has('o2')`)
	b.eval("showFeed()")
	b.want(m.isOver(`linkTo('#feed', 'o1')`))
	b.pointAt("follow")
	b.await(`textOf('#feed a') === 'o2'`)
}
