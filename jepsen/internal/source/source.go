// Package source finds Henge's source code for the jepsen command, which compiles what it tests, and builds the command
// lines that repeat its runs.
package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"strings"

	"github.com/hengedb/henge/internal/humanize"
)

const (
	modulePath = "github.com/hengedb/henge"
	jepsenPath = modulePath + "/cmd/jepsen"
)

// Dir returns the directory in which the go command can build Henge's packages: the checkout or the dependency of the
// working directory's module, or else a download of the version from which this program was installed.
func Dir(ctx context.Context) (string, error) {
	if dir, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", modulePath).Output(); err == nil {
		return strings.TrimSpace(string(dir)), nil
	}

	dir, err := download(ctx)
	if err != nil {
		return "", fmt.Errorf("cannot find the source of Henge: %w; run this in a checkout with Go installed, or pass --binary", err)
	}
	return dir, nil
}

func download(ctx context.Context) (dir string, err error) {
	// Only a module that was itself downloaded has a checksum.
	build, ok := debug.ReadBuildInfo()
	if !ok || build.Main.Path != modulePath || build.Main.Sum == "" {
		return "", errors.New("this program was not installed from a published version")
	}

	var module struct{ Dir, Error string }
	output, err := exec.CommandContext(ctx, "go", "mod", "download", "-json", modulePath+"@"+build.Main.Version).Output()
	decodeErr := json.Unmarshal(output, &module)
	if module.Error != "" {
		return "", errors.New(module.Error)
	}
	return module.Dir, cmp.Or(err, decodeErr)
}

// JepsenCommand returns a shell command that runs jepsen with the given arguments, in the way that it was started.
func JepsenCommand(args ...string) string {
	build, ok := debug.ReadBuildInfo()
	isJepsen := ok && build.Path == jepsenPath

	words := []string{"go", "run", "./cmd/jepsen"}
	switch {
	case isJepsen && !strings.Contains(os.Args[0], "go-build"): // the directories of "go run"
		words = []string{os.Args[0]}
	case isJepsen && build.Main.Sum != "":
		words = []string{"go", "run", jepsenPath + "@" + build.Main.Version}
	}
	return humanize.ShellCommand(append(words, args...)...)
}
