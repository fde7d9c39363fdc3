//go:build unix

package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A node sends READY to systemd when it is ready. It also does so, with its status, while it waits for bootstrap, so
// that the operator can go on to start the other nodes.
func TestServe_NotifiesSystemd(t *testing.T) {
	command := hengeBinary(t)
	t.Parallel()
	for name, c := range map[string]struct {
		flags []string
		want  []string
	}{
		"alone":   {[]string{"--init"}, []string{"READY=1", "STATUS=ready"}},
		"waiting": {[]string{"--expect", "3", "--join", "127.0.0.1:1", "--join", "127.0.0.1:2"}, []string{"READY=1", "STATUS=not ready: 1 of 3 nodes found"}},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "notify")
			socket := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"}))(t)
			defer socket.Close() //nolint:errcheck // test cleanup

			node := exec.CommandContext(t.Context(), command, slices.Concat([]string{"serve"}, loopbackFlags(t.TempDir()), c.flags)...)
			node.Env = append(os.Environ(), "NOTIFY_SOCKET="+path)
			must.Do(t, node.Start())
			must.Do(t, socket.SetReadDeadline(time.Now().Add(30*time.Second)))
			message := ""
			for buf := make([]byte, 4096); !strings.Contains(message, "READY=1"); {
				n, err := socket.Read(buf)
				if err != nil {
					t.Fatalf("after %q: %v", message, err)
				}
				message = string(buf[:n])
			}
			for _, want := range c.want {
				if !strings.Contains(message, want) {
					t.Errorf("notification %q does not contain %q", message, want)
				}
			}
			must.Do(t, node.Process.Signal(syscall.SIGTERM)) // like "systemctl stop"
			must.Do(t, node.Wait())
		})
	}
}

// SIGHUP does not stop a node that has no terminal.
func TestServe_ServiceIgnoresHangup(t *testing.T) {
	node := exec.CommandContext(t.Context(), hengeBinary(t), slices.Concat([]string{"serve", "--init", "--log-format", "json"}, loopbackFlags(t.TempDir()))...)
	node.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	logs := must.Get(node.StderrPipe())(t)
	must.Do(t, node.Start())
	s := testShell{t: t, url: "http://" + waitForLog(t, logs, "node is ready", "http")}

	must.Do(t, node.Process.Signal(syscall.SIGHUP))
	time.Sleep(time.Second) // a node that stops closes its listener after 0.3 s
	s.run(exit.OK, "status", "--check")

	must.Do(t, node.Process.Signal(syscall.SIGTERM))
	must.Do(t, node.Wait())
}
