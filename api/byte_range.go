package api

import (
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// writeRange responds to a read of one value, whose entity tag is tag. It sends the part that the Range header selects
// (RFC 9110, section 14), or else all of it. The caller has evaluated the other preconditions.
func (c *call) writeRange(tag string, s request.Sibling) int {
	c.advertiseRanges()
	header := c.r.Header.Values("Range")

	// No Content-Range can describe a part of an empty value, and some programs send "bytes=0-" with every request.
	if len(header) != 1 || c.r.Method != http.MethodGet || len(s.Data) == 0 {
		return c.writeSibling(http.StatusOK, s)
	}

	size := len(s.Data)
	start, end, ok := parseByteRange(header[0], size)
	if !ok || !c.ifRangeHolds(tag) {
		return c.writeSibling(http.StatusOK, s)
	}
	if start >= end {
		c.setHeader("Content-Range", fmt.Sprintf("bytes */%d", size))
		return c.fail(fmt.Errorf("%w: the value has %d bytes", problem.ErrRange, size))
	}

	c.setHeader("Content-Range", fmt.Sprintf("bytes %d-%d/%d", start, end-1, size))
	s.Data = s.Data[start:end]
	return c.writeSibling(http.StatusPartialContent, s)
}

// acceptBytes is the value of Accept-Ranges. All responses share it, so it must not be modified.
var acceptBytes = []string{"bytes"}

// advertiseRanges sets Accept-Ranges. Unlike setHeader, it does not add an allocation to every get that net/http serves.
func (c *call) advertiseRanges() {
	if w, ok := c.w.(quick.HeaderSetter); ok {
		w.SetHeader("Accept-Ranges", acceptBytes[0])
		return
	}
	c.w.Header()["Accept-Ranges"] = acceptBytes
}

// ifRangeHolds reports whether If-Range is absent, or is the strong entity tag of the value. A date never matches,
// because two versions can be written in the same second, and the client would then join parts of both.
func (c *call) ifRangeHolds(tag string) bool {
	header := c.r.Header.Values("If-Range")
	return header == nil || len(header) == 1 && header[0] == wire.Quote(tag)
}

// parseByteRange returns the interval [start, end) that a Range header selects from size bytes. The interval is empty if
// the range is not satisfiable. ok is false if the header is malformed, has another unit or has several ranges.
func parseByteRange(header string, size int) (start, end int, ok bool) {
	unit, list, _ := strings.Cut(header, "=")
	firstText, lastText, hasDash := strings.Cut(strings.Trim(list, ", \t"), "-") // HTTP lists may contain empty items
	if !strings.EqualFold(unit, "bytes") || !hasDash {
		return 0, 0, false
	}

	first, hasFirst := parseBytePosition(firstText)
	last, hasLast := parseBytePosition(lastText)
	switch {
	case firstText == "": // a suffix of that length
		return max(size-last, 0), size, hasLast
	case lastText == "":
		return first, size, hasFirst
	}
	return first, min(last, size-1) + 1, hasFirst && hasLast && first <= last
}

// parseBytePosition parses decimal digits. A number that overflows is valid, and lies beyond the end of any value.
func parseBytePosition(text string) (int, bool) {
	if text == "" || strings.Trim(text, "0123456789") != "" {
		return 0, false
	}
	position, err := strconv.Atoi(text)
	if err != nil {
		position = math.MaxInt
	}
	return position, true
}
