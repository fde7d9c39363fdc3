package api

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/hengedb/henge/storage/clock"
)

// serveProfile serves the paths of net/http/pprof. We cannot import that package, because it registers itself on
// http.DefaultServeMux, where a host program would publish its profiles without authentication.
//
// Write errors are ignored, because they only mean that the client has disconnected.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	// Prefer the full implementation if the program has imported it, as the henge command does.
	if h, pattern := http.DefaultServeMux.Handler(r); strings.HasPrefix(pattern, "GET "+pathPprof) {
		h.ServeHTTP(w, r)
		return
	}

	switch name := strings.TrimPrefix(r.URL.Path, pathPprof); name {
	case "":
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		for _, p := range pprof.Profiles() {
			_, _ = fmt.Fprintf(w, "<a href=\"%s?debug=1\">%[1]s</a><br>\n", html.EscapeString(p.Name()))
		}
	case "cmdline":
		_, _ = io.WriteString(w, strings.Join(os.Args, "\x00"))
	case "symbol":
		_, _ = io.WriteString(w, "num_symbols: 0\n") // profiles include their symbols
	case "profile":
		serveRecording(w, r, "30", pprof.StartCPUProfile, pprof.StopCPUProfile)
	case "trace":
		serveRecording(w, r, "1", trace.Start, trace.Stop)
	default:
		serveSnapshot(w, r, pprof.Lookup(name))
	}
}

// serveRecording records a CPU profile or an execution trace for the requested number of seconds.
func serveRecording(w http.ResponseWriter, r *http.Request, defaultSeconds string, start func(io.Writer) error, stop func()) {
	duration, ok := prepareRecording(w, cmp.Or(r.FormValue("seconds"), defaultSeconds))
	if !ok {
		return
	}

	if err := start(w); err != nil {
		http.Error(w, "cannot start recording: "+err.Error(), http.StatusInternalServerError)
		return
	}
	defer stop()
	_ = clock.Sleep(r.Context(), clock.System{}, duration)
}

// prepareRecording prepares w for a binary response after the given number of seconds, and returns them. If they are
// invalid, it responds with an error and returns false.
func prepareRecording(w http.ResponseWriter, seconds string) (time.Duration, bool) {
	duration, err := time.ParseDuration(seconds + "s")
	if err != nil || duration <= 0 {
		http.Error(w, "invalid seconds: want a positive number", http.StatusBadRequest)
		return 0, false
	}

	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // the recording may outlast the write timeout
	w.Header().Set("Content-Type", "application/octet-stream")
	return duration, true
}

func serveSnapshot(w http.ResponseWriter, r *http.Request, source *pprof.Profile) {
	if source == nil {
		http.Error(w, "no such profile; "+pathPprof+" lists them", http.StatusNotFound)
		return
	}
	if r.FormValue("seconds") != "" {
		serveDelta(w, r, source)
		return
	}

	if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 {
		runtime.GC()
	}
	debug, _ := strconv.Atoi(r.FormValue("debug")) // 0, the binary format, if absent
	_ = source.WriteTo(w, debug)
}

// serveDelta serves the change of a profile during the requested number of seconds.
func serveDelta(w http.ResponseWriter, r *http.Request, source *pprof.Profile) {
	duration, ok := prepareRecording(w, r.FormValue("seconds"))
	if !ok {
		return
	}

	delta, err := recordDelta(r.Context(), source, duration)
	if err != nil {
		http.Error(w, "cannot record delta profile: "+err.Error(), http.StatusInternalServerError)
		return
	}
	_ = delta.Write(w)
}

func recordDelta(ctx context.Context, source *pprof.Profile, duration time.Duration) (*profile.Profile, error) {
	before, err := takeSnapshot(source)
	if err != nil {
		return nil, err
	}
	if err := clock.Sleep(ctx, clock.System{}, duration); err != nil {
		return nil, err
	}
	after, err := takeSnapshot(source)
	if err != nil {
		return nil, err
	}

	// Merging adds the samples, so negate the earlier ones.
	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return nil, err
	}
	delta.DurationNanos = after.TimeNanos - before.TimeNanos
	return delta, nil
}

func takeSnapshot(source *pprof.Profile) (*profile.Profile, error) {
	var encoded bytes.Buffer
	if err := source.WriteTo(&encoded, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&encoded)
}
