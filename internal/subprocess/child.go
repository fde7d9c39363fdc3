package subprocess

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// Options configures Start.
type Options struct {
	Path    string // executable; must exit when its standard input is closed
	Args    []string
	Environ []string // if nil, the parent's environment
	Log     string   // file to append the output to; if empty, the parent's stdout and stderr
	// Start starts the command. It defaults to (*exec.Cmd).Start.
	Start func(*exec.Cmd) error
}

// Child is a process that exits when its parent does.
type Child struct {
	cmd         *exec.Cmd
	stdinWriter *os.File      // write end of the child's standard input; closing it stops the child
	done        chan struct{} // closed when the child has exited
	err         error         // exit error; set before done is closed
}

// Start starts a child process.
func Start(o Options) (*Child, error) {
	cmd := exec.Command(o.Path, o.Args...) //nolint:noctx // the caller chooses the executable and stops it with Stop or Kill
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.Env = o.Environ
	cmd.SysProcAttr = newProcessGroup()
	if o.Log != "" {
		log, err := os.OpenFile(o.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer log.Close() //nolint:errcheck // the child has its own descriptor, and we wrote nothing to this one
		cmd.Stdout, cmd.Stderr = log, log
	}
	stdin, stdinWriter, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close() //nolint:errcheck // the child has its own descriptor
	cmd.Stdin = stdin
	if o.Start == nil {
		o.Start = (*exec.Cmd).Start
	}
	if err := o.Start(cmd); err != nil {
		return nil, errors.Join(err, stdinWriter.Close())
	}
	c := &Child{cmd: cmd, stdinWriter: stdinWriter, done: make(chan struct{})}
	go func() { // this goroutine ends when the child exits
		defer close(c.done)
		if err := cmd.Wait(); err != nil {
			c.err = fmt.Errorf("died: %w", err)
		}
		_ = stdinWriter.Close() // Stop may already have closed it
	}()
	return c, nil
}

// PID returns the process ID.
func (c *Child) PID() int { return c.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (c *Child) Done() <-chan struct{} { return c.done }

// Exited reports whether the process has exited.
func (c *Child) Exited() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// Err waits for the process to exit. It returns nil for exit status 0, and otherwise an error that wraps an
// *exec.ExitError.
func (c *Child) Err() error {
	<-c.done
	return c.err
}

// Signal sends a signal to the process. It returns os.ErrProcessDone if the process has exited.
func (c *Child) Signal(s os.Signal) error { return c.cmd.Process.Signal(s) }

// Kill kills the process and waits for it to exit.
func (c *Child) Kill() error {
	if err := c.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-c.done
	return nil
}

// Stop closes the standard input of the process and waits for it to exit, killing it after timeout. It returns nil
// after a clean exit.
func (c *Child) Stop(timeout time.Duration) error {
	_ = c.stdinWriter.Close() // already closed if the process has exited
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c.done:
		return c.err
	case <-timer.C:
		return errors.Join(fmt.Errorf("did not stop within %s and was killed", timeout), c.Kill())
	}
}

// LastLines returns the last n lines of a log file or, if it cannot be read, the error text.
func LastLines(log string, n int) string {
	const maxTailBytes = 16 << 10
	f, err := os.Open(log)
	if err != nil {
		return err.Error()
	}
	defer f.Close() //nolint:errcheck // read-only
	info, err := f.Stat()
	if err != nil {
		return err.Error()
	}
	raw := make([]byte, min(maxTailBytes, info.Size()))
	if _, err := f.ReadAt(raw, info.Size()-int64(len(raw))); err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimRight(string(raw), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-n):], "\n")
}
