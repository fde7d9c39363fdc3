package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/ring"
)

// buildInfo identifies this executable.
type buildInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Time     string `json:"time,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built with uncommitted changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
	Level    int    `json:"level"` // highest cluster format level (wire and disk) supported
}

func readBuildInfo() buildInfo {
	b := buildInfo{Version: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, Level: ring.Level}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}

	if info.Main.Version != "" {
		b.Version = info.Main.Version
	}
	for _, setting := range info.Settings {
		switch setting.Key {
		case "vcs.revision":
			b.Revision = setting.Value
		case "vcs.time":
			b.Time = setting.Value
		case "vcs.modified":
			b.Modified = setting.Value == "true"
		}
	}
	return b
}

// String formats the build information as one line.
func (b buildInfo) String() string {
	text := fmt.Sprintf("henge %s (%s, %s) level %d", b.Version, b.Go, b.Platform, b.Level)
	if b.Revision != "" {
		text += " revision " + b.Revision
	}
	if b.Modified {
		text += ", modified"
	}
	return text
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the version", Args: noArgs,
		RunE: func(*cobra.Command, []string) error { return a.printVersion() },
	}
}

func (a *app) printVersion() error {
	b := readBuildInfo()
	return a.printResult(b, b.String())
}
