package backup

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

var (
	// remotePrefix matches the start of a URL, or of a target of rclone or scp. One letter is a Windows drive.
	remotePrefix = regexp.MustCompile(`^[\w.+@-]{2,}:`)
	// timeOfDay matches the colon in a directory that is named after a time, as in shop-2026-12-20T18:00.
	timeOfDay = regexp.MustCompile(`^[^:]*\d\d:\d\d`)
)

// AbsolutePath returns the absolute path of a backup directory. It rejects what other tools take for a remote location,
// because a backup that stayed on the local disk would go unnoticed until that disk is lost.
func AbsolutePath(location string) (string, error) {
	if location == "" || location == "-" {
		return "", exit.With(exit.Usage, fmt.Errorf("unsupported backup location %q: want a directory", location))
	}
	if remotePrefix.MatchString(location) && !timeOfDay.MatchString(location) {
		scheme, _, _ := strings.Cut(location, ":") // the rest may contain a password
		return "", exit.With(exit.Usage, fmt.Errorf("unsupported backup location %s:...; for a local directory of that name, write ./ before it", scheme))
	}
	return filepath.Abs(location)
}
