package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// openTerminal returns the two ends of a pseudo-terminal. The caller closes terminal.
func (s testShell) openTerminal() (master, terminal *os.File) {
	s.t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		s.t.Skipf("no pseudo-terminal: %v", err)
	}
	s.t.Cleanup(func() { must.Do(s.t, master.Close()) })
	fd := int(master.Fd())
	must.Do(s.t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	must.Do(s.t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 100}))
	number := must.Get(unix.IoctlGetUint32(fd, unix.TIOCGPTN))(s.t)
	return master, must.Get(os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0))(s.t)
}

// runOnTerminal runs a command line with a pseudo-terminal as its stdout and stderr, and returns what it wrote.
func (s testShell) runOnTerminal(env string, args ...string) string {
	s.t.Helper()
	master, terminal := s.openTerminal()
	shown := make(chan []byte)
	go func() {
		text, _ := io.ReadAll(master) // ends with EIO when the terminal is closed
		shown <- text
	}()
	code := run(s.t.Context(), args, stdio{in: strings.NewReader(""), out: terminal, err: terminal}, []string{"HENGE_URL=" + s.url, "HENGE_TIMEOUT=10s", env})
	must.Do(s.t, terminal.Close())
	text := strings.ReplaceAll(string(<-shown), "\r", "")
	if code != exit.OK {
		s.t.Fatalf("henge %s: exit code %d\n%s", strings.Join(args, " "), code, text)
	}
	return text
}

func TestTerminal_Color(t *testing.T) {
	s := startNode(t)
	wantContains(t, "status", s.runOnTerminal("NO_COLOR=", "status"), "\x1b[32mup")
	for name, out := range map[string]string{
		"NO_COLOR": s.runOnTerminal("NO_COLOR=1", "status"), "dumb terminal": s.runOnTerminal("TERM=dumb", "status"),
		"JSON": s.runOnTerminal("", "status", "-o", "json"), "pipe": s.run(exit.OK, "status").out,
	} {
		if strings.Contains(out, "\x1b") {
			t.Errorf("%s: output has escapes: %q", name, out)
		}
	}
}

func TestTerminal_ExplainShowsValue(t *testing.T) {
	s := startNode(t)
	for i := range 11 { // a counter that differs in decimal and hexadecimal
		s.run(exit.OK, "put", "color", fmt.Sprint("blue\x1b", i))
	}
	wantContains(t, "explain", s.runOnTerminal("", "explain", "color"), "\nvalue v1: blue 10\n")
}

// The totals count records, whatever the file's layout and however many of a backup's keys are selected.
func TestTerminal_ProgressEndsAt100Percent(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	file, backups := filepath.Join(dir, "in.json"), filepath.Join(dir, "backups")
	must.Do(t, os.WriteFile(file, []byte(`{"Items":[{"id":"a1"},{"id":"a2"},{"id":"b1"}]}`), 0o600))
	wantContains(t, "import", s.runOnTerminal("", "import", file, "--records", "Items", "--key", "id"), "=] 100%  3 acknowledged")
	wantContains(t, "backup", s.runOnTerminal("", "backup", backups), "=] 100%  3 keys")
	wantContains(t, "restore", s.runOnTerminal("", "restore", backups, "--prefix", "a", "--replace"), "=] 100%  2 acknowledged")
}
