//go:build long

package runbooks

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
)

// stepTimeout only ends a test that hangs. It is far longer than any step takes on a busy machine.
const stepTimeout = 4 * time.Minute

// Hosts are numbered by the last byte of their address. The nodes n1 to n5 begin with the numbers 1 to 5.
const (
	spareNumber = 6 + iota
	operatorNumber
	storageNumber
	hostCount = storageNumber
)

// bootScript is the first process of a host. When it exits, as it does with the test, the kernel kills all the others.
const bootScript = `
mount -t proc proc /proc
hostname "$0"
for dir in usr/local/bin var etc; do mount --no-canonicalize --bind "$dir" "/$dir"; done
echo booted
exec cat`

// site is a network of hosts.
type site struct {
	t       *testing.T
	links   *link.Table
	network *tap.Network
}

// host is a machine on a site.
type host struct {
	*site
	name     string
	number   int
	disk     string   // the directory with its files and logs, in which commands start
	env      []string // the environment of its commands
	init     *subprocess.Child
	services map[string]*subprocess.Child
}

func newSite(t *testing.T, programs ...string) *site {
	for _, program := range append(programs, "nsenter", "curl") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("skipped: the runbooks need %s on the PATH", program)
		}
	}

	links := link.NewTable(1, hostCount)
	network, err := tap.New(links)
	if err != nil {
		t.Skipf("skipped: the runbooks need root and /dev/net/tun: %v", err)
	}
	t.Cleanup(func() { must.Do(t, network.Close()) })
	return &site{t: t, links: links, network: network}
}

// newHost boots a host that has nothing installed. If the test fails, it prints the end of the host's logs.
func (s *site) newHost(name string, number int) *host {
	h := &host{site: s, name: name, disk: s.t.TempDir(), services: make(map[string]*subprocess.Child)}
	h.env = []string{"PATH=/usr/local/bin:" + os.Getenv("PATH"), "HOME=" + h.disk}
	for _, dir := range []string{"etc/nginx", "var/lib/nginx", "var/log/nginx", "usr/local/bin"} {
		must.Do(s.t, os.MkdirAll(h.path(dir), 0o755))
	}
	h.writeFile("/etc/passwd", "root:x:0:0::/root:/bin/sh\n")
	h.writeFile("/etc/group", "root:x:0:\n")
	h.writeFile("/etc/hosts", "127.0.0.1 localhost\n127.0.1.1 "+name+"\n") // as on Debian

	h.boot(number)
	s.t.Cleanup(func() {
		h.powerOff()
		for service := range h.services {
			if s.t.Failed() {
				s.t.Logf("end of the log of %s on %s:\n%s", service, name, subprocess.LastLines(h.path(service+".log"), 15))
			}
		}
	})
	return h
}

// boot starts the host with the address that has the given number.
func (h *host) boot(number int) {
	h.number = number
	h.setLinks(link.State{})
	h.writeFile("boot.log", "")

	h.init = must.Get(subprocess.Start(subprocess.Options{
		Path: "sh", Args: []string{"-ec", bootScript, h.name}, Log: h.path("boot.log"),
		Start: func(cmd *exec.Cmd) error {
			cmd.Dir = h.disk
			cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS
			cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS // unlike Cloneflags, this also makes all mounts private
			return h.network.Start(number-1, cmd)
		},
	}))(h.t)
	h.awaitLog("boot", "booted", 1)
}

// powerOff disconnects the host before it kills its processes, so that peers get silence instead of a TCP reset.
func (h *host) powerOff() {
	h.setLinks(link.State{Cut: true})
	must.Do(h.t, h.init.Kill())
}

// setLinks sets the state of the links on which the host sends.
func (h *host) setLinks(state link.State) {
	for other := range hostCount {
		if other != h.number-1 {
			must.Do(h.t, h.links.Set(link.Pair{From: h.number - 1, To: other}, state))
		}
	}
}

func (h *host) address() string { return h.network.Host(h.number - 1) }

func (h *host) path(name string) string { return filepath.Join(h.disk, name) }

func (h *host) readFile(name string) string { return string(must.Get(os.ReadFile(h.path(name)))(h.t)) }

func (h *host) writeFile(name, text string) {
	must.Do(h.t, os.MkdirAll(filepath.Dir(h.path(name)), 0o755))
	must.Do(h.t, os.WriteFile(h.path(name), []byte(text), 0o600))
}

// install puts a program on the host's PATH, and replaces any earlier version.
func (h *host) install(program string) {
	target := h.path("/usr/local/bin/" + filepath.Base(program))
	must.Do(h.t, os.RemoveAll(target))
	must.Do(h.t, os.WriteFile(target, must.Get(os.ReadFile(program))(h.t), 0o755))
}

// nsenterArgs returns the arguments with which nsenter runs a shell script on the host.
func (h *host) nsenterArgs(script string) []string {
	return []string{"--target", strconv.Itoa(h.init.PID()), "--net", "--mount", "--uts", "--pid", "--wd", "bash", "-eo", "pipefail", "-c", script}
}

// try runs a shell script, and returns its standard output. The error includes its standard error.
func (h *host) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), stepTimeout)
	defer cancel()

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "nsenter", h.nsenterArgs(script)...)
	cmd.Env = h.env
	cmd.Stderr = &stderr
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("on %s: %s\n%w\n%s%s", h.name, script, err, out, &stderr)
	}
	return string(out), err
}

// run runs a shell script that must succeed at the first attempt.
func (h *host) run(script string) {
	h.t.Helper()
	began := time.Now()
	must.Get(h.try(script))(h.t)
	if took := time.Since(began); took > 5*time.Second {
		h.t.Logf("%q took %v", script, took.Round(time.Second))
	}
}

// await repeats a shell script until it succeeds.
func (h *host) await(script string) {
	h.t.Helper()
	cluster.Eventually(h.t, stepTimeout, script, func() (bool, string) {
		_, err := h.try(script)
		return err == nil, fmt.Sprint(err)
	})
}

// start runs a command in the background, as a service manager would.
func (h *host) start(service, command string) {
	script := fmt.Sprintf("echo $$ > %s.pid\nexec %s", service, command)
	h.writeFile(service+".log", "")
	h.services[service] = must.Get(subprocess.Start(subprocess.Options{
		Path: "nsenter", Args: h.nsenterArgs(script), Environ: h.env, Log: h.path(service + ".log"),
	}))(h.t)
}

// stop sends SIGTERM to a service, which must exit successfully.
func (h *host) stop(service string) {
	h.t.Helper()
	h.run(fmt.Sprintf("kill $(cat %s.pid)", service))
	must.Do(h.t, h.services[service].Err())
}

// awaitLog waits until a service has logged text count times since its start.
func (h *host) awaitLog(service, text string, count int) {
	h.t.Helper()
	cluster.Eventually(h.t, stepTimeout, h.name+" logs "+text, func() (bool, string) {
		log := h.readFile(service + ".log")
		return strings.Count(log, text) >= count, log
	})
}
