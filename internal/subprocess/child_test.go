package subprocess

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// TestMain lets the test binary act as a child that exits on EOF, ignores EOF, or fails.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 {
		switch os.Args[1] {
		case "good":
			_, _ = io.Copy(os.Stdout, os.Stdin)
			os.Exit(0)
		case "stuck":
			time.Sleep(time.Hour)
		case "failing":
			_, _ = os.Stderr.WriteString("first\nfatal error\n")
			os.Exit(7)
		}
	}
	os.Exit(m.Run())
}

func TestChild_StopAndKill(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	start := func(kind string) *Child {
		return must.Get(Start(Options{Path: os.Args[0], Args: []string{kind}, Log: log}))(t)
	}
	if c := start("good"); c.Exited() || c.Stop(time.Minute) != nil || !c.Exited() || c.Stop(time.Minute) != nil || c.Kill() != nil {
		t.Errorf("child that exits on EOF: %v", c.Err())
	}
	stuck := start("stuck")
	if err := stuck.Stop(10 * time.Millisecond); err == nil || !stuck.Exited() || stuck.Err() == nil {
		t.Errorf("child that ignores EOF: %v", err)
	}
	var exit *exec.ExitError
	if err := start("failing").Err(); !errors.As(err, &exit) || exit.ExitCode() != 7 || LastLines(log, 1) != "fatal error" {
		t.Errorf("failing child: %v, %q", err, LastLines(log, 1))
	}
	if _, err := Start(Options{Path: filepath.Join(t.TempDir(), "nothing")}); err == nil {
		t.Error("Start succeeded for a missing executable")
	}
}

func TestLastLines_Tail(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	if got := LastLines(log, 2); !strings.Contains(got, log) {
		t.Errorf("missing log: %q, want an error with its path", got)
	}
	must.Do(t, os.WriteFile(log, []byte(strings.Repeat("0123456789\n", 5000)+"last but one\nlast\n"), 0o600))
	if got := LastLines(log, 2); got != "last but one\nlast" {
		t.Errorf("got %q", got)
	}
}
