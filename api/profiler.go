package api

import (
	"cmp"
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
	duration, err := time.ParseDuration(cmp.Or(r.FormValue("seconds"), defaultSeconds) + "s")
	if err != nil || duration <= 0 {
		http.Error(w, "invalid seconds: want a positive number", http.StatusBadRequest)
		return
	}

	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // the recording may outlast the write timeout
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := start(w); err != nil {
		http.Error(w, "cannot start recording: "+err.Error(), http.StatusInternalServerError)
		return
	}
	defer stop()
	_ = clock.Sleep(r.Context(), clock.System{}, duration)
}

func serveSnapshot(w http.ResponseWriter, r *http.Request, profile *pprof.Profile) {
	if profile == nil {
		http.Error(w, "no such profile; "+pathPprof+" lists them", http.StatusNotFound)
		return
	}
	if r.FormValue("seconds") != "" {
		http.Error(w, "delta profiles require a program that imports net/http/pprof; compare two profiles with -diff_base", http.StatusBadRequest)
		return
	}

	if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 {
		runtime.GC()
	}
	debug, _ := strconv.Atoi(r.FormValue("debug")) // 0, the binary format, if absent
	_ = profile.WriteTo(w, debug)
}
